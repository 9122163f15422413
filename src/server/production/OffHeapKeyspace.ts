/**
 * The entries of a node with many of them: outside the JavaScript heap, where garbage collections do not see them, in a
 * fixed memory. Expiry is exact, as in `Keyspace`. When room is needed, expired entries go first, and then those that
 * `EvictionOrder` chooses.
 *
 * An entry is a chain of blocks: an `EntryHeader`, then the key's UTF-8 and the value's. As on the Go servers, keys that
 * differ only in lone surrogates are one key.
 */

import { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import type { JsonText } from "../../model/Wire.js"
import { KeyHash } from "../node/KeyHash.js"
import type { Keyspace, Limits, NodeEntry, Write } from "../node/Keyspace.js"
import { BlockMemory, blockCost } from "./BlockMemory.js"
import { EarliestExpiries } from "./EarliestExpiries.js"
import {
  expiresAt,
  flagBits,
  headerBytes,
  keyLengthAndFlags,
  keyLengthOf,
  nextInBucket,
  usedAt,
  usedAtOf,
  valueLength
} from "./EntryHeader.js"
import { EvictionOrder, type Origin } from "./EvictionOrder.js"
import { Removal } from "./Removal.js"

/** Up to this many entries, {@link OffHeapKeyspace.size} is exact. */
const fewEntries = 10_000

/** The entries of this many buckets are a group of {@link EarliestExpiries}. */
const groupSize = 16

/** The memory of a bucket: 4 bytes for itself, 2 for a ghost, and 1 for its part of the earliest expiries. */
const bucketCost = 7

/**
 * A write gives up its search for expired entries after this many groups that have none. Such groups are those whose
 * earliest entry was replaced or deleted, and a search through all of them would stall a large node.
 */
const mostEmptyGroups = 256

/** The first byte of the keys that this package adds to those of its users. */
const ownMark = 1

/** An entry as a snapshot holds it. */
export interface PackedEntry {
  /** The key, then the value. Valid until the next change of the entries. */
  readonly content: Uint8Array
  readonly keyLength: number
  /** Milliseconds since the epoch; `Infinity` is never. */
  readonly expiresAt: number
  /** Seconds since the epoch. */
  readonly usedAt: number
}

/** Values that it returns are valid until the next change. */
export class OffHeapKeyspace implements Keyspace {
  private readonly memory: BlockMemory
  private buckets: Int32Array
  private readonly mask: number
  private readonly hasher = new KeyHash(randomBytes(4).readInt32LE(), randomBytes(4).readInt32LE())
  private readonly order: EvictionOrder
  private readonly expiries: EarliestExpiries
  /** The removals that have not reached all groups yet, the oldest first. */
  private readonly removals: Array<Removal> = []
  /** How many entries had to go for others. */
  evictions = 0
  onEvict: Keyspace["onEvict"]
  /** The second of the last use, by {@link useOf}. */
  private lastUse = 0
  /** By how many seconds uses are ahead of the clock. */
  private ahead = 0
  /** The key of the current operation in its first `keySize` bytes, and room for a short value. */
  private scratch = Buffer.allocUnsafeSlow(1024)
  private keySize = 0
  /** The hash of that key. */
  private hash = 0

  constructor(private readonly limits: Limits) {
    // There is a bucket for every two to four blocks.
    const buckets = Math.max(groupSize, 2 ** Math.floor(Math.log2(limits.maxMemory / blockCost / 2)))
    this.memory = new BlockMemory(Math.max(1, Math.floor((limits.maxMemory - buckets * bucketCost) / blockCost)))
    this.buckets = new Int32Array(buckets)
    this.mask = buckets - 1
    this.order = new EvictionOrder(this.memory, buckets)
    this.expiries = new EarliestExpiries(buckets / groupSize)
  }

  /** How many entries there are, expired ones that were not swept yet included. */
  get length(): number {
    return this.order.length
  }

  /** How many bytes of memory have been used so far. */
  get taken(): number {
    return this.memory.taken + this.buckets.length * bucketCost
  }

  use(key: string, now: number): NodeEntry | undefined {
    const entry = this.lookup(key, now)
    if (entry === 0) return undefined
    this.memory.setWord(entry, usedAt, this.useOf(now))
    this.order.use(entry)
    return this.entryOf(entry)
  }

  apply(write: Write, now: number): boolean {
    switch (write._tag) {
      case "Put":
        return this.put(write.key, write.entry, now, write.isLoaded)
      case "Add":
        return this.lookup(write.key, now) === 0 && this.put(write.key, write.entry, now, write.isLoaded)
      case "Delete": {
        const entry = this.lookup(write.key, now)
        if (entry !== 0) this.end(entry, this.hash)
        return entry !== 0
      }
      case "Flush":
        this.clear()
        return true
    }
  }

  removeWhere(matches: (key: string) => boolean, onDone: (removed: number) => void): void {
    this.removals.push(new Removal(this.buckets.length / groupSize, matches, onDone))
  }

  list(now: number): ReadonlyArray<readonly [key: string, entry: NodeEntry]> {
    this.continueRemovals(Infinity)
    const entries: Array<readonly [string, NodeEntry]> = []
    for (const entry of this.order) {
      if (this.memory.time(entry, expiresAt) <= now) continue
      const { expiresAt: expiry, value } = this.entryOf(entry)
      entries.push([String(this.keyOf(entry)), { value: Uint8Array.from(Buffer.from(value)), expiresAt: expiry }])
    }
    return entries
  }

  /** Exact for few entries. With many, expired and removed ones count until {@link sweep} has passed. */
  size(now: number): number {
    if (this.length <= fewEntries) this.sweep(now, Infinity)
    return this.length
  }

  replace(entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>): void {
    this.clear()
    for (const [key, entry] of entries) this.put(key, entry, 0)
  }

  /**
   * Drops what has expired in up to that many buckets, the earliest first, and takes removals as many buckets further.
   * Returns whether there may be more to do.
   */
  sweep(now: number, buckets: number): boolean {
    this.continueRemovals(buckets)
    for (let swept = 0; swept < buckets && now >= this.expiries.time; swept += groupSize) this.sweepEarliestGroup(now)
    return now >= this.expiries.time || this.removals.length > 0
  }

  /** The number of buckets: each entry is in one of them, and stays there. */
  get bucketCount(): number {
    return this.buckets.length
  }

  /** Visits the entries of a bucket. */
  forBucket(bucket: number, visit: (entry: PackedEntry) => void): void {
    const { memory } = this
    this.clean(bucket)
    for (let entry = this.buckets[bucket] ?? 0; entry !== 0; entry = memory.word(entry, nextInBucket)) {
      const keyBytes = keyLengthOf(memory, entry)
      visit({
        content: memory.read(entry, headerBytes, keyBytes + memory.word(entry, valueLength)),
        keyLength: keyBytes,
        expiresAt: memory.time(entry, expiresAt),
        usedAt: usedAtOf(memory, entry)
      })
    }
  }

  /** Stores an entry that {@link forBucket} gave. {@link sortByUse} must follow the last one. */
  restore({ content, expiresAt, keyLength, usedAt }: PackedEntry): void {
    this.reserve(keyLength)
    this.scratch.set(content.subarray(0, keyLength))
    this.keySize = keyLength
    this.hash = this.hasher.of(this.scratch, keyLength)
    this.store(content.subarray(keyLength), expiresAt, usedAt, false, -Infinity)
  }

  /** Puts the entries in the order of their last use, as far as seconds tell, and the last 24 days. */
  sortByUse(): void {
    this.lastUse = this.order.sortByUse()
  }

  private put(key: string, { expiresAt, value }: NodeEntry, now: number, isLoaded = false): boolean {
    this.selectKey(key)
    return this.store(this.bytesOf(value), expiresAt, this.useOf(now), isLoaded, now)
  }

  /** Stores an entry whose key is in {@link scratch}. */
  private store(value: Uint8Array, expiry: number, use: number, isLoaded: boolean, now: number): boolean {
    const { hash, keySize, memory, scratch } = this
    const old = this.find()
    const origin: Origin = isLoaded ? "loaded" : keySize > 0 && scratch[0] === ownMark ? "own" : "put"
    const flags = this.order.admit(hash, origin, old)
    if (old !== 0) this.drop(old, hash)
    const blocks = BlockMemory.blocksFor(headerBytes + keySize + value.length)
    if (blocks > memory.capacity) return false
    this.makeRoom(blocks, now)
    const entry = memory.allocate(blocks)
    const bucket = hash & this.mask
    memory.setWord(entry, nextInBucket, this.buckets[bucket] ?? 0)
    this.buckets[bucket] = entry
    memory.setWord(entry, keyLengthAndFlags, keySize << flagBits)
    memory.setWord(entry, valueLength, value.length)
    memory.setWord(entry, usedAt, use)
    memory.setTime(entry, expiresAt, expiry)
    memory.write(entry, headerBytes, scratch.subarray(0, keySize))
    memory.write(entry, headerBytes + keySize, value)
    this.order.add(entry, flags)
    this.expiries.add(Math.floor(bucket / groupSize), expiry)
    return true
  }

  /** Drops entries until there is room for one more, of that many blocks. */
  private makeRoom(blocks: number, now: number): void {
    for (let emptyGroups = 0; ; ) {
      const isLimitedByCount = this.length >= this.limits.keyspaceSize
      if (!isLimitedByCount && this.memory.hasRoomFor(blocks)) return
      if (now < this.expiries.time || emptyGroups === mostEmptyGroups) this.evict(this.order.victim(isLimitedByCount))
      else if (!this.sweepEarliestGroup(now)) emptyGroups++
    }
  }

  /** The entry of a key, dropped if it has expired. The key becomes the current one. */
  private lookup(key: string, now: number): number {
    this.selectKey(key)
    const entry = this.find()
    if (entry === 0 || this.memory.time(entry, expiresAt) > now) return entry
    this.end(entry, this.hash)
    return 0
  }

  private find(): number {
    const { keySize, memory, scratch } = this
    this.clean(this.hash & this.mask)
    let entry = this.buckets[this.hash & this.mask] ?? 0
    while (
      entry !== 0 &&
      !(keyLengthOf(memory, entry) === keySize && memory.equals(entry, headerBytes, scratch, keySize))
    ) {
      entry = memory.word(entry, nextInBucket)
    }
    return entry
  }

  /** Puts the key's bytes into {@link scratch}, and hashes them. */
  private selectKey(key: string): void {
    const { length } = key
    this.reserve(3 * length)
    const { scratch } = this
    let isAscii = true
    for (let i = 0; i < length; i++) {
      const code = key.charCodeAt(i)
      if (code > 127) isAscii = false
      scratch[i] = code
    }
    this.keySize = isAscii ? length : scratch.write(key, "utf8")
    this.hash = this.hasher.of(scratch, this.keySize)
  }

  /** Makes room for a key of that many bytes. */
  private reserve(bytes: number): void {
    if (this.scratch.length < bytes) this.scratch = Buffer.allocUnsafeSlow(2 * bytes)
  }

  private bytesOf(value: JsonText): Uint8Array {
    return typeof value === "string" ? Buffer.from(value) : value
  }

  private keyOf(entry: number): Buffer {
    return Buffer.from(this.memory.read(entry, headerBytes, keyLengthOf(this.memory, entry)))
  }

  private entryOf(entry: number): NodeEntry {
    const { memory } = this
    const start = headerBytes + keyLengthOf(memory, entry)
    return {
      value: memory.read(entry, start, memory.word(entry, valueLength)),
      expiresAt: memory.time(entry, expiresAt)
    }
  }

  /** The second of a use. It never goes back, though the clock may: a snapshot has the order of use by it. */
  private useOf(now: number): number {
    const second = Math.floor(now / 1000)
    if (second + this.ahead < this.lastUse) this.ahead = this.lastUse + 1 - second
    this.lastUse = second + this.ahead
    return this.lastUse
  }

  private evict(entry: number): void {
    this.evictions++
    if (this.memory.read(entry, headerBytes, 1)[0] === ownMark) {
      this.onEvict?.(String(this.keyOf(entry)), this.entryOf(entry).value)
    }
    const hash = this.hashOf(entry)
    this.order.evicted(entry, hash)
    this.drop(entry, hash)
  }

  private hashOf(entry: number): number {
    const length = keyLengthOf(this.memory, entry)
    return this.hasher.of(this.memory.read(entry, headerBytes, length), length)
  }

  /** Drops what has expired in the group with the earliest expiry. Returns whether there was anything. */
  private sweepEarliestGroup(now: number): boolean {
    const { expiries, length, memory } = this
    const { group } = expiries
    let earliest = Infinity
    this.forGroup(group, (entry) => {
      const expiry = memory.time(entry, expiresAt)
      if (expiry <= now) this.end(entry, this.hashOf(entry))
      else earliest = Math.min(earliest, expiry)
    })
    expiries.set(group, earliest)
    return this.length < length
  }

  /** Carries out the open removals in the group of a bucket. This must precede each use of the bucket. */
  private clean(bucket: number): void {
    if (this.removals.length === 0) return
    const group = Math.floor(bucket / groupSize)
    const removals = this.removals.filter((removal) => removal.markClean(group))
    if (removals.length === 0) return
    this.forGroup(group, (entry) => {
      const key = String(this.keyOf(entry))
      const removal = removals.find(({ matches }) => matches(key))
      if (removal === undefined) return
      removal.removed++
      this.end(entry, this.hashOf(entry))
    })
  }

  private continueRemovals(buckets: number): void {
    for (let cleaned = 0; this.removals[0] !== undefined; cleaned += groupSize) {
      const { next } = this.removals[0]
      if (next === undefined) this.endRemovals(1)
      else if (cleaned < buckets) this.clean(next * groupSize)
      else return
    }
  }

  private endRemovals(count: number): void {
    for (const { onDone, removed } of this.removals.splice(0, count)) onDone(removed)
  }

  /** Visits the entries of a group. The visit may drop its entry. */
  private forGroup(group: number, visit: (entry: number) => void): void {
    for (let bucket = group * groupSize; bucket < (group + 1) * groupSize; bucket++) {
      for (let entry = this.buckets[bucket] ?? 0; entry !== 0; ) {
        const next = this.memory.word(entry, nextInBucket)
        visit(entry)
        entry = next
      }
    }
  }

  /** Drops an entry that is deleted or has expired. */
  private end(entry: number, hash: number): void {
    this.order.ended(entry, hash)
    this.drop(entry, hash)
  }

  private drop(entry: number, hash: number): void {
    const { buckets, memory } = this
    const bucket = hash & this.mask
    const next = memory.word(entry, nextInBucket)
    let before = buckets[bucket] ?? 0
    if (before === entry) buckets[bucket] = next
    else {
      while (memory.word(before, nextInBucket) !== entry) before = memory.word(before, nextInBucket)
      memory.setWord(before, nextInBucket, next)
    }
    this.order.remove(entry)
    memory.release(entry)
  }

  private clear(): void {
    this.buckets = new Int32Array(this.buckets.length)
    this.memory.clear()
    this.order.clear()
    this.expiries.clear()
    this.endRemovals(Infinity)
  }
}
