/** One transaction of a wrapped driver, as far as it concerns the loads that may run inside it. */

import * as Deferred from "effect/Deferred"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Transaction from "../../cache/transactions/Transaction.ts"
import * as Later from "../../core/runtime/Later.ts"
import * as Callers from "../observe/Callers.ts"
import type { Statement } from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"
import { UncommittedReads } from "./UncommittedReads.ts"
import { mayWrite } from "./Writes.ts"

/** Whether a fiber in a tracked transaction is calling the driver, with no promise between them. */
export const isCallerTracked = (): boolean => {
  const fiber = Fiber.getCurrent()
  return fiber !== undefined && Transaction.of(fiber.context)?._tag === "Tracked"
}

export class OpenTransaction implements DriverTransactions.Open {
  isOfHelper = false
  /** True if a commit that succeeds may still lack some writes, as after an error or the rollback of a savepoint. */
  mayLoseWrites = false
  /** Is told when the body of {@link during} begins and ends. */
  onBody: ((isRunning: boolean) => void) | undefined
  #isCommitted = false
  readonly #ended = Deferred.makeUnsafe<boolean>()
  readonly outcome = Deferred.await(this.#ended)
  /** The last query that was sent, until its answer. */
  #running: Statement | undefined
  readonly #hasTrackedCaller: boolean
  readonly #writer: Writer
  /** The loads that have begun it, to which its writes are their own. */
  readonly #owners = Callers.loads()
  #hasWritten = false
  readonly #reads: UncommittedReads
  readonly #pool: Standstill | undefined

  constructor(writer: Writer, pool: Standstill | undefined, hasTrackedCaller: boolean) {
    this.#writer = writer
    this.#reads = new UncommittedReads(writer)
    this.#pool = pool
    this.#hasTrackedCaller = hasTrackedCaller
  }

  get isTracked(): boolean {
    return this.#hasTrackedCaller || this.isOfHelper
  }

  get isCommitted(): boolean {
    return this.#isCommitted
  }

  get isIdle(): boolean {
    return this.#running === undefined
  }

  watch(): (table: string) => boolean {
    const mayHaveShown = this.#reads.watch()
    // The notes of a commit invalidate whatever a load has read before it.
    return (table) => !this.#isCommitted && mayHaveShown(table)
  }

  /** Tells that it has a connection. */
  open(): this {
    DriverTransactions.open.add(this)
    this.#pool?.add(this)
    return this
  }

  /** Tells that the application sends no more statements in it. */
  close(): void {
    DriverTransactions.open.delete(this)
    this.#pool?.delete(this)
  }

  /** Tells that it has ended, and whether by a commit that the database has confirmed. */
  end(isCommit: boolean): void {
    this.close()
    this.#isCommitted = isCommit && !this.mayLoseWrites
    Later.complete(this.#ended, Exit.succeed(this.#isCommitted))
  }

  /** Records one statement of a query. A load that is seen to send it may get any row that was written before. */
  onStep(text: string): void {
    if (!this.isTracked) this.#reads.add(text)
    this.#hasWritten ||= mayWrite(this.#writer, text)
    if (!this.#hasWritten) return
    for (const load of Callers.loads()) {
      if (EnclosingLoads.isOfStore(load) && !this.#owners.includes(load)) load.readsIn(this)
    }
  }

  /** Records a query. A cursor leaves the transaction idle, since its caller may read a store between two rows. */
  onSent(statement: Statement): void {
    const { isStream = false, text } = statement
    this.#running = isStream ? undefined : statement
    this.mayLoseWrites ||= isStream || text === undefined || /\b(?:rollback|abort)\b/i.test(text)
  }

  onAnswer(statement: Statement, hasFailed: boolean): void {
    if (this.#running === statement) this.#running = undefined
    this.mayLoseWrites ||= hasFailed
    this.#pool?.onProgress()
  }

  /** Runs the body of a transaction that the driver itself begins and ends, and returns its result untouched. */
  during<A>(body: () => A): A {
    const close = () => {
      this.close()
      this.onBody?.(false)
    }
    this.open()
    this.onBody?.(true)
    const result = body()
    // The `then` of a query of postgres.js would send it.
    if (result instanceof Promise) Promise.prototype.then.call(result, close, close)
    else if (Object(result).then === undefined) close()
    return result
  }
}
