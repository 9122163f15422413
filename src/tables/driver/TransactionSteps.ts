/**
 * Follows `BEGIN`, `COMMIT` and `ROLLBACK` on one connection, and keeps an `OpenTransaction` for the current
 * transaction, by which the cache knows whether a read runs inside it. A step is one statement of a query's text.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Callers from "../observe/Callers.ts"
import type { Step } from "../text/Steps.ts"
import { type Holder, OpenTransaction } from "./OpenTransaction.ts"
import type { Statement } from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"

export class TransactionSteps {
  /** Who has checked the connection out of its pool. */
  holder: Holder | undefined
  /** True once a cached value was computed on this unpooled connection. Any read may then join its transactions. */
  #servesLoads = false
  #current: OpenTransaction | undefined
  readonly #writer: Writer
  readonly #deadlockDetector: Standstill | undefined

  constructor(writer: Writer, deadlockDetector: Standstill | undefined) {
    this.#writer = writer
    this.#deadlockDetector = deadlockDetector
  }

  /** Records a query, and gives the function to call at its answer, unless no transaction depends on that. */
  follow(statement: Statement, steps: ReadonlyArray<Step>): ((hasFailed: boolean) => void) | undefined {
    const before = this.#current
    // Only a pool's connections have a detector.
    if (this.#deadlockDetector === undefined && before === undefined) this.#servesLoads ||= Callers.loads().length > 0
    before?.onSent(statement)
    let committing: OpenTransaction | undefined
    for (const step of steps) {
      if (step.control === undefined) this.#current?.onStep(step.text, this.#servesLoads)
      else if (step.control === "commit" && this.#current === before) {
        committing = before
        before?.close()
        this.#current = undefined
      } else if (step.control !== "begin") this.abandon()
      else this.#current ??= new OpenTransaction(this.#writer, this.#deadlockDetector, this.holder).enter().open()
    }
    const begun = this.#current === before ? undefined : this.#current
    begun?.onSent(statement)
    if (before === undefined && begun === undefined)
      return this.#deadlockDetector?.isWatching ? this.#deadlockDetector.onProgress : undefined
    return (hasFailed) => {
      before?.onAnswer(statement, hasFailed)
      begun?.onAnswer(statement, hasFailed)
      committing?.end(!hasFailed)
      if (hasFailed && begun === this.#current) this.abandon()
    }
  }

  /** Ends the open transaction, if any, as one that has not committed. */
  abandon(): void {
    this.#current?.end(false)
    this.#current = undefined
  }
}
