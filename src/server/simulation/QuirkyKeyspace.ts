/**
 * The contents of a node as GhostDB's Go servers keep them, with their bugs, for the option `emulateQuirks`. A `put` on
 * an existing key leaves the old entry in the LRU list for ever. A crawler periodically looks for expired entries in
 * that list, and removes whatever their keys hold by then, even a newer value. A full node evicts in the same way. This
 * also makes the count of entries wrong.
 */
import type { Dialect } from "../../core/model/Dialect.ts"
import type { Keyspace, Limits, NodeEntry, Write } from "../node/Keyspace.ts"

export interface GoServerSettings extends Pick<Limits, "keyspaceSize"> {
  readonly dialect: Dialect
  /** Milliseconds between two runs of the crawler. */
  readonly crawlerInterval: number
  /** The time of the start, in milliseconds since the epoch. */
  readonly now: number
}

interface Item {
  readonly key: string
  entry: NodeEntry
  /** Milliseconds; `Infinity` is for ever. */
  readonly lifetime: number
  /** Whole seconds since the epoch. */
  readonly createdAt: number
}

/** Entries with the mistakes of Go servers; `maxMemory` does not apply. */
export class QuirkyKeyspace implements Keyspace {
  private readonly limits: GoServerSettings
  /** The last one is the most recently used. */
  readonly #list = new Set<Item>()
  readonly #table = new Map<string, Item>()
  #count = 0
  #isFull = false
  #now: number
  #crawlAt: number
  /**
   * Whether the imitated server would have crashed. A v1 server crashes at a `put` if it is empty but considers itself
   * full.
   */
  hasCrashed = false

  constructor(limits: GoServerSettings) {
    this.limits = limits
    this.#now = limits.now
    this.#crawlAt = limits.now + limits.crawlerInterval
  }

  use(key: string, now: number): NodeEntry | undefined {
    this.#crawlIfDue(now)
    const item = this.#table.get(key)
    if (item === undefined) return undefined
    this.#list.delete(item)
    // A read restarts the entry's TTL.
    return this.#insert(key, item.entry.value, item.lifetime).entry
  }

  apply(write: Write, now: number): boolean {
    this.#crawlIfDue(now)
    switch (write._tag) {
      case "Put":
        this.#put(write.key, write.entry)
        return true
      case "Add":
        if (this.#table.has(write.key)) return false
        this.#put(write.key, write.entry)
        return true
      case "Delete":
        return this.#remove(write.key)
      case "Flush":
        return this.#flush()
    }
  }

  removeWhere(matches: (key: string) => boolean, onDone: (removed: number) => void): void {
    onDone([...this.#table.keys()].filter((key) => matches(key) && this.#remove(key)).length)
  }

  list(now: number): ReadonlyArray<readonly [key: string, entry: NodeEntry]> {
    this.#crawlIfDue(now)
    return [...this.#list].flatMap((item) => (this.#table.get(item.key) === item ? [[item.key, item.entry]] : []))
  }

  /** The number of entries as the server counts them. It may be wrong, and below 0. */
  size(now: number): number {
    this.#crawlIfDue(now)
    return this.#count
  }

  replace(entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>): void {
    this.#list.clear()
    this.#table.clear()
    this.#count = 0
    this.#isFull = false
    this.hasCrashed = false
    for (const [key, entry] of entries) this.#put(key, entry)
  }

  /** If several runs are due, only the last is carried out, which has the same result. */
  #crawlIfDue(now: number): void {
    this.#now = now
    const { crawlerInterval } = this.limits
    if (now < this.#crawlAt) return
    const runs = Math.floor((now - this.#crawlAt) / crawlerInterval)
    const time = Math.floor((this.#crawlAt + runs * crawlerInterval) / 1000)
    this.#crawlAt += (runs + 1) * crawlerInterval
    const expired = [...this.#list].filter(({ createdAt, lifetime }) => createdAt + lifetime / 1000 < time)
    for (const { key } of expired) this.#remove(key)
  }

  #insert(key: string, value: NodeEntry["value"], lifetime: number): Item {
    const entry = { value, expiresAt: this.#now + lifetime }
    const item = { key, entry, lifetime, createdAt: Math.floor(this.#now / 1000) }
    this.#list.add(item)
    this.#table.set(key, item)
    return item
  }

  #put(key: string, entry: NodeEntry): void {
    const { dialect, keyspaceSize } = this.limits
    const old = this.#table.get(key)
    if (this.#isFull) {
      if (old !== undefined && dialect !== "v1") {
        // Only the value changes. The entry keeps its expiry and its position in the list.
        old.entry = { ...old.entry, value: entry.value }
        return
      }
      const last = this.#takeLast()
      if (last === undefined) {
        this.hasCrashed = true
        return
      }
      this.#table.delete(last.key)
    } else {
      if (old === undefined || dialect === "v1") this.#count += 1
      this.#isFull = this.#count === keyspaceSize
    }
    this.#insert(key, entry.value, entry.expiresAt - this.#now)
  }

  #remove(key: string): boolean {
    const item = this.#table.get(key)
    if (item === undefined) return false
    this.#table.delete(key)
    this.#list.delete(item)
    this.#count -= 1
    this.#isFull = false
    return true
  }

  /** Removes all entries. Returns whether the server's faulty count is then 0, by which it reports success. */
  #flush(): boolean {
    for (const key of this.#table.keys()) {
      if (this.#takeLast() === undefined) break
      this.#table.delete(key)
      this.#count -= 1
    }
    if (this.limits.dialect !== "v1") this.#isFull = false
    return this.#count === 0
  }

  #takeLast(): Item | undefined {
    for (const item of this.#list) {
      this.#list.delete(item)
      return item
    }
    return undefined
  }
}
