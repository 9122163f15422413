/**
 * What this process's own writes say about how long a near cache may hold their keys. A write that has failed may still
 * be carried out by a server, so it **blocks** its key for a while. A write that has succeeded shows when its entry
 * expires, which not every server tells a reader. Times are milliseconds of the monotonic clock.
 */
import { Lru } from "../core/runtime/Lru.ts"

export class OwnWrites {
  readonly #now: () => number
  readonly #maxLifetime: number
  #allBlockedUntil = -Infinity
  /** If a blocked key is evicted from this list, all keys are blocked for as long. */
  readonly #blockedUntil = new Lru<string, number>(10_000, Infinity, undefined, (_, time) => this.#blockAllUntil(time))
  readonly #expiries: Lru<string, number>

  /** `maxLifetime` is the longest time for which the near cache holds any entry. */
  constructor(maxExpiries: number, maxLifetime: number, now: () => number) {
    this.#now = now
    this.#maxLifetime = maxLifetime
    this.#expiries = new Lru(maxExpiries)
  }

  block(key: string, duration: number): void {
    this.#blockedUntil.set(key, this.#now() + duration)
  }

  blockAll(duration: number): void {
    this.#blockAllUntil(this.#now() + duration)
  }

  #blockAllUntil(time: number): void {
    this.#allBlockedUntil = Math.max(this.#allBlockedUntil, time)
  }

  isBlocked(key: string, time: number): boolean {
    return this.#allBlockedUntil > time || (this.#blockedUntil.get(key) ?? time) > time
  }

  /** Records the TTL of an entry that was just written, unless the near cache would drop the entry earlier anyway. */
  recordTtl(key: string, ttl: number): void {
    if (ttl >= this.#maxLifetime) this.#expiries.delete(key)
    else this.#expiries.set(key, this.#now() + ttl)
  }

  /**
   * When the entry that was just read expires, or `Infinity` if that is unknown. A recorded expiry that has passed is
   * forgotten: GhostDB's Go servers expire entries late, and restart the TTL at each read.
   */
  expiryOf(key: string, time: number): number {
    const expiry = this.#expiries.get(key) ?? Infinity
    if (expiry <= time) this.#expiries.delete(key)
    return expiry > time ? expiry : Infinity
  }
}
