/**
 * Decides which entry a full node evicts. There are two lists, each with the least recently used entry first.
 *
 * - A value that a program has loaded after a miss is on probation until it is read. That list gives up its entries
 *   first while it has more than its share of the node, so that a scan does not flush the rest.
 * - All other entries are in the main list. One that was read there gets a second chance at the list's end, unless it
 *   is a user's plain `put`: those go strictly in the order of their use.
 *
 * Keys that went lately leave a ghost. A key that comes back to its ghost needs no probation, and shows which of the
 * lists was too short: the share of probation follows that, between a tenth and a fifth.
 */

import type { BlockMemory } from "./BlockMemory.js"
import { blocksOf, keyLengthAndFlags, newer, older, usedAtOf } from "./EntryHeader.js"

/** How an entry came to be stored. `own` is a `put` of this package's, such as a tag version or a rate limit's count. */
export type Origin = "loaded" | "own" | "put"

// The flags of an entry.
const onProbation = 1
const wasLoaded = 2
const earnsSecondChance = 4
/** The entry was read or replaced while it was in the main list, and has had no second chance since. */
const wasUsed = 8
const allFlags = 15

const flagsByOrigin = { loaded: wasLoaded | earnsSecondChance, own: earnsSecondChance, put: 0 } as const

// The number of an entry's list is its flag `onProbation`.
const main = 0
const probation = onProbation

// Why a key went, in the lowest two bits of its ghost. The other bits are the highest of the key's hash.
const evictedFromProbation = 1
const evictedFromMain = 2
const deletedOrExpired = 3
const reasonBits = 3

const fingerprintOf = (hash: number): number => (hash >>> 16) & ~reasonBits

const leastShare = 0.1
const mostShare = 0.2

/** One eviction gives no more second chances than this, so that it never walks a whole list. */
const mostChances = 64

/** The longest age by which {@link EvictionOrder.sortByUse} tells entries apart: 24 days, in seconds. */
const longestAge = 2 ** 21 - 1

export class EvictionOrder {
  // Each of these has an item for each list.
  private readonly oldest = new Int32Array(2)
  private readonly newest = new Int32Array(2)
  private readonly lengths = new Int32Array(2)
  private blocksOnProbation = 0
  private share = leastShare
  /** A later ghost overwrites an earlier one in the same place. */
  private readonly ghosts: Uint16Array

  /** `mostGhosts` is a power of two. */
  constructor(
    private readonly memory: BlockMemory,
    mostGhosts: number
  ) {
    this.ghosts = new Uint16Array(mostGhosts)
  }

  /** How many entries there are. */
  get length(): number {
    return (this.lengths[main] ?? 0) + (this.lengths[probation] ?? 0)
  }

  /** All entries: first those on probation, then the others. */
  *[Symbol.iterator](): Generator<number> {
    for (const list of [probation, main]) {
      for (let entry = this.oldest[list] ?? 0; entry !== 0; entry = this.memory.word(entry, newer)) yield entry
    }
  }

  /**
   * The flags for {@link add} of an entry that is about to be stored. They are decided before others make room for it,
   * whose ghosts could overwrite its own. `replaced` is the key's present entry, or 0.
   */
  admit(hash: number, origin: Origin, replaced: number): number {
    const flags = flagsByOrigin[origin]
    if (replaced !== 0) {
      return flags | (origin === "loaded" && this.has(replaced, onProbation) ? onProbation : wasUsed)
    }
    const ghost = this.ghosts[this.placeOfGhost(hash)] ?? 0
    const reason = (ghost & ~reasonBits) === fingerprintOf(hash) ? ghost & reasonBits : 0
    const step = 1 / (this.length + 1)
    if (reason === evictedFromProbation) this.share = Math.min(mostShare, this.share + step)
    if (reason === evictedFromMain) this.share = Math.max(leastShare, this.share - 2 * step)
    return origin === "loaded" && reason === 0 ? flags | onProbation : flags
  }

  /** Adds an entry as the most recently used of its list. */
  add(entry: number, flags: number): void {
    const { memory } = this
    const list = flags & onProbation
    const newest = this.newest[list] ?? 0
    memory.setWord(entry, keyLengthAndFlags, (memory.word(entry, keyLengthAndFlags) & ~allFlags) | flags)
    memory.setWord(entry, older, newest)
    memory.setWord(entry, newer, 0)
    if (newest === 0) this.oldest[list] = entry
    else memory.setWord(newest, newer, entry)
    this.newest[list] = entry
    this.count(entry, list, 1)
  }

