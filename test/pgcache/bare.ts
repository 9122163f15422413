/** What the tests of queries without options share. */
import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import type { Body } from "./log/world.ts"
import { inLayer } from "./queries.ts"
import { isolated, run } from "./support.ts"

export type Logged = (part: string) => ReadonlyArray<string>

/** A test with a database of its own, on a layer for `users`. */
export const inWorld = (body: (logged: Logged) => ReturnType<Body>) => () =>
  isolated(inLayer((logged) => Effect.gen(() => body(logged)) as Effect.Effect<void>))

let queries = 0

/** A query under a name of its own. */
export const bare = <P extends ReadonlyArray<unknown>, A, E, R>(f: (...args: P) => Effect.Effect<A, E, R>) =>
  PgCache.query(`bare ${queries++}`, f)

export const withSql = <A, E, R>(f: (sql: SqlClient.SqlClient) => Effect.Effect<A, E, R>) =>
  Effect.flatMap(SqlClient.SqlClient, f)

export const rename = (name: string, id = 1) => run(`update users set name = '${name}' where id = ${id}`)

/** Whether an effect has had a hit. */
export const isHit = <A, E, R>(read: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.all([PgCache.stats, read, PgCache.stats]), ([before, , after]) => after.hits > before.hits)

/** The numbers of the query that was first called last. */
export const lastStats = Effect.map(PgCache.stats, ({ queries }) => queries.at(-1)!)
