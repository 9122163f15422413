/** Counts the uses of a pool's connections that have not ended, such as checkouts, transactions or queries. */
export class InFlight {
  /** The uses that have not ended, the oldest first, each by its number. */
  readonly #open = new Set<number>()
  #next = 0

  get size(): number {
    return this.#open.size
  }

  /** Counts a use, and gives the function that ends it. */
  begin(): () => void {
    const own = this.#next++
    this.#open.add(own)
    return () => void this.#open.delete(own)
  }

  /** Gives a function that tells whether any use from before this call is still open. */
  watchEarlier(): () => boolean {
    const next = this.#next
    return () => {
      const [oldest = next] = this.#open
      return oldest < next
    }
  }
}
