/** The repository: the database with a cache in front. */
import { SqlClient } from "@effect/sql"
import { Effect, Layer, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { Database, Product } from "./Database.js"

const caching = { ttl: "10 minutes", expiry: "exact", version: "auto", onDecodeError: "miss" } as const

const store = GhostDB.forSchema(Product, {
  ...caching,
  prefix: "product:",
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
    store,
    keys: ({ id }) => [id],
    tags: ({ id }) => [`product:${id}`, "lists"]
  })
]

const migrate = Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe(Outbox.migration(rules)))

export const ProductsOutbox = Outbox.layer(rules).pipe(Layer.provide(Layer.effectDiscard(migrate)))

export class Products extends Effect.Service<Products>()("Products", {
  effect: Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const db = yield* Database
    const products = yield* store.bound

    const inCategory = yield* GhostDB.cachedFunction(db.findByCategory, {
      ...caching,
      prefix: "category:",
      args: Schema.Tuple(Schema.String),
      schema: Schema.Array(Product),
      tags: ["lists"]
    }).bound

    const byId = (id: number) => products.getOrElse(id, db.findById(id))

    /** A total is made of cached products and takes over their tags, so no writer has to know of it. */
    const totalOf = yield* GhostDB.cachedFunction(
      (ids: ReadonlyArray<number>) =>
        Effect.map(Effect.forEach(ids, byId), (all) => all.reduce((sum, { price }) => sum + price, 0)),
      {
        ...caching,
        prefix: "total:",
        args: Schema.Tuple(Schema.Array(Schema.Number)),
        schema: Schema.Number,
        inheritTags: true
      }
    ).bound

    return {
      inCategory,
      totalOf,
      byId,
      byIds: (ids: ReadonlyArray<number>) => products.getOrElseMany(ids, { rows: db.findByIds, key: ({ id }) => id }),
      /** A transaction applies the rule before it returns, and an outage of the cache does not fail it. */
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
