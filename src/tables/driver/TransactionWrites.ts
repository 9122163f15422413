/**
 * Tracks whether a transaction on a driver that `Outbox.driver` has wrapped (a `Writer`) has written. If so, its commit
 * waits until each outbox (a running `Outbox.layer`) has applied the triggers' change records, that is, has invalidated
 * the cache. A statement outside a transaction is its own transaction.
 */
import * as Effect from "effect/Effect"
import * as Outboxes from "../../cache/transactions/Outboxes.ts"
import type { HookedTransaction } from "../../cache/transactions/WrappedClients.ts"
import * as Parsed from "../text/Parsed.ts"
import * as WriteDetection from "../text/WriteDetection.ts"

/**
 * Whether a statement may write. Only an outbox knows the functions that write. Plain writes count even if no outbox
 * runs, since one may start before the commit.
 */
export const mayWrite = (writer: Outboxes.Writer, text: string): boolean => {
  const outboxes = Outboxes.ofDriver(writer)
  return outboxes.length === 0 ? Parsed.of(text).mayWrite : outboxes.some((outbox) => Outboxes.mayWrite(outbox, [text]))
}

/**
 * Whom a writer's wait blocks: a caller that is queued for a connection, or an open transaction that may be waiting for
 * the writer. The writer then stops waiting if the cache hangs.
 */
export interface BlockedCallers {
  readonly hasQueue: () => boolean
  readonly hasTransaction?: (() => boolean) | undefined
}

export class TransactionWrites implements HookedTransaction {
  readonly #writer: Outboxes.Writer
  /** For each outbox that was running when the transaction began, the wait for its change records. */
  readonly #waits: ReadonlyMap<Outboxes.Outbox, Outboxes.WriteWait>
  /**
   * The statement from which an outbox decides how to wait: the transaction's first write, or a later statement that
   * changes the catalog. It is undefined until the transaction writes.
   */
  #decidingStatement: string | undefined
  /**
   * Whether a statement is itself a write, which shows that the driver leads to a primary. A mere call of a function
   * that may write does not, since it also runs on replicas.
   */
  #surelyWrites = false
  /** The outboxes that have applied the records of the last commit. */
  #appliedBy: ReadonlyArray<Outboxes.Outbox> = []

  private constructor(writer: Outboxes.Writer, outboxes: ReadonlyArray<Outboxes.Outbox>, statement?: string) {
    this.#writer = writer
    this.#waits = new Map(outboxes.map((outbox) => [outbox, Outboxes.waitOf(outbox)]))
    this.#decidingStatement = statement
  }

  /** The writes of a transaction that begins after this call. */
  static fromNow(writer: Outboxes.Writer): TransactionWrites {
    return new TransactionWrites(writer, Outboxes.ofDriver(writer))
  }

  /** For a transaction whose start was not seen, such as a prepared one. An empty statement counts as a write. */
  static unknown(writer: Outboxes.Writer): TransactionWrites {
    return new TransactionWrites(writer, [], "")
  }

  get hasWritten(): boolean {
    return this.#decidingStatement !== undefined
  }

  isAppliedBy(outbox: Outboxes.Outbox): boolean {
    return this.#appliedBy.includes(outbox)
  }

  observe(text: string): void {
    if (this.hasWritten ? WriteDetection.changesCatalog(text) : mayWrite(this.#writer, text))
      this.#decidingStatement = text
    this.#surelyWrites ||= this.hasWritten && Parsed.of(text).mayWrite
  }

  /**
   * Waits until each running outbox has applied the records, or gives undefined if there is nothing to wait for. It
   * never fails: an outbox that gives up logs the reason. `hasFailed` says that the commit or the statement has failed.
   * The wait is needed even then, since no error proves a rollback.
   */
  applied(hasFailed: boolean, blockedCallers?: BlockedCallers): Promise<void> | undefined {
    const statement = this.#decidingStatement
    if (statement === undefined) return undefined
    const appliedBy: Array<Outboxes.Outbox> = []
    this.#appliedBy = appliedBy
    const waits = Outboxes.ofDriver(this.#writer).map((outbox) => {
      // `onWrite` lets the outbox notice a driver that writes to another database than its own.
      if (this.#surelyWrites) outbox.onWrite(this.#writer)
      // An outbox that has started after the transaction began has no wait here. `true` asks it for one that covers all
      // change records, and not only those of the transactions that begin from now on.
      const { onUnapplied, wait: forRecords } = this.#waits.get(outbox) ?? Outboxes.waitOf(outbox, true)
      // If the statement changes the catalog, `forStatements` puts a check of the outbox's triggers before the wait.
      const fullWait = outbox.forStatements([statement], forRecords) ?? forRecords
      // `givingWay` ends the wait early if the cache hangs while other callers are blocked.
      const wait = blockedCallers
        ? outbox.givingWay(fullWait, blockedCallers.hasQueue, blockedCallers.hasTransaction)
        : fullWait
      // `afterWrite` runs the wait, which gives a `reason` if it gives up. After a successful write, it then calls
      // `onUnapplied`, so that this process's cached reads of the written tables miss until the records are applied.
      return Effect.map(Outboxes.afterWrite({ wait, onUnapplied }, !hasFailed), (reason) => {
        if (reason === undefined && !hasFailed) appliedBy.push(outbox)
      })
    })
    if (waits.length === 0) return undefined
    // Each wait is a fiber of its own, since a concurrent `Effect.all` forks further ones even for a single outbox.
    return Promise.all(waits.map((wait) => Effect.runPromiseExit(wait))).then(() => {})
  }
}
