/**
 * The contents of an in-memory node: entries with an expiry, the least recently used first, limited in number and in
 * bytes.
 */

import type { NodeMemory } from "../../core/model/NodeMemory.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import { Lru } from "../../core/runtime/Lru.ts"

export interface NodeEntry {
  /** The value's JSON text. A long one is UTF-8 bytes, which lie outside the JavaScript heap. */
  readonly value: JsonText
  /** Milliseconds since the epoch; `Infinity` is never. */
  readonly expiresAt: number
  /**
   * When the value was put or added, by the node's monotonic clock, so that it stays when the node learns of an earlier
   * write of its key on another node. A loaded value has no such time, and a snapshot keeps none.
   */
  readonly writtenAt?: number | undefined
}

/** How an entry came to be stored. A full node uses this to decide what to evict first. */
export interface Origin {
  /** Whether a program has made the entry after a miss, and so can make it again. */
  readonly isLoaded?: boolean
  /**
   * Whether the entry replaces a tag's version, the small entry that records the tag's expiry. It is then no more worth
   * keeping than the version that it replaces.
   */
  readonly isSuccessor?: boolean
}

export type Write =
  | ({ readonly _tag: "Put" | "Add"; readonly key: string; readonly entry: NodeEntry } & Origin)
  | { readonly _tag: "Delete"; readonly key: string }
  | { readonly _tag: "Flush" }

/** The entries of one node; mutable. Every operation takes the current time, in milliseconds since the epoch. */
export interface Keyspace {
  /** Is called with each evicted entry whose key begins with U+0001, the mark of this package's internal keys. */
  onEvict?: ((key: string, value: JsonText) => void) | undefined
  /**
   * The entry of a key, which becomes the most recently used. With `isPeek`, which is for a lookup before a write, it
   * need not count as a use. Without `isPeek`, the entry may lack its `writtenAt`.
   */
  readonly use: (key: string, now: number, isPeek?: boolean) => NodeEntry | undefined
  /**
   * Whether the write took effect. An `Add` of an existing key and a `Delete` of a missing one do not, and neither does
   * a `Put` or `Add` of an entry that is larger than all the memory: the old entry of that key is dropped.
   */
  readonly apply: (write: Write, now: number) => boolean
  /** Removes the entries whose keys match. `onDone` gets their number once all are found, which may take a minute. */
  readonly removeWhere: (matches: (key: string) => boolean, onDone: (removed: number) => void) => void
  /** All entries that have not expired, in the order of eviction. Under LRU, the least recently used comes first. */
  readonly list: (now: number) => ReadonlyArray<readonly [key: string, entry: NodeEntry]>
  /** The number of entries that have not expired. */
  readonly size: (now: number) => number
  /** An imitation of a Go server lacks this method. */
  readonly usage?: () => NodeMemory
  /** Drops all entries and stores these. */
  readonly replace: (entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>) => void
}

/** The limits of a node's entries. Exceeding one of them evicts entries. */
export interface Limits {
  readonly keyspaceSize: number
  /** The maximum size in bytes, as {@link bytesOf} counts it. */
  readonly maxMemory: number
}

/**
 * Matches the internal keys that hold state: the versions by which stores and adapters are cleared, locks, and
 * rate-limit counters.
 */
const stateKey = /^\u0001(?:prefix|lock|RateLimiter|\w+-generation):/

/**
 * Whether a key holds this package's internal state, such as a lock. No loader can recreate such an entry, so it never
 * counts as a loaded value, even if it was stored conditionally, as loaded values are.
 */
export const isState = (key: string): boolean => key.charCodeAt(0) === 1 && stateKey.test(key)

/** The size of the objects that hold an entry. */
const overhead = 128

/** The memory of an entry, in bytes: two for each character of a string, and an allowance for the objects around it. */
export const bytesOf = (key: string, { value }: NodeEntry): number =>
  overhead + 2 * key.length + (typeof value === "string" ? 2 * value.length : value.length)

export const make = (limits: Limits): Keyspace => new HeapKeyspace(limits)

class HeapKeyspace implements Keyspace {
  private readonly limits: Limits
  onEvict: Keyspace["onEvict"]
  readonly #entries: Lru<string, NodeEntry>
  #evictions = 0

  constructor(limits: Limits) {
    this.limits = limits
    this.#entries = new Lru(limits.keyspaceSize, limits.maxMemory, bytesOf, (key, { value }) => {
      this.#evictions++
      if (key.charCodeAt(0) === 1) this.onEvict?.(key, value)
    })
  }

  use(key: string, now: number): NodeEntry | undefined {
    return this.#has(key, now) ? this.#entries.use(key) : undefined
  }

  apply(write: Write, now: number): boolean {
    switch (write._tag) {
      case "Put":
        return this.#entries.set(write.key, write.entry)
      case "Add":
        return !this.#has(write.key, now) && this.#entries.set(write.key, write.entry)
      case "Delete":
        return this.#has(write.key, now) && this.#entries.delete(write.key)
      case "Flush":
        this.#entries.clear()
        return true
    }
  }

  removeWhere(matches: (key: string) => boolean, onDone: (removed: number) => void): void {
    let removed = 0
    for (const [key] of this.#entries) if (matches(key) && this.#entries.delete(key)) removed++
    onDone(removed)
  }

  list(now: number): ReadonlyArray<readonly [key: string, entry: NodeEntry]> {
    this.#dropExpired(now)
    return [...this.#entries]
  }

  size(now: number): number {
    this.#dropExpired(now)
    return this.#entries.size
  }

  usage(): NodeMemory {
    const { keyspaceSize, maxMemory } = this.limits
    return { bytes: this.#entries.total, maxBytes: maxMemory, maxEntries: keyspaceSize, evictions: this.#evictions }
  }

  replace(entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>): void {
    this.#entries.clear()
    for (const [key, entry] of entries) this.#entries.set(key, entry)
  }

  #has(key: string, now: number): boolean {
    const entry = this.#entries.get(key)
    if (entry === undefined || entry.expiresAt > now) return entry !== undefined
    this.#entries.delete(key)
    return false
  }

  #dropExpired(now: number): void {
    for (const [key, entry] of this.#entries) if (entry.expiresAt <= now) this.#entries.delete(key)
  }
}
