/**
 * Decides which misses of a query are worth caching. Any other miss is **skipped**: it runs the function as a program
 * without a cache would, with no query for new changes, no recording of its statements, and no copy of its result.
 * **That only decides what a call costs, and never which value it gets.** A valid entry is always used. A load's
 * `LoadCost` is what it is charged to an account.
 *
 * New keys, repeated keys and **bursts** (concurrent calls of one key) each have an {@link Account}. A result that ends
 * unread adds its price, at most 1/8, to the account's waste, and a result's first hit takes 1 off. At a waste of 8,
 * the account **closes**. A miss is admitted if one of these holds:
 *
 * 1. A recent result of its key was read. So hot keys keep their hits beside any number of others.
 * 2. Its account is open. If only that of new keys has closed, a key is stored when it comes again.
 * 3. Other calls of its key are running, and may share a load with it.
 * 4. It is its key's trial, which is one call in 200. A hit of that result opens the account again.
 * 5. Skipping it would do harm. For example, a skipped call may begin a batch of a `RequestResolver` or a DataLoader.
 *    Nothing records which services that batch reads, so the loads that join it could not be stored (`BatchRisk`).
 *
 * Suppose that a row changes between all reads. After 200 free loads and 64 wasted ones, the account of repeated keys
 * closes. Later the writes stop. Within 200 calls a trial stores the row, the next call hits, and the account opens.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as Refusal from "../../tables/Refusal.ts"
import { Account, LoadCost, limits, priceOf } from "../memory/Account.ts"
import { hashOf, KeyHistory } from "../memory/KeyHistory.ts"
import type { Content } from "../memory/Memory.ts"
import { BatchRisk } from "./BatchRisk.ts"
import { KeyDiagnosis } from "./KeyDiagnosis.ts"
import * as KeyState from "./KeyState.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"

/** Once the account of bursts has closed, so many calls of a key must be running to count as a burst. */
const minBurst = 3

const unprofitable = Refusal.make("unprofitable")

const keyHistoryOf = ClientContext.slot(() => new KeyHistory())

