/** The repository. Each cached query says which rows it reads, and no write knows of the cache. */

import { Context, Effect, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { Product, productRows } from "./Database.ts"

export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { id: Schema.Number }) {}

const schema = Schema.Array(Product)

/** A statement that fails is a defect, which the server answers with status 500. */
const productsOf = <E>(statement: Effect.Effect<unknown, E>) =>
  Effect.orDie(Effect.flatMap(statement, Schema.decodeUnknownEffect(schema)))

const only = Effect.fnUntraced(function* (id: number, found: Effect.Effect<ReadonlyArray<Product>>) {
  const [product] = yield* found
  return product ?? (yield* new NotFound({ id }))
})

export class Products extends Context.Service<Products>()("Products", {
  make: Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient

    const findByIds = (ids: ReadonlyArray<number>) =>
      productsOf(sql`select * from products where ${sql.in("id", ids)} order by id`)

    const findByCategory = (category: string) =>
      productsOf(sql`select * from products where category = ${category} order by id`)

    /** An empty result is cached too, until one of these products is added. */
    const byIds = yield* PgCache.query("products", findByIds, {
      args: Schema.Array(Schema.Number),
      schema,
      ttl: "10 minutes",
      reads: (id) => [productRows.where({ id })]
    }).bound

    const inCategory = yield* PgCache.query("category", findByCategory, {
      args: Schema.String,
      schema,
      ttl: "10 minutes",
      reads: (category) => [productRows.where({ category })]
    }).bound

    const byId = (id: number) => only(id, byIds([id]))

    const setPrice = ({ id, price }: Pick<Product, "id" | "price">) =>
      only(id, productsOf(sql`update products set price = ${price} where id = ${id} returning *`))

    return {
      byId,
      byIds,
      inCategory,
      totalOf: (ids: ReadonlyArray<number>) =>
        Effect.map(Effect.forEach(ids, byId), (all) => all.reduce((sum, { price }) => sum + price, 0)),
      save: ({ category, id, name, price }: Product) =>
        sql`insert into products values (${id}, ${name}, ${category}, ${price}) on conflict (id)
          do update set name = excluded.name, category = excluded.category, price = excluded.price`.pipe(
          Effect.orDie,
          Effect.asVoid
        ),
      /** Changes all of the prices or, if one product does not exist, none. */
      setPrices: (prices: ReadonlyArray<Pick<Product, "id" | "price">>) =>
        Effect.forEach(
          // Two requests that lock their rows in the same order cannot deadlock.
          prices.toSorted((one, other) => one.id - other.id),
          setPrice,
          { discard: true }
        ).pipe(sql.withTransaction, Effect.catchTag("SqlError", Effect.die))
    }
  })
}) {
  static readonly layer = Layer.effect(this, this.make)
}
