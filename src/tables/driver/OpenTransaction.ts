/**
 * One open transaction of a database driver, such as pg, whose calls the cache intercepts. A cached read inside it must
 * see its uncommitted writes, and must not share them with other callers. So this class records which tables it has
 * written, and which code runs inside it.
 *
 * No fiber's context shows that, so the code that takes the connection or begins the transaction gets a **flag** in its
 * async context, which its promises and callbacks inherit. If a statement of the transaction comes from code without
 * the flag, the flag has not reached all of that code, and from then on any caller may be inside (`isOfAll`).
 *
 * A **tracked** transaction needs no such guess: it runs through the package's `Transactions` module, so reads know of
 * it from their fibers' contexts. A **load** is a computation of a cached value, and `Callers.loads()` gives the loads
 * that the calling code runs inside.
 */

import * as Deferred from "effect/Deferred"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Flags from "../../cache/context/TransactionFlags.ts"
import * as EnclosingLoads from "../../cache/tags/EnclosingLoads.ts"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import * as Transaction from "../../cache/transactions/Transaction.ts"
import * as Later from "../../core/runtime/Later.ts"
import * as Callers from "../observe/Callers.ts"
import { ChangedTables } from "../observe/ChangedTables.ts"
import { mayRollBack } from "../text/Steps.ts"
import type { Statement } from "./Sender.ts"
import type { Standstill } from "./Standstill.ts"
import { mayWrite } from "./TransactionWrites.ts"

/** Whether a fiber in a tracked transaction is calling the driver, with no promise between them. */
const isCallerTracked = (): boolean => {
  const fiber = Fiber.getCurrent()
  return fiber !== undefined && Transaction.of(fiber.context)?._tag === "Tracked"
}

/** What is known of the code that has taken a connection from its pool. */
export interface Checkout {
  readonly isTracked: boolean
  readonly flag?: Flags.Flag | undefined
}

/**
 * Flags the code that asks a pool for a connection. Most libraries do so before their first `await`, so the body of
 * their transaction inherits the flag. Code inside a load gets no flag, so that the load's own cached reads still hit.
 */
export const flagCheckout = (): Checkout => ({
  isTracked: isCallerTracked(),
  flag: Callers.loads().length > 0 ? undefined : new Flags.Flag().enter()
})

export class OpenTransaction implements DriverTransactions.Open {
  readonly isTracked: boolean
  isOfAll = false
  /**
   * Counts the statements that other callers' loads have sent in it without its flag. A load during which this grows
   * may have read from the transaction's snapshot, and is not stored.
   */
  loadStatements = 0
  /** True if a commit that succeeds may still lack some writes, as after an error or the rollback of a savepoint. */
  mayLoseWrites = false
  /** Is told when the body of {@link during} begins and ends. */
  onBody: ((isRunning: boolean) => void) | undefined
  #isCommitted = false
  readonly #ended = Deferred.makeUnsafe<boolean>()
  readonly outcome = Deferred.await(this.#ended)
  /** The last query that was sent, until its answer. */
  #runningQuery: Statement | undefined
  readonly #flags: Array<Flags.Flag> = []
  /** The flag that this object has made itself, for code that had none. */
  #ownFlag: Flags.Flag | undefined
  readonly #writer: Writer
  /** The loads inside which the transaction was begun. For them, its writes are their own, not another caller's. */
  readonly #ownLoads = Callers.loads()
  #hasWritten = false
  /** True if all callers' loads use this connection, which has no pool, so that every caller is surely inside. */
  #hasEveryCaller = false
  readonly #changed = new ChangedTables()
  readonly #deadlockDetector: Standstill | undefined

  constructor(writer: Writer, deadlockDetector: Standstill | undefined, checkout?: Checkout) {
    this.#writer = writer
    this.#deadlockDetector = deadlockDetector
    // A helper of `Transactions` sets a flag just before its library begins a transaction. If that flag has no
    // transaction yet, this is the one.
    const ofHelper = Flags.find(({ isOfHelper, transaction }) => isOfHelper && transaction === undefined)
    this.isTracked = ofHelper !== undefined || checkout?.isTracked === true || isCallerTracked()
    for (const flag of [ofHelper, checkout?.flag]) if (flag !== undefined) this.#addFlag(flag)
  }

  /** Whether the calling code is surely inside the transaction. */
  get hasCaller(): boolean {
    return this.#hasEveryCaller || Flags.find(({ transaction }) => transaction === this) !== undefined
  }

  /** Whether a cached result with these tags may look different inside the transaction by now. */
  mayHaveChanged(tags: DriverTransactions.Tags): boolean {
    // This is undefined if any table may look different, as after a write whose tables no catalog can tell.
    const changed = this.#changed.get(this.#hasWritten)
    if (changed === undefined || changed.size === 0) return changed === undefined
    const tables = tags().flatMap((tag) => TableTagPrefix.tableOf(tag) ?? [])
    // Nothing says what a result without the tag of a table has read.
    return tables.length === 0 || tables.some((table) => changed.has(table))
  }

  get isCommitted(): boolean {
    return this.#isCommitted
  }

  get isIdle(): boolean {
    return this.#runningQuery === undefined
  }

  #addFlag(flag: Flags.Flag): Flags.Flag {
    flag.transaction = this
    this.#flags.push(flag)
    return flag
  }

