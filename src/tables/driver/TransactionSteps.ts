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
  holder: Holder | undefined
  /**
   * True once a cached value has been computed on a connection outside a pool. Without a cache, any read would then run
   * in that connection's transactions.
   */
  #servesLoads = false
  #current: OpenTransaction | undefined
  readonly #writer: Writer
  /** Detects that a transaction waits for a cache load, which waits for a connection of the full pool. */
  readonly #pool: Standstill | undefined

  constructor(writer: Writer, pool: Standstill | undefined) {
    this.#writer = writer
    this.#pool = pool
  }

  /** Records a query, and gives the function to call at its answer, unless no transaction depends on that. */
  follow(statement: Statement, steps: ReadonlyArray<Step>): ((hasFailed: boolean) => void) | undefined {
    const before = this.#current
    if (this.#pool === undefined && before === undefined) this.#servesLoads ||= Callers.loads().length > 0
    before?.onSent(statement)
    let committing: OpenTransaction | undefined
    for (const step of steps) {
      if (step.control === undefined) this.#current?.onStep(step.text, this.#servesLoads)
      else if (step.control === "commit" && this.#current === before) {
        committing = before
        before?.close()
        this.#current = undefined
      } else if (step.control !== "begin") this.abandon()
      else this.#current ??= new OpenTransaction(this.#writer, this.#pool, this.holder).enter().open()
    }
    const begun = this.#current === before ? undefined : this.#current
    begun?.onSent(statement)
    if (before === undefined && begun === undefined) return this.#pool?.isWatching ? this.#pool.onProgress : undefined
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
