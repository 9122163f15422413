/** What a cached value's dependencies are derived from: an SQL statement, and the pool that it was sent to. */
import type * as Effect from "effect/Effect"

/** A client or a pool of the application. Plans are kept for each such object, so make it once. */
export interface Source {
  /**
   * Runs a query on it, for its role and its `search_path`, and gives the text in the column `answer` of the only row.
   * The query must not be observed, and must not run in a transaction of the application. It is never interrupted,
   * but need not be sent if it gets its connection after the `deadline`, which is a time of the monotonic clock.
   */
  readonly run: (text: string, parameters: ReadonlyArray<string>, deadline?: number) => Effect.Effect<string, unknown>
  /** How many of those queries are waiting for a connection. */
  readonly queued?: number | undefined
  /** The prefixes of the settings of its extensions, such as `pg_trgm`. Each plan adds those that it finds. */
  readonly extensions?: Set<string> | undefined
  /** The oid of the type with which the driver sends a parameter, or 0 if it leaves that to the server. */
  readonly typeOf: (value: unknown) => number
}

/** Names and values of settings, in the order in which they were made. The role is the setting `role`. */
export type Settings = ReadonlyArray<readonly [name: string, value: string]>

export interface Statement {
  readonly source: Source
  readonly text: string
  /** The parameters as they were when the statement was sent. */
  readonly parameters: ReadonlyArray<unknown>
  /** The local settings that its transaction had by then. */
  readonly settings: Settings
  /**
   * The values of the result's column at a position, from 0. It gives undefined if they are unknown, or if a parser may
   * have changed them. A join's values then come from a further query. The result has at most `columns` columns.
   */
  readonly output?: ((at: number, columns: number) => ReadonlyArray<unknown> | undefined) | undefined
}
