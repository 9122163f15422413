/** Finds the expired keys of a near cache, without a look at the others. */

/** A key is found at most this many milliseconds after its expiry. */
export const resolution = 1000

const bucketOf = (expiresAt: number) => Math.ceil(expiresAt / resolution) * resolution

/** Keys in buckets, by the time at which all keys of a bucket have expired. Times are in milliseconds. */
export class ExpiryIndex {
  readonly #buckets = new Map<number, Set<string>>()
  /** No bucket is due before this time. */
  #earliest = Infinity

  add(key: string, expiresAt: number): void {
    const due = bucketOf(expiresAt)
    this.#buckets.set(due, (this.#buckets.get(due) ?? new Set<string>()).add(key))
    this.#earliest = Math.min(this.#earliest, due)
  }

  /** Removes a key that was added with this expiry. */
  delete(key: string, expiresAt: number): void {
    const due = bucketOf(expiresAt)
    const keys = this.#buckets.get(due)
    keys?.delete(key)
    if (keys?.size === 0) this.#buckets.delete(due)
  }

  clear(): void {
    this.#buckets.clear()
  }

  takeExpired(now: number, onExpired: (key: string) => void): void {
    if (now < this.#earliest) return
    this.#earliest = Infinity
    for (const [due, keys] of this.#buckets) {
      if (due > now) this.#earliest = Math.min(this.#earliest, due)
      else {
        this.#buckets.delete(due)
        for (const key of keys) onExpired(key)
      }
    }
  }
}
