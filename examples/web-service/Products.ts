/** The repository: the database with a cache in front. */
import { SqlClient } from "@effect/sql"
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { Database, Product, productRows } from "./Database.js"

const ttl = "10 minutes"

/** Single products are in a store, which can load many keys by one query. */
const store = GhostDB.store("product", Product, { ttl, key: Schema.Number, absenceTtl: "1 minute" })

export class Products extends Effect.Service<Products>()("Products", {
  effect: Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const db = yield* Database
    const products = yield* store.bound

    /** The query is cheap, so each process keeps its own result. */
    const inCategory = yield* Outbox.query("category", db.findByCategory, {
      ttl,
      args: Schema.String,
      schema: Schema.Array(Product),
      reads: (category) => [productRows.where({ category })],
      local: true
    }).bound

    const byId = (id: number) => products.getOrElse(id, db.findById(id))

    /** A total is made of cached products and so depends on the rows that those have read. */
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
      /** The write has invalidated its readers when it returns, and an outage of the cache does not fail it. */
      save: (product: Product) => Effect.asVoid(db.save(product)),
      /** Changes all of the prices or, if one product does not exist, none. */
      setPrices: (prices: ReadonlyArray<{ readonly id: number; readonly price: number }>) =>
        Effect.forEach(
          // Two requests that lock their rows in the same order cannot deadlock.
          [...prices].sort((one, other) => one.id - other.id),
          ({ id, price }) => db.setPrice(id, price),
          { discard: true }
        ).pipe(sql.withTransaction, Effect.catchTag("SqlError", Effect.die))
    }
  })
}) {}