  remove(entry: number): void {
    const { memory } = this
    const list = this.flagsOf(entry) & onProbation
    const before = memory.word(entry, older)
    const after = memory.word(entry, newer)
    if (before === 0) this.oldest[list] = after
    else memory.setWord(before, newer, after)
    if (after === 0) this.newest[list] = before
    else memory.setWord(after, older, before)
    this.count(entry, list, -1)
  }

  /** Notes that an entry was read. */
  use(entry: number): void {
    const flags = this.flagsOf(entry)
    this.remove(entry)
    this.add(entry, flags & onProbation ? flags & ~onProbation : flags | wasUsed)
  }

  /** The entry to evict next. `isLimitedByCount` says that the node is short of entries rather than of memory. */
  victim(isLimitedByCount: boolean): number {
    const { memory } = this
    const unread = this.oldest[probation] ?? 0
    const taken = isLimitedByCount ? (this.lengths[probation] ?? 0) / this.length : this.blocksOnProbation / memory.used
    for (let chances = 0; ; chances++) {
      const other = this.oldest[main] ?? 0
      if (other === 0) return unread
      const flags = this.flagsOf(other)
      // A `put` that nobody has read has proved no more than a value on probation, so it yields more room.
      const share = flags === 0 ? mostShare : this.share
      if (unread !== 0 && (taken > share || usedAtOf(memory, unread) < usedAtOf(memory, other))) return unread
      if (!this.has(other, earnsSecondChance | wasUsed) || chances === mostChances) return other
      this.remove(other)
      this.add(other, flags & ~wasUsed)
    }
  }

  /** Leaves the ghost of an entry that is being evicted. */
  evicted(entry: number, hash: number): void {
    this.leaveGhost(hash, this.has(entry, onProbation) ? evictedFromProbation : evictedFromMain)
  }

  /** Notes that an entry is being deleted or has expired. If it had passed probation, its next value need not. */
  ended(entry: number, hash: number): void {
    if (this.has(entry, wasLoaded) && !this.has(entry, onProbation)) this.leaveGhost(hash, deletedOrExpired)
  }

  /** Puts all entries into the main list, in the order of their last use as far as seconds tell. Returns the latest. */
  sortByUse(): number {
    const uses = new Float64Array(this.length)
    let count = 0
    let latest = 0
    for (const entry of this) {
      latest = Math.max(latest, usedAtOf(this.memory, entry))
      uses[count++] = entry
    }
    // The entry's number is in the lower 32 of 53 bits, and its time above: numbers are sorted many times as fast as
    // objects.
    for (let i = 0; i < count; i++) {
      const entry = uses[i] ?? 0
      const age = Math.min(latest - usedAtOf(this.memory, entry), longestAge)
      uses[i] = (longestAge - age) * 2 ** 32 + entry
    }
    this.clear()
    for (const use of uses.sort()) this.add(use % 2 ** 32, this.flagsOf(use % 2 ** 32) & ~onProbation)
    return latest
  }

  /** Forgets the entries. The ghosts stay, since their keys are as likely to come back as before. */
  clear(): void {
    this.oldest.fill(0)
    this.newest.fill(0)
    this.lengths.fill(0)
    this.blocksOnProbation = 0
  }

  private flagsOf(entry: number): number {
    return this.memory.word(entry, keyLengthAndFlags) & allFlags
  }

  private has(entry: number, flags: number): boolean {
    return (this.flagsOf(entry) & flags) === flags
  }

  private count(entry: number, list: number, change: 1 | -1): void {
    this.lengths[list] = (this.lengths[list] ?? 0) + change
    if (list === probation) this.blocksOnProbation += change * blocksOf(this.memory, entry)
  }

  private leaveGhost(hash: number, reason: number): void {
    this.ghosts[this.placeOfGhost(hash)] = fingerprintOf(hash) | reason
  }

  /** One or two places are in use for each entry, so that a ghost lasts about as long as an entry would have. */
  private placeOfGhost(hash: number): number {
    return hash & (-1 >>> Math.clz32(this.length | 1)) & (this.ghosts.length - 1)
  }
}
