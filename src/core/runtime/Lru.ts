/** A map of limited size that evicts its least recently used entries. */

interface Link<K, V> {
  readonly key: K
  readonly value: V
  older: Link<K, V> | undefined
  newer: Link<K, V> | undefined
}

/** `capacity` limits the number of entries, and `maxTotal` the sum of their sizes. */
export class Lru<K, V> {
  private readonly capacity: number
  private readonly maxTotal
  private readonly sizeOf: (key: K, value: V) => number
  /** Called for each entry that is evicted to make room. */
  private readonly onEvict: (key: K, value: V) => void
  /** Whether the oldest entry counts as used instead of being evicted. It must not say so twice in a row. */
  private readonly getsSecondChance: (value: V) => boolean
  /** The size of what the entries hold in common. It counts towards `maxTotal`, and `onEvict` may lower it. */
  private readonly commonSize: () => number
  // The order is a list of its own, because V8 finds a Map's first entry by stepping over all that were deleted before.
  readonly #entries = new Map<K, Link<K, V>>()
  #oldest: Link<K, V> | undefined
  #newest: Link<K, V> | undefined
  #total = 0

  /** `sizeOf` must always give the same size for an entry. */
  constructor(
    capacity: number,
    maxTotal = Infinity,
    sizeOf: (key: K, value: V) => number = () => 0,
    onEvict: (key: K, value: V) => void = () => {},
    getsSecondChance: (value: V) => boolean = () => false,
    commonSize: () => number = () => 0
  ) {
    this.capacity = capacity
    this.maxTotal = maxTotal
    this.sizeOf = sizeOf
    this.onEvict = onEvict
    this.getsSecondChance = getsSecondChance
    this.commonSize = commonSize
  }

  get size(): number {
    return this.#entries.size
  }

  get total(): number {
    return this.#total
  }

  /** The value of a key. This does not count as a use. */
  get(key: K): V | undefined {
    return this.#entries.get(key)?.value
  }

  /** The value of a key, which becomes the most recently used. */
  use(key: K): V | undefined {
    const link = this.#entries.get(key)
    if (link !== undefined && link !== this.#newest) {
      this.#unlink(link)
      this.#append(link)
    }
    return link?.value
  }

  /** Stores a value as the most recently used. One larger than `maxTotal` is not stored, and removes the key. */
  set(key: K, value: V): boolean {
    const size = this.sizeOf(key, value)
    const old = this.#entries.get(key)
    if (old !== undefined) {
      this.#total -= this.sizeOf(key, old.value)
      this.#unlink(old)
    }
    if (size > this.maxTotal) {
      this.#entries.delete(key)
      return false
    }
    this.#total += size
    const link = { key, value, older: undefined, newer: undefined }
    this.#entries.set(key, link)
    this.#append(link)
    while (this.#oldest !== undefined && this.#isOverfull()) {
      const { key: oldest, value } = this.#oldest
      if (this.getsSecondChance(value)) {
        this.use(oldest)
        this.use(key)
      } else {
        this.delete(oldest)
        this.onEvict(oldest, value)
      }
    }
    return true
  }

  delete(key: K): boolean {
    const link = this.#entries.get(key)
    if (link === undefined) return false
    this.#total -= this.sizeOf(key, link.value)
    this.#unlink(link)
    return this.#entries.delete(key)
  }

  clear(): void {
    this.#entries.clear()
    this.#oldest = undefined
    this.#newest = undefined
    this.#total = 0
  }

  /** All entries, the least recently used first. The entry that was just yielded may be deleted meanwhile. */
  *[Symbol.iterator](): IterableIterator<[K, V]> {
    for (let link = this.#oldest; link !== undefined; link = link.newer) yield [link.key, link.value]
  }

  #isOverfull(): boolean {
    return this.#entries.size > this.capacity || this.#total + this.commonSize() > this.maxTotal
  }

  #append(link: Link<K, V>): void {
    link.older = this.#newest
    link.newer = undefined
    if (this.#newest === undefined) this.#oldest = link
    else this.#newest.newer = link
    this.#newest = link
  }

  #unlink({ newer, older }: Link<K, V>): void {
    if (older === undefined) this.#oldest = newer
    else older.newer = newer
    if (newer === undefined) this.#newest = older
    else newer.older = older
  }
}
