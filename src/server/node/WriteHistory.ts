/**
 * The latest writes of a node, by the hashes of their keys. It answers one question: has this key been written since
 * write number n? It may wrongly say yes, for about one key in 3,000 after a million writes, and never wrongly says no.
 *
 * Writes are numbered, and lie in a ring buffer. The low half of a hash chooses a bucket, whose writes are linked from
 * the latest to the earliest; the high half is stored with each write. Pages of the buffer are allocated at first use.
 */

const buckets = 65_536

const pageSize = 4096

/** How many writes are remembered: a minute and a quarter at 20,000 writes a second, in 9 MB. */
const capacity = 366 * pageSize

/**
 * The most writes that a search looks at in one bucket's chain, which frequently written keys make long. Beyond that,
 * the search gives up and reports the key as written.
 */
const maxSteps = 4096

interface Page {
  readonly fingerprints: Uint16Array
  /** For each write, how many writes earlier the previous write of its bucket came; at most {@link capacity}. */
  readonly distances: Uint32Array
}

export class WriteHistory {
  /** The number of the last write of each bucket. */
  readonly #latest = new Float64Array(buckets)
  readonly #pages: Array<Page> = []
  #count = 0

  /** The number of the last write. */
  get count(): number {
    return this.#count
  }

  skip(): number {
    return ++this.#count
  }

  add(hash: number): void {
    const bucket = hash & (buckets - 1)
    const number = ++this.#count
    let before = this.#latest[bucket] ?? 0
    // If the bucket's latest write was of the same key, the new write replaces it in the chain. That keeps the chain of
    // a hot key short.
    if (this.#has(before) && this.#fingerprintOf(before) === hash >>> 16) before = this.#before(before)
    const page = this.#pageOf(number)
    page.fingerprints[number % pageSize] = hash >>> 16
    page.distances[number % pageSize] = Math.min(number - before, capacity)
    this.#latest[bucket] = number
  }

  /** Whether a key with this hash may have been written after the write with the number `since`. */
  isWritten(hash: number, since: number): boolean {
    let number = this.#latest[hash & (buckets - 1)] ?? 0
    for (let steps = 0; number > since; steps++) {
      if (steps === maxSteps || !this.#has(number) || this.#fingerprintOf(number) === hash >>> 16) return true
      number = this.#before(number)
    }
    return false
  }

  #has(number: number): boolean {
    return number > 0 && number > this.#count - capacity
  }

  #fingerprintOf(number: number): number | undefined {
    return this.#pageOf(number).fingerprints[number % pageSize]
  }

  #before(number: number): number {
    return number - (this.#pageOf(number).distances[number % pageSize] ?? 0)
  }

  #pageOf(number: number): Page {
    const at = Math.floor((number % capacity) / pageSize)
    this.#pages[at] ??= { fingerprints: new Uint16Array(pageSize), distances: new Uint32Array(pageSize) }
    return this.#pages[at]
  }
}