export class Admission {
  /** The recent keys of all the layer's queries. */
  readonly #keys: KeyHistory
  readonly #batchRisk: BatchRisk
  readonly #newKeys = new Account()
  readonly #repeatedKeys = new Account()
  readonly #bursts = new Account()
  /** Looks for an argument or a service that keeps the keys from ever repeating. */
  readonly diagnosis = new KeyDiagnosis(this.#newKeys)
  /** How many skipped calls are running, by their keys in memory. */
  readonly #skipped = new Map<string, number>()
  /** How many of the query's last loads in a row were **private**: only for their own callers, as after a write. */
  #privateLoads = 0
  #repeatedLoads = 0
  /** For how many milliseconds its last result was stored. A key that comes again later counts as new. */
  #lifetime = Infinity
  /** Whether any of its loads has called another query. */
  hasInner = false

  constructor(context: ClientContext.ClientContext) {
    this.#keys = keyHistoryOf(context)
    this.#batchRisk = new BatchRisk(context)
  }

  /** Whether its callers can expect to use each other's loads. */
  get isShareable(): boolean {
    return this.#privateLoads < 2
  }

  /** Admits a miss, or gives undefined to skip it. `isAwaited` says that others are waiting for a load of its key. */
  admit(call: AnyCall, isAwaited: boolean): LoadCost | undefined {
    const { cache, clock, memoryKey } = call
    const [keys, hash, last] = [this.#keys, hashOf(memoryKey), cache.memory.find(memoryKey)?.content.loadCost]
    const isRepeated = keys.isRepeated(hash, clock.currentTimeMillisUnsafe(), this.#lifetime)
    // Other keys may have evicted this key from `keys` while it had only hits.
    if (last?.isRead === true && !last.hasEnded) keys.onRead(hash)
    // This miss shows that the key's last result is over. If nobody has read it, its price becomes its account's waste.
    last?.end()
    // A recent result of the key was read (rule 1 above), so this load is charged to no account.
    if (keys.hasEarnedLoad(hash)) return new LoadCost(undefined, hash)
    const account = isRepeated ? this.#repeatedKeys : this.#newKeys
    if (isRepeated) this.diagnosis.onRepeat()
    // Rule 5: an enclosing cached query must learn the rows that this call reads, and an audit must check each load.
    const isNeeded = call.outer.length > 0 || cache.auditor !== undefined
    if (account.isOpen || isNeeded || this.#batchRisk.forbidsSkipping(call)) return new LoadCost(account, hash)
    const isBurst = isAwaited || (this.#skipped.get(memoryKey) ?? 0) >= (this.#bursts.isOpen ? 1 : minBurst)
    if (isBurst && this.isShareable) return new LoadCost(this.#bursts, hash)
    return keys.takeTrial(hash) ? new LoadCost(account, hash) : undefined
  }

  /** Counts a skipped call as running, until the function that it gives is called. */
  beginSkipped(memoryKey: string): () => void {
    const skipped = this.#skipped
    this.#batchRisk.onSkipped()
    skipped.set(memoryKey, (skipped.get(memoryKey) ?? 0) + 1)
    return () => {
      const others = (skipped.get(memoryKey) ?? 1) - 1
      if (others > 0) skipped.set(memoryKey, others)
      else skipped.delete(memoryKey)
    }
  }

  /** Says why a call was skipped. The keys of a query whose results cannot be stored anyway are not diagnosed. */
  onSkipped(call: AnyCall): Refusal.Refusal {
    return (this.isShareable ? this.diagnosis.onSkipped(call) : undefined) ?? unprofitable
  }

  /**
   * Counts a load that has ended, other than by an interruption. A failure has no `content`. `charge` sets the load's
   * price, and `end` makes that waste unless the result was read: at once for a failure or a private result.
   */
  onLoaded(call: AnyCall, load: Load, content?: Content): void {
    const { reliesOnConfirmation, loadCost } = call
    this.hasInner ||= load.hasInner
    this.#batchRisk.onLoaded(load)
    // A load that reads no table, as for an empty list of ids, is ignored if any load of the query has sent SQL.
    const isEarlyReturn = load.refusal?.reason === "no_statement"
    if (isEarlyReturn && call.tally.hasShownStatement) return
    if (content !== undefined && !isEarlyReturn) this.#privateLoads = load.isPrivate ? this.#privateLoads + 1 : 0
    // A load that could not rely on a query for new changes, as in an outage, cannot be stored, and is not charged.
    if (loadCost === undefined || !reliesOnConfirmation) return
    this.#keys.onLoaded(loadCost.hash)
    const isLost = content === undefined || load.isPrivate
    // The first results for repeated keys are free, since a test or a short job gains nothing by skipping the cache.
    if (!isLost && loadCost.account === this.#repeatedKeys && this.#repeatedLoads++ < limits.freeLoads) return
    // A slow load is cheaper, since a hit saves more. But a private result is never stored, and so can have no hit.
    loadCost.charge(load.isPrivate ? limits.price : priceOf(load.millis))
    if (isLost) loadCost.end()
    else if (loadCost.account === this.#newKeys) this.diagnosis.onLoaded(call, load, content)
  }

  /**
   * Queues a stored result in its account. Each `watch` also checks earlier results there, and counts as waste those
   * that have expired or were dropped unread. `asOf` numbers the last query for changes before the load.
   */
  onStored({ cache, clock, loadCost }: AnyCall, { expiresAt }: Content, asOf: number): void {
    if (loadCost === undefined) return
    const now = clock.currentTimeMillisUnsafe()
    this.#lifetime = expiresAt - now
    loadCost.expiresAt = expiresAt
    loadCost.asOf = asOf
    // With no tags, `isUnchangedSince` is false only if memory has dropped all entries since the load. A process often
    // does so soon after its start, which must not end a warm-up, so new keys are exempt.
    const isDropped = (one: LoadCost) =>
      one.account !== this.#newKeys && !cache.memory.history.isUnchangedSince(one.asOf, [])
    loadCost.account?.watch(loadCost, (one) => one.expiresAt <= now || isDropped(one))
  }

  /** Says that a result has saved a load. Only the first time counts, so hot keys do not pay for the others. */
  onRead(loadCost: LoadCost | undefined): void {
    if (loadCost === undefined || loadCost.isRead) return
    loadCost.isRead = true
    loadCost.account?.earn()
    this.#keys.onRead(loadCost.hash)
  }
}

const byQuery = ClientContext.slot(() => new WeakMap<object, Admission>())

export const admissionOf = ({ cache: { context }, query }: AnyCall): Admission =>
  byQuery(context).getOrInsertComputed(query.id, () => new Admission(context))

/** Whether a miss is worth caching. If not, its invalid entry is removed, so that later calls know that they miss. */
export const isAdmitted = (call: AnyCall): boolean => {
  call.loadCost ??= admissionOf(call).admit(call, KeyState.isAwaited(call))
  if (call.loadCost === undefined) call.cache.memory.remove(call.memoryKey)
  return call.loadCost !== undefined
}

/** Whether a miss was admitted although most of its kind are skipped, as a trial is. */
export const hasClosedAccount = ({ loadCost }: AnyCall): boolean => loadCost?.account?.isOpen === false
