/**
 * Follows `BEGIN`, `COMMIT` and `ROLLBACK` on one connection, and keeps an `OpenTransaction` for the current
 * transaction, by which the cache knows whether a read runs inside it. A step is one statement of a query's text.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Callers from "../observe/Callers.ts"
import type { Step } from "../text/Steps.ts"
import { type Checkout, OpenTransaction } from "./OpenTransaction.ts"
import type { Statement } from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"

export class TransactionSteps {
  /** What is known of the code that has taken the connection from its pool. Each new transaction gets it. */
  checkout: Checkout | undefined
  /**
   * True once a load, the computation of a cached value, has used this connection, which has no pool. All callers'
   * loads are then taken to use it, so every caller counts as inside its transactions.
   */
  #servesLoads = false
  #current: OpenTransaction | undefined
  readonly #writer: Writer
  /** While it watches a transaction, each answer on the pool's connections must be reported to it as progress. */
  readonly #deadlockDetector: Standstill | undefined

  constructor(writer: Writer, deadlockDetector: Standstill | undefined) {
    this.#writer = writer
    this.#deadlockDetector = deadlockDetector
  }

  /**
   * Records a query that is being sent. It gives the function to call at the query's answer, or undefined if nothing
   * needs to hear of the answer.
   */
  onSent(statement: Statement, steps: ReadonlyArray<Step>): ((hasFailed: boolean) => void) | undefined {
    const before = this.#current
    // Only a pool's connections have a detector.
    if (this.#deadlockDetector === undefined && before === undefined) this.#servesLoads ||= Callers.loads().length > 0
    before?.onSent(statement)
    let committing: OpenTransaction | undefined
    // A `BEGIN` marks the calling code as inside (`enter`), and makes the transaction known to reads (`open`). Only the
    // `COMMIT` of a transaction from an earlier query is followed. Any other end counts as not committed.
    for (const step of steps) {
      if (step.control === undefined) this.#current?.onStep(step.text, this.#servesLoads)
      else if (step.control === "commit" && this.#current === before) {
        // Callers are outside from now on (`close`), but only the answer shows whether the commit has succeeded.
        committing = before
        before?.close()
        this.#current = undefined
      } else if (step.control !== "begin") this.abandon()
      else this.#current ??= new OpenTransaction(this.#writer, this.#deadlockDetector, this.checkout).enter().open()
    }
    const begun = this.#current === before ? undefined : this.#current
    begun?.onSent(statement)
    // Outside a transaction, only the deadlock detector may need to hear of the answer.
    if (before === undefined && begun === undefined)
      return this.#deadlockDetector?.isWatching ? this.#deadlockDetector.onProgress : undefined
    return (hasFailed) => {
      before?.onAnswer(statement, hasFailed)
      begun?.onAnswer(statement, hasFailed)
      committing?.end(!hasFailed)
      // If the query has failed, the transaction that it was to begin counts as ended.
      if (hasFailed && begun === this.#current) this.abandon()
    }
  }

  /** Tells that the connection goes back to its pool, so the code that has taken it needs its flag no more. */
  onRelease(): void {
    this.abandon()
    this.checkout?.flag?.end()
    this.checkout = undefined
    this.#deadlockDetector?.onProgress()
  }

  /** Ends the open transaction, if any, as one that has not committed. */
  abandon(): void {
    this.#current?.end(false)
    this.#current = undefined
  }
}
