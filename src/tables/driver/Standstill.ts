/**
 * Detects a deadlock between a pool and the cache: a transaction holds a connection while it waits for another caller's
 * load of a cached value, and that load waits for a connection. The sign is a full pool with an idle transaction, and
 * no answer or returned connection for half a second. `StuckPools` then ends all waits for other callers' loads.
 *
 * A transaction that runs through the `Transactions` module (`isTracked`) does not count: the cache knows which callers
 * are inside it, and they share no loads. Nor is a merely busy pool reported, since sharing loads matters most then.
 */
import type { Open } from "../../cache/context/DriverTransactions.ts"
import * as StuckPools from "../../cache/flight/StuckPools.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"

/**
 * The milliseconds between two checks, and how many whole periods must be quiet. Checks are counted in place of time,
 * because a process that was blocked has not read its answers yet.
 */
const [period, quietPeriods] = [100, 5]

export class Standstill {
  readonly #isFull: () => boolean
  readonly #transactions = new Set<Open>()
  /** The timer runs only while a transaction is open. */
  #timer: ReturnType<typeof setInterval> | undefined
  #quietChecks = 0

  constructor(isFull: () => boolean) {
    this.#isFull = isFull
  }

  /** Whether a transaction is open. Only then does the driver need to call {@link onProgress}. */
  get isWatching(): boolean {
    return this.#transactions.size > 0
  }

  /** Tells that a connection has answered, or has been returned. */
  readonly onProgress = (): undefined => {
    this.#quietChecks = 0
  }

  add(transaction: Open): void {
    this.onProgress()
    if (this.#transactions.add(transaction).size > 1) return
    this.#timer = AsyncContext.outside(() => setInterval(() => this.#check(), period))
    // Some runtimes give a number.
    this.#timer.unref?.()
  }

  delete(transaction: Open): void {
    if (this.#transactions.delete(transaction) && !this.isWatching) clearInterval(this.#timer)
  }

  #check(): void {
    if (++this.#quietChecks <= quietPeriods || !this.#isFull()) return
    if ([...this.#transactions].some(({ isIdle, isTracked }) => isIdle && !isTracked)) StuckPools.report()
  }
}
