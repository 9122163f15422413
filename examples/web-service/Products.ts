/** The repository: the database with a cache in front. */
import { SqlClient } from "@effect/sql"
import { Effect, Layer, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { Database, Product } from "./Database.js"

const ttl = "10 minutes"

const store = GhostDB.store("product", Product, {
  ttl,
  key: Schema.Number,
  absenceTtl: "1 minute",
  tags: (_, id) => [`product:${id}`]
})

/** This is all the invalidation that the service has. It also covers other programs, and a process that dies. */
const rules = [
  Outbox.rule({
    name: "products",
    table: "products",
    columns: { id: Schema.NumberFromString },
    tags: ({ id }) => [`product:${id}`]
  }),
  Outbox.rule({
    name: "categories",
    table: "products",
    columns: { category: Schema.String },
    tags: ({ category }) => [`category:${category}`]
  })
]

const migrate = Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe(Outbox.migration(rules)))

export const ProductsOutbox = Outbox.layer(rules).pipe(Layer.provide(Layer.effectDiscard(migrate)))

export class Products extends Effect.Service<Products>()("Products", {
  effect: Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const db = yield* Database
    const products = yield* store.bound

    const inCategory = yield* GhostDB.memoize(
      "category",
      (name: string) => Effect.andThen(GhostDB.dependsOn([`category:${name}`]), db.findByCategory(name)),
      { ttl, args: Schema.Tuple(Schema.String), schema: Schema.Array(Product) }
    ).bound

    const byId = (id: number) => products.getOrElse(id, db.findById(id))

    /** A total is made of cached products and takes over their tags, so no writer has to know of it. */
    const totalOf = yield* GhostDB.memoize(
      "total",
      (ids: ReadonlyArray<number>) =>
        Effect.map(Effect.forEach(ids, byId), (all) => all.reduce((sum, { price }) => sum + price, 0)),
      { ttl, args: Schema.Tuple(Schema.Array(Schema.Number)), schema: Schema.Number }
    ).bound

    return {
      inCategory,
      totalOf,
      byId,
      byIds: (ids: ReadonlyArray<number>) => products.getOrElseMany(ids, { rows: db.findByIds, key: ({ id }) => id }),
      /** A transaction applies the rules before it returns, and an outage of the cache does not fail it. */
      save: (product: Product) => db.save(product).pipe(sql.withTransaction, Effect.orDie, Effect.asVoid),
      /** Changes all of the prices or, if one product does not exist, none. */
      setPrices: (prices: ReadonlyArray<{ readonly id: number; readonly price: number }>) =>
        Effect.forEach(
          // Two requests that lock their rows in the same order cannot deadlock.
          prices.toSorted((one, other) => one.id - other.id),
          ({ id, price }) => db.setPrice(id, price),
          { discard: true }
        ).pipe(sql.withTransaction, Effect.catchTag("SqlError", Effect.die))
    }
  })
}) {}
