/** The outbox's whole set-up with Effect SQL, for a table `todos(org_id int, viewed_at timestamptz)`. */
import { PgClient } from "@effect/sql-pg"
import { Effect, Layer, Redacted, Schema } from "effect"
import { GhostDBLive, NearCache, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"

// Updating a row's viewed_at invalidates nothing, so no cached query may read it.
const todos = Outbox.table("todos", { org_id: "integer" }, { ignoredColumns: ["viewed_at"] })

const count = Effect.fn(function* (org_id: number) {
  const sql = yield* PgClient.PgClient
  return (yield* sql`select from todos where org_id = ${org_id}`).length
})
export const countTodos = Outbox.query("todos", count, {
  args: Schema.Number,
  schema: Schema.Number,
  ttl: "1 hour",
  reads: (org_id) => [todos.where({ org_id })]
})

export const addTodo = (org_id: number) =>
  Effect.flatMap(PgClient.PgClient, (sql) => sql`insert into todos(org_id) values (${org_id})`)

const url = Redacted.make(process.env.DATABASE_URL ?? "")
const limits = { connectTimeout: "5 seconds", connectionTTL: "1 minute" } as const
const pool = (maxConnections: number) => PgClient.layer({ url, maxConnections, ...limits })
const Database = pool(10).pipe(Transactions.track(PgClient.PgClient, { singleWrites: true }))

const Near = NearCache.layer({
  capacity: 100_000,
  maxBytes: 16_000_000,
  shareValues: true
})
export const options = { middleware: NearCache.together } // for HttpRouter.serve

// Run this with your migrations, and provide Live once, around your program.
export const migrate = Effect.provide(
  Effect.flatMap(PgClient.PgClient, (sql) => sql.unsafe(Outbox.migration([todos]))),
  Database
)
export const Live = Outbox.layer([todos]).pipe(
  Layer.provide(pool(2)), // so that it never queues behind your queries
  Layer.provideMerge(Database),
  Layer.provideMerge(Near),
  Layer.provide(GhostDBLive("gdb.conf")) // on Redis: Redis.layer({ url: "redis://localhost" })
)
