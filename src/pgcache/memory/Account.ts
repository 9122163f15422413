/**
 * Tells `read/Admission.ts` whether caching a query pays, by weighing the cost of its loads against their hits. A
 * result earns 1 with its first hit. Caching a load has a **price** of 1/8, or less if the load is slow. An account
 * **closes** when the wasted prices add up to 8, and the query's misses then bypass the cache. A few are still cached
 * as trials, and a hit of one of them opens the account again.
 *
 * A load counts as waste only once it is known to be: its result was not stored, or has ended unread. So the first pass
 * of a warm-up wastes nothing, however long it is.
 */

/** Tests change these limits. */
export const limits = {
  /** The waste at which an account closes. That is 64 quick loads. */
  waste: 8,
  /** The price of a quick load. Its results pay if one in eight is read again. */
  price: 1 / 8,
  /** A query's first so many results for repeated keys are free, as a test or short job gains nothing by bypassing. */
  freeLoads: 200,
  /** About how many milliseconds the cache adds to a load. A hit of a load of 50 ms thus pays for 100 others. */
  overhead: 0.5,
  /** How many unread results an account watches for their expiry. */
  watched: 512
}

/** The price of caching a load that took this long: the cache's overhead as a share of what a hit would save. */
export const priceOf = (loadMillis: number): number => Math.min(limits.price, limits.overhead / loadMillis)

/**
 * An account's loads since its hits have last paid for all of them. A load that is paid for must not close the account
 * when it ends unread later, so its waste goes to its own period, which no longer counts.
 */
interface Period {
  /** The prices of all its loads, less what hits have earned. At 0, a new period begins. */
  debt: number
  /** The prices of only its wasted loads, less what hits have earned. At `limits.waste`, the account is closed. */
  waste: number
  /** Stored results that may still be unread, in the order in which `watch` checks them. */
  readonly watched: Array<LoadCost>
}

const newPeriod = (): Period => ({ debt: 0, waste: 0, watched: [] })

export class Account {
  /** How many of its results have been read again. */
  hits = 0
  #period = newPeriod()

  get isOpen(): boolean {
    return this.#period.waste < limits.waste
  }

  close(): void {
    this.#period = { debt: limits.waste, waste: limits.waste, watched: [] }
  }

  /** Counts a load, and gives the period that its waste would belong to. */
  charge(price: number): Period {
    this.#period.debt = Math.min(this.#period.debt + price, limits.waste)
    return this.#period
  }

  /** Counts a result's first hit. The waste is capped first, so that one hit always opens a closed account. */
  earn(): void {
    const period = this.#period
    this.hits++
    period.debt--
    period.waste = Math.max(0, Math.min(period.waste, limits.waste) - 1)
    if (period.debt <= 0) this.#period = newPeriod()
  }

  /**
   * Adds a stored result to the watched ones. Nothing else notices that a result has expired if its key never comes
   * again, so each call also checks earlier ones: it drops those that are read or have ended, up to the first that is
   * still waiting for a hit, which goes to the back.
   */
  watch(loadCost: LoadCost, hasEnded: (loadCost: LoadCost) => boolean): void {
    const { watched } = this.#period
    for (let first = watched.shift(); first !== undefined; first = watched.shift()) {
      if (hasEnded(first)) first.end()
      if (first.isRead || first.hasEnded) continue
      watched.push(first)
      break
    }
    if (watched.length < limits.watched) watched.push(loadCost)
  }
}

/** What one load has cost its account. It holds neither key nor result, so it keeps no evicted entry alive. */
export class LoadCost {
  /** It is undefined if the load is free, because an earlier result of its key was read. */
  readonly account: Account | undefined
  /** The hash of its key, under which `KeyHistory.ts` remembers whether the key's results get hits. */
  readonly hash: number
  isRead = false
  hasEnded = false
  expiresAt = Infinity
  /** The number of the last query for database changes before the load. It shows if memory was emptied since. */
  asOf = 0
  #price = 0
  #period: Period | undefined

  constructor(account: Account | undefined, hash: number) {
    this.account = account
    this.hash = hash
  }

  charge(price: number): void {
    this.#price = price
    this.#period = this.account?.charge(price)
  }

  /** Says that its result can serve no later caller. If it has had no hit, its price becomes waste. */
  end(): void {
    if (!this.isRead && !this.hasEnded && this.#period !== undefined) this.#period.waste += this.#price
    this.hasEnded = true
  }
}
