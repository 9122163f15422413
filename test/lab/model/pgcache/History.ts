/** What the judges know of a run. Times are milliseconds of the monotonic clock, and Infinity if they never came. */
import { Schema } from "effect"
import { Pace } from "./Pace.ts"
import type { ProcessPlan, Program } from "./Program.ts"

/** What a load gives, as its result or in its failure. */
export const Value = Schema.Struct({
  /** The index of its load in the history. */
  load: Schema.Number,
  /** For some organisations and each writer, how many of that writer's commits the load has seen. */
  cells: Schema.Array(Schema.Struct({ org: Schema.Number, writer: Schema.Number, version: Schema.Number })),
  /** The organisations whose rows it has declared, also through other queries and through its batch. */
  declared: Schema.Array(Schema.Number),
  /** How many DDL statements had been sent before its load, and before those of the queries inside it. */
  definitions: Schema.Number,
  /** The user for whom its batch has run, if that has read one. */
  user: Schema.optionalKey(Schema.Number)
})
export type Value = typeof Value.Type

/** Stands for all rows in `declared`. */
export const allRows = -1

/** A write that is rolled back adds this to its version. */
export const poison = 1_000_000

export interface Span {
  readonly began: number
  ended: number
}

export interface Process {
  readonly name: string
  readonly plan: ProcessPlan
  /** The building of its layer. */
  readonly start: Span
  /** When it could not reach the log. */
  readonly cuts: Array<Span>
  /** The entries that the servers have given it. */
  readonly fetched: Array<Span & { readonly load: Load | undefined; readonly key: string }>
}

/**
 * What becomes of a read's own load, and so of that read without a cache. It is drawn before the read. A load is `held`
 * until another read has its answer.
 */
export type Fate = "succeeds" | "is slow" | "fails" | "hangs" | "is held"

export interface Read extends Span {
  readonly by: Process
  readonly query: string
  /** The namespace, the query, its argument, and the services that it reads. */
  readonly key: string
  /** It must see the commits from before this time: the start of the outermost read, group or transaction. */
  readonly from: number
  readonly isInTransaction: boolean
  /** Whether its caller has lost its tenant's namespace. */
  readonly isLost?: boolean
  readonly isInner: boolean
  /** Whether its caller has a connection of its own, which closes when it leaves. */
  readonly hasConnection: boolean
  readonly fate: Fate
  /** It has none if it was interrupted. */
  value?: Value
  hasFailed?: boolean
  /** Whether it has outlasted the timeout of a patient caller. */
  hasTimedOut?: boolean
}

export interface Load extends Span {
  readonly read: Read
  /** Whether it has run without the cache, as not worth caching. */
  readonly isSkipped: boolean
  wasInterrupted?: boolean
  /** Whether it has found its caller's connection closed, and so given a fallback. */
  isFallback?: boolean
}

/** The span is that of the statement that commits. */
export interface Commit extends Span {
  readonly org: number
  readonly writer: number
  readonly version: number
  /** At most so many notes are its own. */
  readonly notes: number
  /** Whether it has changed so many rows that it stands for all. */
  readonly isBulk: boolean
}

/** A transaction that only takes an id, and finds the lowest id that is still open. */
export interface Probe extends Span {
  readonly id: number
  readonly oldest: number
}

export class History {
  readonly reads: Array<Read> = []
  readonly loads: Array<Load> = []
  readonly commits: Array<Commit> = []
  /** The transactions whose triggers could not write a note. */
  readonly losses: Array<Span> = []
  /** The DDL statements on the table. */
  readonly definitions: Array<Span> = []
  /** The plain transactions without a mark. Any read of any process may be inside them. */
  readonly unmarked: Array<Span> = []
  readonly probes: Array<Probe> = []
  /** When a connection has soon counted as silent. */
  readonly impatience: Array<Span> = []
  /** What a caller has noticed by itself, such as a defect. */
  readonly surprises: Array<string> = []
  readonly pace = new Pace()
  readonly program: Program
  readonly #origin = performance.now()

  constructor(program: Program) {
    this.program = program
  }

  readonly now = (): number => performance.now() - this.#origin

  /** A span that begins at this moment. */
  open(): Span {
    return { began: this.now(), ended: Infinity }
  }
}

/** Whether a read gets no value of another, and gives its own to nobody. */
export const isIsolated = ({ isInTransaction, isLost }: Read): boolean => isInTransaction || isLost === true

export const describe = ({ began, by, ended, from, key }: Read): string =>
  `${by.name}'s read of ${key} (${began.toFixed(1)} to ${ended.toFixed(1)}, as of ${from.toFixed(1)})`

/** Whether a read has got a value that was there before it began. It has then had a confirmation. */
export const isHit = ({ loads }: History, { began, hasFailed, value }: Read): boolean => {
  const load = value === undefined || hasFailed ? undefined : loads[value.load]
  return load !== undefined && load.ended < began && load.read.ended < began
}
