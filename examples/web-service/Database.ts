/** The table of products, and what creates it. */

import { Effect, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"

/** The column's type has 32 bits, so other numbers are refused before they reach a query. */
export const Id = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 2 ** 31 - 1 }))

export class Product extends Schema.Class<Product>("Product")({
  id: Id,
  name: Schema.String,
  category: Schema.String,
  price: Schema.Number
}) {}

export const productRows = PgCache.table("products", { id: "integer", category: "text" })

/** Their triggers log each changed row, also if another program writes. */
export const tables = [productRows]

const createProducts = Effect.gen(function* () {
  const sql = yield* SqlClient.SqlClient
  // Processes that start together take turns.
  yield* sql`select pg_advisory_xact_lock(hashtext('products'))::text`
  yield* sql`create table if not exists products
    (id int primary key, name text not null, category text not null, price float8 not null)`
  yield* sql`insert into products values
    (1, 'Sencha', 'tea', 9), (2, 'Assam', 'tea', 7), (3, 'Yirgacheffe', 'coffee', 12) on conflict do nothing`
})

export const Migrated = Layer.effectDiscard(SqlClient.SqlClient.use((sql) => sql.withTransaction(createProducts)))
