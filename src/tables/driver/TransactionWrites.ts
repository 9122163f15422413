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
  #sample: string | undefined
  /** Whether a statement writes by itself. A function that may write is also called on replicas. */
  #isCertain = false
  /** The outboxes that have applied the records of the last commit. */
  #appliedBy: ReadonlyArray<Outboxes.Outbox> = []

  private constructor(writer: Outboxes.Writer, outboxes: ReadonlyArray<Outboxes.Outbox>, sample?: string) {
    this.#writer = writer
    this.#waits = new Map(outboxes.map((outbox) => [outbox, Outboxes.waitOf(outbox)]))
    this.#sample = sample
  }

  /** The writes of a transaction that begins after this call. */
  static fromNow(writer: Outboxes.Writer): TransactionWrites {
    return new TransactionWrites(writer, Outboxes.ofDriver(writer))
  }

  /** The writes of a transaction whose beginning the hook has not seen, such as a prepared one. */
  static unknown(writer: Outboxes.Writer): TransactionWrites {
    return new TransactionWrites(writer, [], "")
  }

  get hasWritten(): boolean {
    return this.#sample !== undefined
  }

  isAppliedBy(outbox: Outboxes.Outbox): boolean {
    return this.#appliedBy.includes(outbox)
  }

  observe(text: string): void {
    if (this.hasWritten ? WriteDetection.changesCatalog(text) : mayWrite(this.#writer, text)) this.#sample = text
    this.#isCertain ||= this.hasWritten && Parsed.of(text).mayWrite
  }

  /**
   * Waits until each running outbox has applied the records, or gives undefined if there is nothing to wait for. It
   * never fails: an outbox that gives up logs the reason.
   */
  applied(hasFailed: boolean, blockedCallers?: BlockedCallers): Promise<void> | undefined {
    const sample = this.#sample
    if (sample === undefined) return undefined
    const appliedBy: Array<Outboxes.Outbox> = []
    this.#appliedBy = appliedBy
    const waits = Outboxes.ofDriver(this.#writer).map((outbox) => {
      if (this.#isCertain) outbox.onWrite(this.#writer)
      const { onUnapplied, wait: forRecords } = this.#waits.get(outbox) ?? Outboxes.waitOf(outbox, true)
      const whole = outbox.forStatements([sample], forRecords) ?? forRecords
      const wait = blockedCallers
        ? outbox.givingWay(whole, blockedCallers.hasQueue, blockedCallers.hasTransaction)
        : whole
      return Effect.map(Outboxes.afterWrite({ wait, onUnapplied }, !hasFailed), (reason) => {
        if (reason === undefined && !hasFailed) appliedBy.push(outbox)
      })
    })
    if (waits.length === 0) return undefined
    // Each wait is a fiber of its own, since a concurrent `Effect.all` forks further ones even for a single outbox.
    return Promise.all(waits.map((wait) => Effect.runPromiseExit(wait))).then(() => {})
  }
}
