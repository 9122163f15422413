/**
 * The log of one **load**, which is one run of the user's effect that computes a cached value. It has the SQL
 * statements that the load has sent, from which its dependencies are derived afterwards, and two kinds of obstacle:
 *
 * - A **refusal** is a reason not to cache the result, such as a failed statement.
 * - An **unseen wait** is a wait for something other than a recorded statement, such as a `fetch`. It may have read
 *   data whose changes nobody reports, so `PgCache` keeps the result only if the user names its rows by `reads`.
 *
 * Loads nest, and a **batch**, one run of a `RequestResolver`, may serve several.
 */
import type * as Context from "effect/Context"
import * as Fiber from "effect/Fiber"
import * as Watched from "../../cache/context/Watched.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Refusal from "../Refusal.ts"
import * as Parsed from "../text/Parsed.ts"
import * as SessionChanges from "../text/SessionChanges.ts"
import type { Step } from "../text/Steps.ts"
import type { Source } from "./Source.ts"

/** The values of a result's column, if the result has `width` columns and no parser may have changed them. */
export type Output = (at: number, width?: number) => ReadonlyArray<unknown> | undefined

export interface SentStatement {
  /** The client or pool through which it was sent. */
  readonly source: Source
  text: string
  parameters: ReadonlyArray<unknown>
  /** The local settings of its transaction. */
  readonly settings: ReadonlyArray<readonly [name: string, value: string]>
  /** The source's `version` when it was sent, which tells whether a session change, such as `SET role`, affects it. */
  readonly since: number
  output: Output | undefined
  /** The recent and future times in its rows, in milliseconds since 1970. */
  times: ReadonlyArray<number> | undefined
}

export class Transaction {
  /** The loads that have begun it. To any other, its rows may be uncommitted or old. */
  readonly owners: ReadonlyArray<Recording>
  settings: SentStatement["settings"] = []
  /** The name of a local setting whose value is unknown, or that the rollback of a savepoint may undo. */
  uncertainSetting: string | undefined
  hasSavepoint = false

  constructor(owners: ReadonlyArray<Recording>) {
    this.owners = owners
  }

  follow(change: SessionChanges.Change): void {
    if (change._tag === "Savepoint") this.hasSavepoint = true
    else if (
      change._tag === "Set" &&
      change.value !== undefined &&
      change.name !== SessionChanges.unknownName &&
      !this.hasSavepoint
    )
      this.settings = [...this.settings, [change.name, change.value]]
    else this.uncertainSetting ??= change.name ?? SessionChanges.unknownName
  }
}

/** A resolver's batch that a load has begun, with the counts of the load's statements and clock reads until then. */
export interface Batch {
  readonly statements: number
  readonly clockReads: number
  /** When the batch first waited for something, by the counter of {@link Recording.beganAt}. */
  beganAt: number | undefined
}

/** A load's first unseen wait, and the text of the last statement before it. */
export interface Unseen {
  readonly kind: Extract<Refusal.Case, `unseen${string}`>
  readonly after: string | undefined
}

/** A parameter as it is now. A load may go on to change a list or a date. */
const copyOf = (value: unknown): unknown => {
  if (value instanceof Date) return new Date(value)
  return Array.isArray(value) ? value.map(copyOf) : value
}

export class Recording {
  /** The recordings of the enclosing loads. */
  readonly outer: ReadonlyArray<Recording>
  readonly statements: Array<SentStatement> = []
  /** The value of a process-wide counter, which orders events, when its load has begun. */
  readonly beganAt = ReadGroups.tick()
  /** The context in which the load has begun, until it ends. */
  context: Context.Context<never> | undefined
  isOpen = true
  refusal: Refusal.Refusal | undefined
  /** How many of its statements have no answer yet. One that has none at the end is a refusal. */
  unanswered = 0
  /** How often it has read Effect's clock, other than for a log. Its result may then depend on the time. */
  clockReads = 0
  /** True if it has run in a transaction of an outer load, whose settings are not those of its other callers. */
  isInOuterTransaction = false

  // The observers of the load set these four.
  /** Is told when a statement begins and ends, since that explains a wait for a promise. */
  waits: { count(by: 1 | -1): void } | undefined
  /** Is told of each read of an `AsyncLocalStorage`, whose value may differ for other callers. */
  onStore: ((storage: { readonly getStore: () => unknown }) => void) | undefined
  /** Timestamps in its rows, at which the result may have to end, are collected from this Unix time in ms on. */
  timesSince = Infinity
  onClose: (() => void) | undefined

  unseen: Unseen | undefined
  /** Whether an unseen wait was for a promise or a callback, which may be an unwrapped pool's, or a DataLoader's. */
  hasUnseenPromise = false
  /** Whether an unseen promise has outlasted the microtasks, and so has had real input, as from a socket. */
  hasAwaitedInput = false

