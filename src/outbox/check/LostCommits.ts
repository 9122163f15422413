/**
 * Tells when the database may have lost commits, or is a different database. The rows that the cache was made of may
 * then be gone without a change record.
 *
 * By default a clean restart counts too, because nothing tells it from the start of an old copy of the data directory:
 * the copy has the same system identifier and timeline, and later writes take its log position past any that was seen
 * before.
 */
import * as Effect from "effect/Effect"
import { isRefusal } from "../../tables/connection/Pool.ts"

/** An SQL expression for the server's start time, in microseconds. */
export const startTime = "(extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint"

const baseFields = {
  // This changes with a failover and with any restore of the data directory.
  startedAt: startTime,
  // The end of the last recovery. After a backend's crash, PostgreSQL recovers without a new start.
  recovery: "pg_last_wal_replay_lsn()",
  // The triggers' oids would not do, since a database that is made from a template has the same ones.
  database: "(select oid from pg_database where datname = current_database())",
  address: "concat(inet_server_addr(), ' ', inet_server_port())",
  // Neon's branches and restores differ in nothing else.
  branch: "current_setting('neon.timeline_id', true)"
}

/** The fields that stand in for the start time if restarts are trusted. */
const restartStableFields = {
  system: "(pg_control_system()).system_identifier",
  // A promotion or a point-in-time recovery begins a new timeline. The control file shows that only after a checkpoint.
  timeline: "(case when not pg_is_in_recovery() then left(pg_walfile_name(pg_current_wal_lsn()), 8) end)"
}

type Name = keyof typeof baseFields | keyof typeof restartStableFields

/** What a server has said of itself. A field is absent if the server refuses it or has none. */
export type ServerInfo = { readonly [Field in Name]?: string }

export const parseServerInfo = (text: string): ServerInfo => JSON.parse(text)

/** A text that tells a database from all others, for as long as its server runs. Tables' fingerprints include it. */
export const identityOf = ({ database, recovery, startedAt }: ServerInfo): string =>
  ["", startedAt, recovery, database].filter((field) => field !== undefined).join(" ")

/** A text that tells a database from all others but its copies, and that a clean restart does not change. */
export const lineageOf = ({ branch, database, system, timeline }: ServerInfo): string =>
  [system, timeline, database, branch].join(" ")

/** One look at a database, at the time `now` of its server, in milliseconds since 1970. */
export interface Observation {
  readonly serverInfo: ServerInfo
  readonly now: number
}

/**
 * Whether the `earlier` database was gone by the time the `later` one appeared. That is so if they are the same, or if
 * the server was started anew at its address. Otherwise they may have run side by side.
 */
export const isSuccessor = (earlier: Observation, later: Observation): boolean => {
  const [one, other] = [earlier.serverInfo, later.serverInfo]
  const isSameLocation = one.address === other.address && one.database === other.database && one.branch === other.branch
  return isSameLocation && (one.startedAt === other.startedAt || Number(other.startedAt) / 1000 > earlier.now)
}

export type Query<E> = <Row>(text: string, ...parameters: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<Row>, E>

/** Runs `read` with an SQL expression for the database's {@link ServerInfo}. */
export type WithServerInfo = <A, E>(
  query: Query<E>,
  read: (expression: string) => Effect.Effect<A, E>
) => Effect.Effect<A, E>

/**
 * Any field that the server refuses is left out from then on, since a hosted service may lack a function, and a role
 * may lack a right.
 */
export const make = (trustsRestarts = false): WithServerInfo => {
  let allowed = Object.entries({ ...baseFields, ...(trustsRestarts && restartStableFields) })
  return (query, read) => {
    const attempt = (some: typeof allowed) => {
      const members = some.map(([name, field]) => `'${name}', ${field}::text`)
      return read(`json_strip_nulls(json_build_object(${members.join(", ")}))::text`)
    }
    const isAllowed = ([, field]: readonly [string, string]) =>
      Effect.catchIf(Effect.as(query(`select ${field}::text`), true), isRefusal, () => Effect.succeed(false))
    // A pooler in trouble may refuse every query for a while. So a field is dropped only if the query then succeeds
    // with the remaining ones.
    const withFewer = Effect.gen(function* () {
      const left = yield* Effect.andThen(query("select 1"), Effect.filter(allowed, isAllowed))
      const result = yield* attempt(left)
      allowed = left
      return result
    })
    return Effect.catchIf(attempt(allowed), isRefusal, () => withFewer)
  }
}
