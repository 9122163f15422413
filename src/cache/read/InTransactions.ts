/**
 * Warns of a store that caches nothing because nearly all its reads are in transactions, as when each request has one.
 * What a transaction loads is not stored, since it may never be committed. Only reads in a transaction do work here.
 */
import * as Effect from "effect/Effect"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Call } from "../lookup/Call.ts"
import { statsOf } from "../stats/ReadCounts.ts"
import * as StoreStats from "../stats/StoreStats.ts"
import * as TransactionWarnings from "../transactions/TransactionWarnings.ts"

/** The share of a store's reads that counts as nearly all. */
const nearlyAll = 0.95

/**
 * How many {@link Repeats} cause a warning: `surely` within the first `period` milliseconds, and `later` after that.
 * Fewer may come from a job at the program's start.
 */
const repeats = { later: 100, period: 60_000, surely: 1000 }

/**
 * Counts the repeats among the transactions that have read a store. A transaction is a repeat if an earlier transaction
 * began with the same key, so that its read could have been a hit.
 */
class Repeats {
  readonly #transactions = new WeakSet<object>()
  /** The first key that each transaction has read. */
  readonly #keys = new Lru<string, true>(1000)
  #count = 0
  #since: number | undefined = undefined

  /** Counts a read, and tells whether the repeats are frequent enough for a warning. */
  add(transaction: object, key: string, now: number): boolean {
    if (this.#transactions.has(transaction)) return false
    this.#transactions.add(transaction)
    if (this.#keys.use(key) === undefined) {
      this.#keys.set(key, true)
      return false
    }
    this.#since ??= now
    return ++this.#count >= (now - this.#since < repeats.period ? repeats.surely : repeats.later)
  }
}

const ofStores = new WeakMap<StoreStats.Recorder, Repeats>()

/** Whether nearly all reads miss for a transaction. `numbers` counts the reads that can load, `reads` the others. */
const isNearlyAll = ({ numbers, reads }: StoreStats.Recorder) => {
  const { getHits, getMisses, missReasons } = statsOf(reads)
  return (missReasons.transaction ?? 0) >= nearlyAll * (numbers.hits + numbers.misses + getHits + getMisses)
}

/**
 * Logs a warning if the call is in a transaction whose rollback this package would not see (untracked), or if nearly
 * all of the store's reads are in transactions. `key` is the first key that the call is about to load.
 */
export const warn = <A, E, R>(call: Call<A, E, R>, key: string): Effect.Effect<void> => {
  const { backend, bypass, caller, entries, isolation } = call
  if (call.transaction?._tag === "Untracked") return TransactionWarnings.untracked(backend)
  const transaction = call.transaction ?? caller.driverTransaction
  // `bypass` says why the call ignores all entries, and `isolation` why it ignores the loaded ones. Only calls whose
  // reason is the transaction count. A transaction inside another store's load is no mistake, and gets no warning.
  if (transaction === undefined || (bypass ?? isolation) !== "transaction" || caller.loads.length > 0)
    return Effect.void
  const recorder = StoreStats.of(backend.context, entries.name)
  const counter = ofStores.get(recorder) ?? new Repeats()
  ofStores.set(recorder, counter)
  return counter.add(transaction, key, Fibers.now(caller.clock)) && isNearlyAll(recorder)
    ? TransactionWarnings.onlyInTransactions(backend, recorder.store)
    : Effect.void
}
