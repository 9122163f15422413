/**
 * Tells when the database may have lost commits, or is a different database. The rows that the cache was made of may
 * then be gone without a note.
 *
 * A clean restart counts too, because nothing tells it from the start of an old copy of the data directory: the copy
 * has the same system identifier and timeline, and later writes take its log position past any that was seen before.
 */
import * as Effect from "effect/Effect"
import { hasCode } from "../connection/Pool.js"

const signs = [
  // The server's start time, which changes with a failover and with any restore of the data directory.
  "(extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint",
  // The end of the last recovery. After a backend's crash, PostgreSQL recovers without a new start.
  "pg_last_wal_replay_lsn()",
  // The database's oid. The triggers' oids would not do, since a database that is made from a template has the same
  // ones.
  "(select oid from pg_database where datname = current_database())"
]

/** Whether the server has refused a query itself, as for a missing right, and not for a temporary problem. */
const isRefusal = (error: unknown): boolean => hasCode(error, /^(?:42|0A|P0|XX)\w{3}$/)

export type Query<E> = <Row>(text: string, ...parameters: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<Row>, E>

/** Runs `read` with an SQL expression whose text changes when the database may have lost commits, or is another one. */
export type History = <A, E>(query: Query<E>, read: (expression: string) => Effect.Effect<A, E>) => Effect.Effect<A, E>

/**
 * Makes a {@link History}. Any expression in `signs` that the server refuses is left out from then on, since a hosted
 * service may lack a function, and a role may lack a right.
 */
export const make = (): History => {
  let allowed: ReadonlyArray<string> = signs
  return (query, read) => {
    const attempt = (some: ReadonlyArray<string>) => read(`concat_ws(' ', ${["''", ...some].join(", ")})`)
    const isAllowed = (sign: string) =>
      Effect.catchIf(Effect.as(query(`select ${sign}::text`), true), isRefusal, () => Effect.succeed(false))
    // A pooler in trouble may refuse every query for a while. So an expression of `signs` is dropped only if the query
    // then succeeds with the remaining ones.
    const withFewer = Effect.gen(function* () {
      const left = yield* Effect.zipRight(query("select 1"), Effect.filter(allowed, isAllowed))
      const result = yield* attempt(left)
      allowed = left
      return result
    })
    return Effect.catchIf(attempt(allowed), isRefusal, () => withFewer)
  }
}