  /** Whether a batch runs with its context. It then stays open a little longer, for the batch's other loads to copy. */
  hasBegunBatch = false
  /** Whether one of its statements may have served other callers too, whose rows it has then read as well. */
  hasBatch = false
  /** True if a batch has answered it that may have run with another caller's services or `AsyncLocalStorage` values. */
  hasForeignAnswer = false

  constructor(outer: ReadonlyArray<Recording>) {
    this.outer = outer
  }

  get readsClock(): boolean {
    return this.clockReads > 0
  }

  get hasUnseenWait(): boolean {
    return this.unseen !== undefined
  }

  /** Whether it has recorded all that its load has done so far, and the outcome is valid for any caller. */
  get isComplete(): boolean {
    return this.isOpen && this.refusal === undefined && !this.hasUnseenWait && !this.isInOuterTransaction
  }

  beginBatch(): Batch {
    this.hasBegunBatch = true
    return { statements: this.statements.length, clockReads: this.clockReads, beganAt: undefined }
  }

  /** Copies the statements and clock reads of another load since the start of its batch, which has served this load. */
  join(other: Recording, batch: Pick<Batch, "statements" | "clockReads">): void {
    if (!this.isOpen) return
    for (const sent of other.statements.slice(batch.statements))
      if (!this.statements.includes(sent)) this.statements.push(sent)
    this.clockReads += Math.max(other.clockReads - batch.clockReads, 0)
    this.hasBatch = true
  }

  refuse(which: Refusal.Case, subject?: string): void {
    if (this.isOpen) this.refusal ??= Refusal.make(which, subject)
  }

  /** Refuses an answer from another caller's batch, even if the user has named the rows by the option `reads`. */
  refuseBatch(): void {
    if (!this.isOpen) return
    this.hasForeignAnswer = true
    this.refuse("unseen/resolver")
  }

  /** Records a statement that reads or writes. */
  add(sent: SentStatement, transaction: Transaction | undefined): void {
    this.statements.push(sent)
    if (transaction === undefined) return
    if (!this.#isWithin(transaction.owners)) this.refuse(sent.source.isDriver ? "transaction" : "transaction/effect")
    if (transaction.uncertainSetting !== undefined) this.refuse("session/doubt", transaction.uncertainSetting)
  }

  onAnswer(hasFailed: boolean): void {
    this.unanswered--
    if (hasFailed) this.refuse("failed_statement")
  }

  onUnseen(kind: Unseen["kind"] = "unseen"): void {
    if (!this.isOpen) return
    this.unseen ??= { kind, after: this.statements.at(-1)?.text }
    this.hasUnseenPromise ||= kind === "unseen/promise"
  }

  /** Call it when the load has its result. */
  end(): void {
    if (this.unanswered > 0) this.refuse("failed_statement/open")
  }

  close(): void {
    if (this.isOpen) this.onClose?.()
    this.isOpen = false
    this.context = undefined
  }

  /** Whether its load owns a transaction, or is nested in an owner. It sets `isInOuterTransaction` on nested loads. */
  #isWithin(owners: ReadonlyArray<Recording>): boolean {
    if (owners.includes(this)) return true
    const isInside = this.outer.some((outer) => outer.#isWithin(owners))
    this.isInOuterTransaction ||= isInside
    return isInside
  }
}

/** Holds the open transaction for a series of statements that are known to share one connection. */
export interface TransactionSlot {
  transaction: Transaction | undefined
}

/**
 * Records a query's `steps`, its single statements, for these loads, and gives the ones that read or write. A step with
 * a `control` begins or ends a transaction. A session change outside a transaction is a refusal.
 */
export const record = (
  recordings: ReadonlyArray<Recording>,
  source: Source,
  slot: TransactionSlot,
  steps: ReadonlyArray<Step>,
  parameters: ReadonlyArray<unknown>
): ReadonlyArray<SentStatement> => {
  const all: Array<SentStatement> = []
  for (const step of steps) {
    if (step.control !== undefined) {
      slot.transaction = step.control === "begin" ? (slot.transaction ?? new Transaction(recordings)) : undefined
      continue
    }
    if (recordings.length === 0) continue
    const { transaction } = slot
    const { changes, isSessionOnly } = Parsed.of(step.text).effectsWith(parameters)
    for (const change of changes) {
      if (change._tag === "Temporary") for (const recording of recordings) recording.refuse("writes")
      else if (transaction !== undefined) transaction.follow(change)
      // Even a local setting may last, since the statements of one text or batch are a transaction.
      else if (change._tag !== "Savepoint")
        for (const recording of recordings) recording.refuse("session", change.name ?? "all settings")
    }
    if (isSessionOnly) continue
    const sent: SentStatement = {
      source,
      text: step.text,
      parameters: parameters.map(copyOf),
      settings: transaction?.settings ?? [],
      since: source.version,
      output: undefined,
      times: undefined
    }
    for (const recording of recordings) {
      recording.add(sent, transaction)
      recording.hasBatch ||= recordings.length > 1 || Fiber.getCurrent()?.getRef(Watched.InBatch) === true
    }
    all.push(sent)
  }
  return all
}