  #flagOfCaller(): Flags.Flag | undefined {
    if (this.#ownLoads.length > 0 || this.hasCaller) return undefined
    this.#ownFlag ??= this.#addFlag(new Flags.Flag())
    return this.#ownFlag
  }

  /** Flags the calling code from here on. */
  enter(): this {
    this.#flagOfCaller()?.enter()
    return this
  }

  /** Flags a function, and not its caller. */
  run<A>(f: () => A): A {
    const flag = this.#flagOfCaller()
    return flag === undefined ? f() : flag.run(f)
  }

  /** Registers the transaction, once it has a connection, so that cached reads know of it. */
  open(): this {
    DriverTransactions.open.add(this)
    this.#deadlockDetector?.add(this)
    return this
  }

  /** Unregisters it, once the application sends no more statements in it. */
  close(): void {
    DriverTransactions.open.delete(this)
    this.#deadlockDetector?.delete(this)
  }

  /** Records its end, and whether that was a commit which the database has confirmed. */
  end(isCommit: boolean): void {
    this.close()
    for (const flag of this.#flags) if (flag.transaction === this) flag.transaction = undefined
    this.#ownFlag?.end()
    this.#isCommitted = isCommit && !this.mayLoseWrites
    Later.complete(this.#ended, Exit.succeed(this.#isCommitted))
  }

  /** Records one statement of a query. `servesAllLoads` says that all callers' loads use this connection. */
  onStep(text: string, servesAllLoads = false): void {
    this.#hasWritten ||= mayWrite(this.#writer, text)
    if (!this.isTracked) {
      this.#changed.add(text)
      this.#widenCallers(servesAllLoads)
    }
    if (this.#hasWritten || this.isOfAll) this.#markOtherLoads()
  }

  /** A statement from code without the flag shows that any caller may be inside. */
  #widenCallers(servesAllLoads: boolean): void {
    // A transaction that a load has begun, as for row-level security, concerns no other read until it writes.
    if (this.#ownLoads.length > 0 && !this.#hasWritten) return
    this.#hasEveryCaller ||= servesAllLoads
    this.isOfAll ||= servesAllLoads || !this.hasCaller
  }

  /** The loads that send a statement here, and have not begun the transaction, may read old or uncommitted rows. */
  #markOtherLoads(): void {
    for (const load of Callers.loads()) {
      if (this.#ownLoads.includes(load)) continue
      if (this.isOfAll && !this.hasCaller) this.loadStatements++
      // A load is either a `GhostDB.store`'s or a `PgCache` query's. The former's value now waits for this commit.
      if (this.#hasWritten && EnclosingLoads.isOfStore(load)) load.readsIn(this)
    }
  }

  /** Records a query. A cursor leaves the transaction idle, since its caller may read a store between two rows. */
  onSent(statement: Statement): void {
    const { isStream = false, text } = statement
    this.#runningQuery = isStream ? undefined : statement
    this.mayLoseWrites ||= isStream || mayRollBack(text)
  }

  onAnswer(statement: Statement, hasFailed: boolean): void {
    if (this.#runningQuery === statement) this.#runningQuery = undefined
    this.mayLoseWrites ||= hasFailed
    this.#deadlockDetector?.onProgress()
  }

  /** Runs the body of a transaction that the driver itself begins and ends, and returns its result untouched. */
  during<A>(body: () => A): A {
    const close = () => {
      this.close()
      this.onBody?.(false)
    }
    this.open()
    this.onBody?.(true)
    const result = this.run(body)
    // A query of postgres.js is a promise whose own `then` would send it, so the `then` of `Promise` is used.
    if (result instanceof Promise) Promise.prototype.then.call(result, close, close)
    else if (Object(result).then === undefined) close()
    return result
  }
}
