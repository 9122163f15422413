/** The table of products, and the queries on it. The loads of the store say which rows they read, and no write knows of the cache. */
import { SqlClient } from "@effect/sql"
import { Effect, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"

/** The column's type has 32 bits, so other numbers are refused before they reach a query. */
export const Id = Schema.Int.pipe(Schema.between(1, 2 ** 31 - 1))

export class Product extends Schema.Class<Product>("Product")({
  id: Id,
  name: Schema.String,
  category: Schema.String,
  price: Schema.Number
}) {}

export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { id: Schema.Number }) {}

export const productRows = Outbox.table("products", { id: "integer", category: "text" })

/** Their triggers invalidate the readers of each changed row, also if another program writes, or a process dies. */
export const tables = [productRows]

const decode = Schema.decodeUnknown(Schema.Array(Product))

export class Database extends Effect.Service<Database>()("Database", {
  effect: Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    yield* Effect.gen(function* () {
      // Processes that start together take turns.
      yield* sql`select pg_advisory_xact_lock(hashtext('products'))::text`
      yield* sql`create table if not exists products
        (id int primary key, name text not null, category text not null, price float8 not null)`
      yield* sql`insert into products values
        (1, 'Sencha', 'tea', 9), (2, 'Assam', 'tea', 7), (3, 'Yirgacheffe', 'coffee', 12) on conflict do nothing`
    }).pipe(sql.withTransaction)
    yield* sql.unsafe(Outbox.migration(tables))

    /** A query that fails is a defect, which the server answers with status 500. */
    const all = <E>(query: Effect.Effect<unknown, E>) => Effect.orDie(Effect.flatMap(query, decode))
    const one = <E>(id: number, query: Effect.Effect<unknown, E>) =>
      Effect.gen(function* () {
        const [product] = yield* all(query)
        return product ?? (yield* new NotFound({ id }))
      })

    return {
      findById: (id: number) =>
        Effect.gen(function* () {
          yield* Outbox.reads(productRows.where({ id }))
          return yield* one(id, sql`select * from products where id = ${id}`)
        }),
      findByIds: (ids: ReadonlyArray<number>) =>
        Effect.gen(function* () {
          yield* Outbox.reads(productRows.where({ id: ids }))
          return yield* all(sql`select * from products where id in ${sql.in(ids)}`)
        }),
      findByCategory: (category: string) => all(sql`select * from products where category = ${category} order by id`),
      save: ({ category, id, name, price }: Product) =>
        all(sql`insert into products values (${id}, ${name}, ${category}, ${price}) on conflict (id)
          do update set name = excluded.name, category = excluded.category, price = excluded.price returning *`),
      setPrice: (id: number, price: number) =>
        one(id, sql`update products set price = ${price} where id = ${id} returning *`)
    }
  })
}) {}
