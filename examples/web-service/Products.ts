/** The repository: the database with a cache in front. */
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { Database, Product } from "./Database.js"

const caching = { ttl: "10 minutes", expiry: "exact", version: "auto", onDecodeError: "miss" } as const

export class Products extends Effect.Service<Products>()("Products", {
  effect: Effect.gen(function* () {
    const db = yield* Database

    const products = yield* GhostDB.forSchema(Product, {
      ...caching,
      prefix: "product:",
      key: Schema.Number,
      absenceTtl: "1 minute"
    }).bound

    const inCategory = yield* GhostDB.cachedFunction(db.findByCategory, {
      ...caching,
      prefix: "category:",
      args: Schema.Tuple(Schema.String),
      schema: Schema.Array(Product),
      tags: ["lists"]
    }).bound

    return {
      inCategory,
      byId: (id: number) => products.getOrElse(id, db.findById(id)),
      byIds: (ids: ReadonlyArray<number>) => products.getOrElseMany(ids, { rows: db.findByIds, key: ({ id }) => id }),
      save: (product: Product) =>
        Effect.all([db.save(product), products.delete(product.id), products.expireTags(["lists"])], { discard: true })
    }
  })
}) {}
