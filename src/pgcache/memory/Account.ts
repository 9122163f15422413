/**
 * Tells `read/Admission.ts` whether caching a query pays, by weighing the cost of its loads (runs of its function)
 * against their hits. A result that is read again earns 1. Caching a load has a **price** of 1/8, or less if the load
 * is slow. An account **closes** when the wasted prices add up to 8, and the query's misses then bypass the cache.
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

export const priceOf = (loadMillis: number): number => Math.min(limits.price, limits.overhead / loadMillis)

/** An account's loads since its hits have last paid for all of them. The waste of earlier periods does not count. */
interface Period {
  /** The prices of all its loads, and those of its wasted loads, each less what its hits have earned. */
  debt: number
  waste: number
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

  earn(): void {
    const period = this.#period
    this.hits++
    period.debt--
    period.waste = Math.max(0, Math.min(period.waste, limits.waste) - 1)
    if (period.debt <= 0) this.#period = newPeriod()
  }

  /** Nothing notices that a result has expired if its key never comes again. So each new result checks earlier ones. */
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
  /** The hash of its key. */
  readonly hash: number
  isRead = false
  hasEnded = false
  /** When its result expires, and the sequence number of the last query for changes before its load. */
  expiresAt = Infinity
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

  /** Says that its result can serve no later caller. */
  end(): void {
    if (!this.isRead && !this.hasEnded && this.#period !== undefined) this.#period.waste += this.#price
    this.hasEnded = true
  }
}
