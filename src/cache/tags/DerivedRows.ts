/**
 * The hook by which a load gets tags for the rows that its SQL statements have read, so that a write of those rows
 * invalidates the entry. The outbox, which invalidates entries after PostgreSQL's commits, works those rows out in
 * `outbox/declare/Derivation.ts`, since this part of the package knows no SQL.
 *
 * A load **declares** the tables that it reads by `Outbox.reads`. The **audit**, a check for tests, uses the same hook
 * to report reads that no write would invalidate.
 */
import type * as Effect from "effect/Effect"
import { perProcess } from "../../core/model/perProcess.ts"
import type { Dependencies } from "./Dependencies.ts"

/** What one outbox has found in a load's SQL statements. */
export interface Found {
  /** The quoted names of the outbox's own tables that the statements read. */
  readonly tables: ReadonlyArray<string>
  /** The other tables that they read, as `schema.table`. */
  readonly unlisted: ReadonlyArray<string>
  /** The part of a statement that reads the current time, if any. */
  readonly time: string | undefined
  /** A column that they read although the outbox is told to ignore its changes, as `table.column`. */
  readonly ignored: string | undefined
  /** Why they may read further tables, if that is so. */
  readonly doubt: string | undefined
}

/** What an audit learns of a load that has ended. */
export interface Seen {
  /** The quoted names of the tables that the load has declared. */
  readonly declared: ReadonlyArray<string>
  readonly hasStatements: boolean
  /** Whether it has sent a statement in a transaction that it has not begun. It gets no rows' tags then. */
  readonly isInTransaction: boolean
  /** Asks each outbox of the client what the load's statements read. */
  readonly ask: Effect.Effect<ReadonlyArray<Found>>
}

/**
 * Runs a load's effect, and records its SQL statements. With `addsRows`, a load that has declared a table also gets the
 * tags of the rows that it has read.
 */
export type Observer = <A, E, R>(
  load: Dependencies,
  addsRows: boolean,
  effect: Effect.Effect<A, E, R>
) => Effect.Effect<A, E, R>

export const { observers, seen } = perProcess("DerivedRows", () => ({
  /** An outbox with tables of `Outbox.table` registers its observer here, under the context of its cache client. */
  observers: new WeakMap<object, Observer>(),
  /** The observer leaves its findings here for the audit. Only the loads of audited clients get any. */
  seen: new WeakMap<Dependencies, Seen>()
}))
