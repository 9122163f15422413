/**
 * The hook by which the outbox adds tags to a load, for the rows that its SQL statements have read. A write of those
 * rows then invalidates the entry. The cache layer knows no SQL, so `outbox/declare/Derivation.ts` does the work.
 */
import type * as Effect from "effect/Effect"
import { perProcess } from "../../core/model/perProcess.ts"
import type { Dependencies } from "./Dependencies.ts"

/** What one outbox says of a load's statements. */
export interface Found {
  /** The quoted names of its tables that they read. */
  readonly tables: ReadonlyArray<string>
  /** The other tables that they read, as `schema.table`. */
  readonly unlisted: ReadonlyArray<string>
  /** What reads the present time, if anything does. */
  readonly time: string | undefined
  /** An ignored column that they read, as `table.column`. */
  readonly ignored: string | undefined
  /** Why they may read further tables, if that is so. */
  readonly doubt: string | undefined
}

/** What an audit learns of a load that has ended. */
export interface Seen {
  /** The quoted names of the tables that the load has named itself. */
  readonly declared: ReadonlyArray<string>
  readonly hasStatements: boolean
  /** Whether it has sent a statement in a transaction that it has not begun. Nothing is derived then. */
  readonly isInTransaction: boolean
  /** Asks each outbox of the client. */
  readonly ask: Effect.Effect<ReadonlyArray<Found>>
}

/** Runs the user's effect for a load. If the load has declared a table, and `addsRows`, it gets the derived rows too. */
export type Observer = <A, E, R>(
  load: Dependencies,
  addsRows: boolean,
  effect: Effect.Effect<A, E, R>
) => Effect.Effect<A, E, R>

export const { observers, seen } = perProcess("DerivedRows", () => ({
  /** By the context of each client that has an outbox with declared tables. */
  observers: new WeakMap<object, Observer>(),
  /** It has only the loads of audited clients. */
  seen: new WeakMap<Dependencies, Seen>()
}))
