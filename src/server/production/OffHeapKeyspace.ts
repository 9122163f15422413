/**
 * The entries of a node with many of them: outside the JavaScript heap, where garbage collections do not see them, in a
 * fixed memory. The same rules as `Keyspace`: exact expiry, and the least recently used goes first.
 *
 * An entry is a chain of blocks: 32 bytes of its links, lengths and times, then the key's UTF-8 and the value's. As on
 * the Go servers, keys that differ only in lone surrogates are one key.
 */

import { Buffer } from "node:buffer"
import { randomBytes } from "node:crypto"
import type { JsonText } from "../../model/Wire.js"
import { KeyHash } from "../node/KeyHash.js"
import type { Keyspace, Limits, NodeEntry, Write } from "../node/Keyspace.js"
import { BlockMemory, blockCost } from "./BlockMemory.js"

/** The words of an entry's first block. Blocks are named by their numbers, and 0 is none. */
const nextInBucket = 0
const newer = 1
const older = 2
const keyLength = 3
const valueLength = 4
const usedAt = 5
/** The expiry, in units of 8 bytes. */
const expiresAt = 3

const headerBytes = 32

/** Up to this many entries, {@link OffHeapKeyspace.size} is exact. */
const fewEntries = 10_000

/** In seconds, 24 days. */
const longestAge = 2 ** 21 - 1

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
  private readonly hash = new KeyHash(randomBytes(4).readInt32LE(), randomBytes(4).readInt32LE())
  /** How many entries had to go for others. */
  evictions = 0
  onEvict: Keyspace["onEvict"]
  private newest = 0
  private oldest = 0
  private count = 0
  private sweptBuckets = 0
  /** No entry expires before that time. */
  private firstExpiry = Infinity
  /** The same of the entries that {@link sweep} has seen, or that were stored, since it began its circle. */
  private firstInCircle = Infinity
  /** The second of the last use, by {@link useOf}. */
  private lastUse = 0
  /** By how many seconds uses are ahead of the clock. */
  private ahead = 0
  /** The key of the current operation in its first `keySize` bytes, and room for a short value. */
  private scratch = Buffer.allocUnsafeSlow(1024)
  private keySize = 0
  private bucket = 0

  constructor(private readonly limits: Limits) {
    // Two bytes of each block are for its share of the buckets.
    this.memory = new BlockMemory(Math.max(1, Math.floor(limits.maxMemory / (blockCost + 2))))
    const buckets = 2 ** Math.max(0, Math.floor(Math.log2(this.memory.capacity / 2)))
    this.buckets = new Int32Array(buckets)
    this.mask = buckets - 1
  }

  /** How many entries there are, expired ones that were not swept yet included. */
  get length(): number {
    return this.count
  }

  /** How many bytes of memory have been used so far. */
  get taken(): number {
    return this.memory.taken + this.buckets.length * 4
  }

  use(key: string, now: number): NodeEntry | undefined {
    const entry = this.lookup(key, now)
    if (entry === 0) return undefined
    this.touch(entry, now)
    return this.entryOf(entry)
  }

  apply(write: Write, now: number): boolean {
    switch (write._tag) {
      case "Put":
        return this.put(write.key, write.entry, now)
      case "Add":
        return this.lookup(write.key, now) === 0 && this.put(write.key, write.entry, now)
      case "Delete": {
        const entry = this.lookup(write.key, now)
        if (entry !== 0) this.drop(entry, this.bucket)
        return entry !== 0
      }
      case "Flush":
        this.clear()
        return true
    }
  }

  list(now: number): ReadonlyArray<readonly [key: string, entry: NodeEntry]> {
    const entries: Array<readonly [string, NodeEntry]> = []
    for (let entry = this.oldest; entry !== 0; entry = this.memory.word(entry, newer)) {
      if (this.memory.time(entry, expiresAt) <= now) continue
      const { expiresAt: expiry, value } = this.entryOf(entry)
      entries.push([String(this.keyOf(entry)), { value: Uint8Array.from(Buffer.from(value)), expiresAt: expiry }])
    }
    return entries
  }

  /** Exact for few entries. With many, expired ones count until {@link sweep} has passed. */
  size(now: number): number {
    if (now >= this.firstExpiry && this.count <= fewEntries) this.dropExpired(now)
    return this.count
  }

  replace(entries: ReadonlyArray<readonly [key: string, entry: NodeEntry]>): void {
    this.clear()
    for (const [key, entry] of entries) this.put(key, entry, 0)
  }

  /** Drops what has expired in the next buckets, in a circle. Returns whether there may be more to drop. */
  sweep(now: number, buckets: number): boolean {
    if (this.count <= fewEntries) this.size(now)
    for (let i = 0; i < buckets && now >= this.firstExpiry; i++) {
      for (let entry = this.buckets[this.sweptBuckets] ?? 0; entry !== 0; ) {
        const next = this.memory.word(entry, nextInBucket)
        const expiry = this.memory.time(entry, expiresAt)
        if (expiry <= now) this.drop(entry, this.sweptBuckets)
        else this.firstInCircle = Math.min(this.firstInCircle, expiry)
        entry = next
      }
      this.sweptBuckets = (this.sweptBuckets + 1) & this.mask
      if (this.sweptBuckets === 0) {
        this.firstExpiry = this.firstInCircle
        this.firstInCircle = Infinity
      }
    }
    return now >= this.firstExpiry
  }

  /** The number of buckets: each entry is in one of them, and stays there. */
  get bucketCount(): number {
    return this.buckets.length
  }

  /** Visits the entries of a bucket. */
  forBucket(bucket: number, visit: (entry: PackedEntry) => void): void {
    const { memory } = this
    for (let entry = this.buckets[bucket] ?? 0; entry !== 0; entry = memory.word(entry, nextInBucket)) {
      const keyBytes = memory.word(entry, keyLength)
      visit({
        content: memory.read(entry, headerBytes, keyBytes + memory.word(entry, valueLength)),
        keyLength: keyBytes,
        expiresAt: memory.time(entry, expiresAt),
        usedAt: memory.word(entry, usedAt) >>> 0
      })
    }
  }

  /** Stores an entry that {@link forBucket} gave. {@link sortByUse} must follow the last one. */
  restore({ content, expiresAt, keyLength, usedAt }: PackedEntry): void {
    this.reserve(keyLength)
    this.scratch.set(content.subarray(0, keyLength))
    this.keySize = keyLength
    this.bucket = this.bucketOf(this.scratch, keyLength)
    this.store(content.subarray(keyLength), expiresAt, usedAt)
  }

  /** Puts the entries in the order of their last use, as far as seconds tell, and the last 24 days. */
  sortByUse(): void {
    const uses = new Float64Array(this.count)
    let at = 0
    let latest = 0
    for (let entry = this.oldest; entry !== 0; entry = this.memory.word(entry, newer)) {
      latest = Math.max(latest, this.memory.word(entry, usedAt) >>> 0)
      uses[at++] = entry
    }
    // The entry's number in the lower 32 of 53 bits, and its time above: numbers are sorted many times as fast as
    // objects.
    for (let i = 0; i < at; i++) {
      const entry = uses[i] ?? 0
      const age = Math.min(latest - (this.memory.word(entry, usedAt) >>> 0), longestAge)
      uses[i] = (longestAge - age) * 2 ** 32 + entry
    }
    this.lastUse = latest
    this.oldest = 0
    this.newest = 0
    for (const use of uses.sort()) this.addNewest(use % 2 ** 32)
  }

  private put(key: string, { expiresAt, value }: NodeEntry, now: number): boolean {
    this.findBucket(key)
    return this.store(this.bytesOf(value), expiresAt, this.useOf(now))
  }

  /** Stores an entry whose key is in {@link scratch}. */
  private store(value: Uint8Array, expiry: number, use: number): boolean {
    const { bucket, keySize, memory } = this
    const old = this.find()
    if (old !== 0) this.drop(old, bucket)
    const blocks = BlockMemory.blocksFor(headerBytes + keySize + value.length)
    if (blocks > memory.capacity) return false
    while (this.count >= this.limits.keyspaceSize || memory.free < blocks) this.dropOldest()
    const entry = memory.allocate(blocks)
    memory.setWord(entry, nextInBucket, this.buckets[bucket] ?? 0)
    this.buckets[bucket] = entry
    memory.setWord(entry, keyLength, keySize)
    memory.setWord(entry, valueLength, value.length)
    memory.setWord(entry, usedAt, use)
    memory.setTime(entry, expiresAt, expiry)
    memory.write(entry, headerBytes, this.scratch.subarray(0, keySize))
    memory.write(entry, headerBytes + keySize, value)
    this.addNewest(entry)
    this.count++
    this.firstExpiry = Math.min(this.firstExpiry, expiry)
    this.firstInCircle = Math.min(this.firstInCircle, expiry)
    return true
  }

  /** The entry of a key, dropped if it has expired. Its bucket is the current one. */
  private lookup(key: string, now: number): number {
    this.findBucket(key)
    const entry = this.find()
    if (entry === 0 || this.memory.time(entry, expiresAt) > now) return entry
    this.drop(entry, this.bucket)
    return 0
  }

  private find(): number {
    const { keySize, memory, scratch } = this
    let entry = this.buckets[this.bucket] ?? 0
    while (
      entry !== 0 &&
      !(memory.word(entry, keyLength) === keySize && memory.equals(entry, headerBytes, scratch, keySize))
    ) {
      entry = memory.word(entry, nextInBucket)
    }
    return entry
  }

  /** Puts the key's bytes into {@link scratch}, and finds their bucket. */
  private findBucket(key: string): void {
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
    this.bucket = this.bucketOf(scratch, this.keySize)
  }

  private bucketOf(key: Uint8Array, length: number): number {
    return this.hash.of(key, length) & this.mask
  }

  /** Makes room for a key of that many bytes. */
  private reserve(bytes: number): void {
    if (this.scratch.length < bytes) this.scratch = Buffer.allocUnsafeSlow(2 * bytes)
  }

  private bytesOf(value: JsonText): Uint8Array {
    return typeof value === "string" ? Buffer.from(value) : value
  }

  private keyOf(entry: number): Buffer {
    return Buffer.from(this.memory.read(entry, headerBytes, this.memory.word(entry, keyLength)))
  }

  private entryOf(entry: number): NodeEntry {
    const { memory } = this
    const start = headerBytes + memory.word(entry, keyLength)
    return {
      value: memory.read(entry, start, memory.word(entry, valueLength)),
      expiresAt: memory.time(entry, expiresAt)
    }
  }

  private touch(entry: number, now: number): void {
    this.memory.setWord(entry, usedAt, this.useOf(now))
    if (entry === this.newest) return
    this.unlink(entry)
    this.addNewest(entry)
  }

  /** The second of a use. It never goes back, though the clock may: a snapshot has the order of use by it. */
  private useOf(now: number): number {
    const second = Math.floor(now / 1000)
    if (second + this.ahead < this.lastUse) this.ahead = this.lastUse + 1 - second
    this.lastUse = second + this.ahead
    return this.lastUse
  }

  private addNewest(entry: number): void {
    const { memory, newest } = this
    memory.setWord(entry, older, newest)
    memory.setWord(entry, newer, 0)
    if (newest === 0) this.oldest = entry
    else memory.setWord(newest, newer, entry)
    this.newest = entry
  }

  private unlink(entry: number): void {
    const { memory } = this
    const before = memory.word(entry, older)
    const after = memory.word(entry, newer)
    if (before === 0) this.oldest = after
    else memory.setWord(before, newer, after)
    if (after === 0) this.newest = before
    else memory.setWord(after, older, before)
  }

  private dropOldest(): void {
    this.evictions++
    if (this.memory.read(this.oldest, headerBytes, 1)[0] === 1) {
      this.onEvict?.(String(this.keyOf(this.oldest)), this.entryOf(this.oldest).value)
    }
    this.drop(this.oldest, this.bucketWith(this.oldest))
  }

  private bucketWith(entry: number): number {
    const length = this.memory.word(entry, keyLength)
    return this.bucketOf(this.memory.read(entry, headerBytes, length), length)
  }

  private dropExpired(now: number): void {
    const { memory } = this
    this.firstExpiry = Infinity
    for (let entry = this.oldest; entry !== 0; ) {
      const next = memory.word(entry, newer)
      const expiry = memory.time(entry, expiresAt)
      if (expiry <= now) this.drop(entry, this.bucketWith(entry))
      else this.firstExpiry = Math.min(this.firstExpiry, expiry)
      entry = next
    }
  }

  private drop(entry: number, bucket: number): void {
    const { buckets, memory } = this
    const next = memory.word(entry, nextInBucket)
    let before = buckets[bucket] ?? 0
    if (before === entry) buckets[bucket] = next
    else {
      while (memory.word(before, nextInBucket) !== entry) before = memory.word(before, nextInBucket)
      memory.setWord(before, nextInBucket, next)
    }
    this.unlink(entry)
    const bytes = headerBytes + memory.word(entry, keyLength) + memory.word(entry, valueLength)
    memory.release(entry, BlockMemory.blocksFor(bytes))
    this.count--
  }

  private clear(): void {
    this.buckets = new Int32Array(this.buckets.length)
    this.memory.clear()
    this.newest = 0
    this.oldest = 0
    this.count = 0
    this.firstExpiry = Infinity
  }
}
