/** Counts the callers who hold a connection of a pool, as for a transaction. */
export class Holds {
  /** The holds that have not ended, the oldest first, each by its number. */
  readonly #open = new Set<number>()
  #next = 0

  get size(): number {
    return this.#open.size
  }

  /** Counts a hold, and gives the function that ends it. */
  begin(): () => void {
    const own = this.#next++
    this.#open.add(own)
    return () => void this.#open.delete(own)
  }

  /**
   * Call this when a write is sent that keeps no connection while it waits. Its caller may still hold one, as when it
   * writes through the pool in the midst of a transaction. The result says whether a hold from before the write is
   * still open, since no driver tells whose it is.
   */
  fromBefore(): () => boolean {
    const next = this.#next
    return () => {
      const [oldest = next] = this.#open
      return oldest < next
    }
  }
}
