/**
 * Where `Outbox.layer` and `PgCache.layer` get database connections for their own queries: from an SQL client of
 * Effect, or from a driver such as node-postgres. Below, "the outbox" and "a layer" stand for either.
 */

import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"
import type * as SqlError from "effect/sql/SqlError"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"

/**
 * A query of the outbox has failed on the layer's `driver`. The `cause` is the driver's own error.
 *
 * @category errors
 * @since 0.6.0
 */
export class DriverError extends Schema.TaggedError<DriverError>()("DriverError", {
  cause: Schema.Unknown
}) {
  override get message(): string {
    const { cause } = this
    // If all addresses of a host refuse the connection, the error has a code but no message.
    const reason = cause instanceof Error ? cause.message || Reflect.get(cause, "code") : cause
    return `a query of the outbox has failed: ${String(reason)}`
  }
}

export type Failure = SqlError.SqlError | DriverError

/** Whether an error or one of its causes has an SQLSTATE that matches. */
export const hasCode = (error: unknown, codes: RegExp): boolean =>
  (Predicate.hasProperty(error, "code") && codes.test(String(error.code))) ||
  (Predicate.hasProperty(error, "cause") && hasCode(error.cause, codes))

/**
 * Whether the server has refused a query itself, and not for a temporary problem: for its syntax or a missing right
 * (42), an unsupported feature (0A), an error of PL/pgSQL (P0) or of the server (XX), or an object's state (55000).
 */
export const isRefusal = (error: unknown): boolean => hasCode(error, /^(?:(?:42|0A|P0|XX)\w{3}|55000)$/)

/** The innermost cause of an error, which is the driver's own. */
export const driverErrorOf = (error: unknown): unknown =>
  Predicate.hasProperty(error, "cause") && error.cause !== undefined ? driverErrorOf(error.cause) : error

export interface Connection {
  /**
   * Runs a statement without preparing it, because a prepared statement would keep the plan that was made for an empty
   * table.
   */
  readonly run: <Row>(text: string, parameters?: ReadonlyArray<unknown>) => Effect.Effect<ReadonlyArray<Row>, Failure>
  /**
   * Runs a statement that the connection keeps prepared. `processId` is the backend id that the server announced. If a
   * query runs in another backend, a pooler is in between, and the outbox prepares nothing.
   */
  readonly prepared?: { readonly processId: unknown; readonly run: Connection["run"] } | undefined
  /** Whether the pool has other connections, so that this one may stay reserved for a moment between two queries. */
  readonly mayBeHeld?: boolean | undefined
  /** Whether only one layer uses the pool, which decides for how long the connection may stay reserved. */
  readonly isPrivate?: boolean | undefined
  /**
   * Whether `run` takes several statements in a text without parameters, and gives the rows of the last. A query can
   * then set its isolation level in the same round trip.
   */
  readonly supportsMultiStatement?: boolean | undefined
  /**
   * Runs several statements as one transaction, and gives the rows of the last. If a connection has this member, the
   * outbox uses it instead of sending `begin` and each statement through `run`.
   */
  readonly atOnce?:
    | (<Row>(text: string, parameters: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<Row>, Failure>)
    | undefined
  /** Whether the application holds this connection, and goes on with it after the outbox's query. */
  readonly isBorrowed?: boolean | undefined
  /** Gives up an unresponsive connection. It tells the caller to interrupt its query, or to leave that running. */
  readonly abandon: () => "leave" | "interrupt"
}

/** Reserves a connection until the scope closes. */
export type Pool = Effect.Effect<Connection, Failure, Scope.Scope>

/** A pool whose callers pass a function, and so need no scope. */
export interface Leases {
  /** Gives a function a connection until its effect ends. Run the result at once, and uninterruptibly. */
  readonly use: <A, E>(f: (connection: Connection) => Effect.Effect<A, E>) => Effect.Effect<A, E | Failure>
}

export const leasesOf = (pool: Pool): Leases => ({ use: (f) => Effect.scoped(Effect.flatMap(pool, f)) })

/**
 * An SQL comment that is appended to the outbox's statements on an SQL client. If that client is built on a driver that
 * `Outbox.driver` has wrapped, the wrapper ignores them. It would otherwise hold them back until the outbox has dealt
 * with their writes, and the outbox would wait for itself.
 */
export const markerComment = "\n/* ghostdb outbox */"

/** The public members by which a client of `@effect/sql-pg` tells its size. PGlite's client has no pool. */
interface Sized {
  readonly config?: { readonly maxConnections?: number | undefined } | undefined
  readonly poolStats?: Effect.Effect<{ readonly max: number }> | undefined
}

/** Whether an SQL client is known to have only one connection. */
export const hasOneConnection = (sql: SqlClient.SqlClient & Sized): Effect.Effect<boolean> =>
  sql.poolStats === undefined ? Effect.succeed(false) : Effect.map(sql.poolStats, ({ max }) => max === 1)

/**
 * The connections of an SQL client. `@effect/sql-pg` closes a connection whose interrupted query gets no answer. So an
 * abandoned query is interrupted, unless the client could not replace its connection.
 */
export const ofClient = (sql: SqlClient.SqlClient & Sized): Pool =>
  Effect.zipWith(hasOneConnection(sql), sql.reserve, (isOnly, connection) => ({
    run: (text, parameters = []) => connection.executeUnprepared(text + markerComment, [...parameters], undefined),
    prepared: {
      processId: EffectInternals.processIdOf(connection),
      run: (text, parameters = []) => connection.execute(text + markerComment, parameters, undefined)
    },
    mayBeHeld: sql.poolStats !== undefined && !isOnly,
    // The client of `PgClient.makeClient` has no pool.
    abandon: () => (isOnly && sql.config?.maxConnections === undefined ? "leave" : "interrupt")
  }))
