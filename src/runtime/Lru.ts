/**
 * A map with room for a limited number of entries, and for a limited sum of their sizes. The least recently used leave
 * first.
 */
export class Lru<K, V> {
  // A Map keeps the order of insertion: the first entry is the least recently used.
  readonly #entries = new Map<K, V>()
  #newest: K | undefined
  #total = 0

  /** `sizeOf` must always give the same size for an entry. */
  constructor(
    private readonly capacity: number,
    private readonly maxTotal = Infinity,
    private readonly sizeOf: (key: K, value: V) => number = () => 0,
    /** Called for each entry that leaves for others. */
    private readonly onEvict: (key: K, value: V) => void = () => {}
  ) {}

  /** The number of entries. */
  get size(): number {
    return this.#entries.size
  }

  /** The sum of their sizes. */
  get total(): number {
    return this.#total
  }

  /** Does not count as a use. */
  get(key: K): V | undefined {
    return this.#entries.get(key)
  }

  /** The value of a key, which becomes the most recently used. */
  use(key: K): V | undefined {
    const value = this.#entries.get(key)
    if (value !== undefined && key !== this.#newest) this.#append(key, value)
    return value
  }

  /**
   * Stores a value as the most recently used. One that is larger than all the room is not stored: the key then has
   * none.
   */
  set(key: K, value: V): boolean {
    const size = this.sizeOf(key, value)
    const old = this.#entries.get(key)
    if (old !== undefined) this.#total -= this.sizeOf(key, old)
    if (size > this.maxTotal) {
      this.#entries.delete(key)
      return false
    }
    this.#total += size
    this.#append(key, value)
    for (const [oldest, value] of this.#entries) {
      if (this.#entries.size <= this.capacity && this.#total <= this.maxTotal) break
      this.delete(oldest)
      this.onEvict(oldest, value)
    }
    return true
  }

  delete(key: K): boolean {
    const value = this.#entries.get(key)
    if (value === undefined) return false
    this.#total -= this.sizeOf(key, value)
    return this.#entries.delete(key)
  }

  clear(): void {
    this.#entries.clear()
    this.#newest = undefined
    this.#total = 0
  }

  /** All entries, the least recently used first. */
  [Symbol.iterator](): IterableIterator<[K, V]> {
    return this.#entries[Symbol.iterator]()
  }

  #append(key: K, value: V): void {
    // `set` alone would leave an existing key in its old position. The newest need not move.
    if (key !== this.#newest) this.#entries.delete(key)
    this.#entries.set(key, value)
    this.#newest = key
  }
}
