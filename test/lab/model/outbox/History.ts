/** What has happened in a run. The commits come from the database itself, and the rest from the callers. */
import type { Namespace } from "../Program.ts"
import type { Read as Plan, Program, Row, Trouble } from "./Program.ts"

/** What has not ended has the end `Infinity`. */
export interface Span {
  readonly began: number
  ended: number
}

/** A row with the number of the statement that has last written it. */
export interface Version extends Row {
  readonly stamp: number
}

/** A row before or after a change. Without a row, the change is one of the whole table. Tables are `schema.name`. */
export interface Touch {
  readonly table: string
  readonly row: Version | null
  /** What became of its note, unless the table's triggers are disabled. A change that fires no trigger has `"none"`. */
  readonly note: "written" | "lost" | "none"
  /** For an update, the columns whose values differ afterwards. */
  readonly changed: ReadonlyArray<string> | null
  /** It is the same for all touches of one statement. */
  readonly statement: string | null
}

/** A statement outside a transaction, or an outermost transaction. */
export interface Write extends Span {
  readonly process: number | undefined
  /** Whether it is of a kind that returns only when its notes are applied. */
  readonly waits: boolean
  readonly isTransaction: boolean
}

export interface Commit {
  readonly at: number
  readonly write: Write | "migration" | "restore"
  readonly touches: ReadonlyArray<Touch>
  /** The rows of each table afterwards. */
  readonly rows: Readonly<Record<string, ReadonlyArray<Version>>>
  /** The tables whose triggers are disabled afterwards. */
  readonly disabled: ReadonlyArray<string>
}

/** A process from its start until its stop. */
export interface Life extends Span {
  readonly process: number
  /** When its layers were built. */
  started: number
  /** When its layers were closed, or it has crashed. */
  gone: number
}

/** The read of one key, also inside a load. It has no end if it has failed or was interrupted. */
export interface Read extends Span {
  readonly life: Life
  readonly store: number
  readonly key: number
  readonly namespace: Namespace | undefined
  readonly isInTransaction: boolean
  /** Its transaction is untracked, so it asks the cache, and hits in the previous release. */
  readonly isUntracked: boolean
  readonly isInLoad: boolean
  /** Its query names the wrong rows, so it may get an old value. */
  readonly isMisdeclared: boolean
  /** For each source of the store, the text of its rows. */
  got?: ReadonlyArray<string>
  /** The load that it has got the value of, unless that is an absence. */
  origin?: Load | undefined
}

export interface Load extends Span, Pick<Plan, "failure" | "isBrief"> {
  readonly read: Read
  /** The keys that were loaded together. */
  readonly batch: ReadonlyArray<number>
  /** Its reads of the next store. */
  readonly parts: ReadonlyArray<Read>
}

export interface History {
  readonly program: Program
  readonly commits: Array<Commit>
  /** The times at which the database was restarted. */
  readonly restarts: Array<number>
  readonly lives: Array<Life>
  readonly reads: Array<Read>
  readonly loads: Array<Load>
  /** The calls of `Outbox.awaitApplied` outside a transaction. */
  readonly waits: Array<Span & { readonly process: number; readonly hasSucceeded: boolean }>
  /** A flush that has not succeeded has no end. */
  readonly flushes: Array<Span>
  readonly troubles: Array<Trouble>
  /** Calls that have died or hang. */
  readonly mishaps: Array<string>
  readonly lines: Array<string>
}

export const textOf = (rows: ReadonlyArray<Version>): string =>
  rows
    .map(({ id, org, stamp, team }) => `(${id} ${org} ${team} #${stamp})`)
    .sort()
    .join("")
