/**
 * The keys that a node has written in the place of one absent owner, in bounded memory. They are listed while they are
 * few. Beyond that they go into a Bloom filter, whose false positives make the owner also drop some entries that were
 * not written.
 */
import { isTagVersion } from "../node/StoredTagVersions.ts"
import { fallbackPrefix } from "./FallbackTerms.ts"
import { filterBytes, KeyFilter } from "./KeyFilter.ts"

const maxKeys = 100_000
export const maxCharacters = 4 * 1024 * 1024

/** The size of a key in a list, in characters, with an allowance for its slot in the map. */
export const sizeOf = (key: string): number => key.length + 32

/**
 * Whether a written key may go into a Bloom filter instead of being listed. With a filter the owner can only drop the
 * matching entries. That is not enough for a tag version (the small entry that records a tag's expiry), which the owner
 * must replace, nor for `fallbackPrefix`, which tells it to drop the entries that it holds for other nodes.
 */
export const fitsFilter = (key: string): boolean => !isTagVersion(key) && !key.startsWith(fallbackPrefix)

export class WrittenKeys {
  /** Each key with the time of its last write, by the node's monotonic clock. `null` if all keys count as written. */
  listed: Map<string, number> | null = new Map()
  /** Holds the keys that are not listed, once there have been too many. */
  filter: KeyFilter | undefined
  #characters = 0

  /** The memory of the list and the filter together, in characters. */
  get size(): number {
    return this.#characters + (this.filter === undefined ? 0 : filterBytes)
  }

  get isEmpty(): boolean {
    return this.listed?.size === 0 && this.filter === undefined
  }

  add(key: string, time: number): void {
    if (this.listed === null) return
    const before = this.listed.get(key)
    if (before !== undefined) {
      this.listed.set(key, Math.max(before, time))
      return
    }
    if (this.filter !== undefined && fitsFilter(key)) {
      this.filter.add(key)
      return
    }
    this.#characters += sizeOf(key)
    if (this.listed.set(key, time).size <= maxKeys && this.#characters <= maxCharacters) return
    if (this.filter === undefined) this.#toFilter()
    else this.addEveryKey()
  }

  addAll({ filter, listed }: WrittenKeys): void {
    if (listed === null) this.addEveryKey()
    else for (const [key, time] of listed) this.add(key, time)
    if (filter !== undefined) this.#toFilter()?.addAll(filter)
  }

  addEveryKey(): void {
    this.listed = null
    this.filter = undefined
    this.#characters = 0
  }

  compact(): void {
    if (this.#characters > filterBytes) this.#toFilter()
  }

  /** Moves the listed keys into the filter, and returns it. There is none if all keys count as written. */
  #toFilter(): KeyFilter | undefined {
    if (this.listed === null) return undefined
    this.filter ??= new KeyFilter()
    for (const key of this.listed.keys()) {
      if (!fitsFilter(key)) continue
      this.filter.add(key)
      this.listed.delete(key)
      this.#characters -= sizeOf(key)
    }
    return this.filter
  }
}
