/**
 * Decides which entry a full node evicts. There are two lists, each with the least recently used entry first. An
 * `entry` is given by its block number in the node's memory, and 0 stands for none.
 *
 * - A value that a program has loaded after a miss is in the probation list until it is read. Entries are evicted from
 *   that list first while it takes more than its share of the node, so that a scan does not flush the rest.
 * - A tag version (the small entry that is replaced when its tag expires) also starts on probation if a load has
 *   created it, or if it comes from expiring a tag that nobody reads. Each hit on an entry reads that entry's tag
 *   versions, so they leave probation together with the entry.
 * - All other entries are in the main list. Each use there, up to three, earns a second chance: when the entry is next
 *   to be evicted, it is spared and goes through the list again, as far as `SecondChances` allows.
 *
 * The share of the probation list adapts as in ARC (Megiddo and Modha, FAST 2003). An evicted key leaves a ghost, a
 * small record of its eviction. A key that is stored again while it has a ghost skips probation, and shows which list
 * was too short. The keys of a scan do not come back, so a scan does not raise the share.
 */

import type { Origin } from "../node/Keyspace.ts"
import type { BlockMemory } from "./BlockMemory.ts"
import { hasInternalKey, keyLengthAndFlags, newer, older, usedAtOf } from "./EntryHeader.ts"
import { deletedOrExpired, evictedFromMain, evictedFromProbation, Ghosts } from "./GhostQueue.ts"
import { SecondChances } from "./SecondChances.ts"

// The flags of an entry.
const onProbation = 1
const wasLoaded = 2
/** Two bits count how often the entry was read or replaced in the main list, less the times that it was spared. */
const oneUse = 4
const useBits = 3 * oneUse
/** The entry has had a second chance, and no use since. */
const wasSpared = 16
const allFlags = 31

/** Returns the flags of an entry of the main list with one more use counted, up to three, and `wasSpared` cleared. */
const afterUse = (flags: number): number => ((flags & useBits) === useBits ? flags : flags + oneUse) & ~wasSpared

// The indexes of the two lists. An entry's `onProbation` bit is the index of the list that it is in.
const main = 0
const probation = onProbation

const minShare = 0.1

/**
 * The least share of the node that probation gets while the main list's oldest entry is a `put` that nobody has read.
 * Such an entry has proved no more useful than a value on probation.
 */
const shareBesideUnread = 0.2

/**
 * How far the probation list's share of the node moves when a key is stored again right after its eviction, measured in
 * entries of that key's size. A step of one, as in ARC, would cost a miss for each entry by which the share has to
 * change. The step shrinks the more has been evicted since (the ghost's depth), because the list would have needed that
 * much more room for this one hit.
 */
const step = 4

/**
 * How far each hit in the main list lowers the probation list's share of the node, measured in entries. Otherwise a
 * large share would outlast the traffic that needed it, and the next scan would fill it. If the share is needed again,
 * regrowing it costs at most this many misses for each such hit. The unit is the size of the entry that was hit, but at
 * most the mean size, so that a large hot value does not outweigh many second reads of small values.
 */
const decay = 1 / 32

/** The longest age by which {@link EvictionOrder.sortByUse} tells entries apart: 24 days, in seconds. */
const longestAge = 2 ** 21 - 1

export class EvictionOrder {
  private readonly memory: BlockMemory
  private readonly maxEntries: number
  // Each of these arrays has two items: one for the main list, and one for probation.
  private readonly oldest = new Int32Array(2)
  private readonly newest = new Int32Array(2)
  private readonly lengths = new Int32Array(2)
  private blocksOnProbation = 0
  private targetShare = minShare
  private readonly ghosts: Ghosts
  private readonly chances = new SecondChances()

  /**
   * `maxEntries` is the node's limit of entries. While the node is at that limit, shares are measured in entries and
   * not in memory. `maxGhosts` is the size of the table that remembers evicted keys.
   */
  constructor(memory: BlockMemory, maxEntries: number, maxGhosts: number) {
    this.memory = memory
    this.maxEntries = maxEntries
    this.ghosts = new Ghosts(maxGhosts)
  }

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
   * Decides the flags that {@link add} gets for an entry that is about to be stored. This must happen before other
   * entries are evicted to make room, since their ghosts could overwrite this key's ghost. `replaced` is the key's
   * present entry, or 0. `isLoaded` says that the value was loaded after a miss, and `isSuccessor` that it is a tag's
   * next version.
   */
  admit(hash: number, bytes: number, { isLoaded, isSuccessor }: Origin, replaced: number): number {
    this.chances.beginWrite()
    const before = replaced === 0 ? 0 : this.flagsOf(replaced)
    if (isSuccessor) {
      // This write replaces a tag's version. A client that renews or expires a version reads it first, so the one read
      // that took the old version off probation does not show that the tag is in use.
      const isUnproven = replaced === 0 || (before & ~onProbation) === wasLoaded
      return isUnproven ? wasLoaded | onProbation : afterUse(before)
    }
    const flags = isLoaded ? wasLoaded : 0
    if (replaced !== 0) return flags | (isLoaded && before & onProbation ? onProbation : afterUse(before & useBits))
    const { ghosts } = this
    const ghost = ghosts.take(hash)
    // The depth is the share of the node that was evicted since the key left. Beyond 1, no list could have kept it.
    const depth = ghost === 0 ? Infinity : ghosts.depthOf(ghost)
    if (depth > 1) return isLoaded ? flags | onProbation : flags
    const reason = ghosts.reasonOf(ghost)
    const change = step * (1 - depth) * this.shareOf(this.memory.blocksFor(bytes))
    // The probation list grows only if it could have kept this key by also taking the rest of the node.
    if (reason === evictedFromProbation && depth <= Math.max(minShare, 1 - this.takenByProbation)) this.adapt(change)
    if (reason === evictedFromMain) this.adapt(-change)
    // The miss that caused this load counts as a use, since it would have been a hit if the main list were longer.
    return isLoaded && reason === evictedFromMain ? afterUse(flags) : flags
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

  /** Repairs the links of the list after an entry has been moved in the memory. `entry` is its new position. */
  moved(entry: number): void {
    const { memory } = this
    const list = this.flagsOf(entry) & onProbation
    const before = memory.word(entry, older)
    const after = memory.word(entry, newer)
    if (before === 0) this.oldest[list] = entry
    else memory.setWord(before, newer, entry)
    if (after === 0) this.newest[list] = entry
    else memory.setWord(after, older, entry)
  }

  use(entry: number): void {
    const flags = this.flagsOf(entry)
    const isInMain = (flags & onProbation) === 0
    if (isInMain) this.adapt(-decay * Math.min(this.takenBy(entry), 1 / this.length))
    if (flags & wasSpared) this.chances.paidOff(this.takenBy(entry))
    this.remove(entry)
    this.add(entry, isInMain ? afterUse(flags) : flags & ~onProbation)
  }

  /** Older entries that get a second chance move to the recent end of the main list. */
  victim(): number {
    for (;;) {
      const entry = this.candidate()
      if (!this.deservesChance(entry) || !this.chances.grant(this.takenBy(entry))) return entry
      this.remove(entry)
      this.add(entry, (this.flagsOf(entry) - oneUse) | wasSpared)
    }
  }

  evicted(entry: number, hash: number): void {
    const isInMain = !this.has(entry, onProbation)
    const share = this.takenBy(entry)
    this.ghosts.add(hash, isInMain ? evictedFromMain : evictedFromProbation, share)
    if (isInMain) this.chances.evicted(share)
  }

  /**
   * Records that an entry is being deleted or has expired. If it was a loaded value that had left probation, a ghost is
   * recorded, so that the key's next value skips probation.
   */
  ended(entry: number, hash: number): void {
    if (this.has(entry, wasLoaded) && !this.has(entry, onProbation)) this.ghosts.add(hash, deletedOrExpired, 0)
  }

  /**
   * Puts all entries into the main list, sorted by the second of their last use. Returns the time of the latest use.
   */
  sortByUse(): number {
    const uses = new Float64Array(this.length)
    let count = 0
    let latest = 0
    for (const entry of this) {
      latest = Math.max(latest, usedAtOf(this.memory, entry))
      uses[count++] = entry
    }
    // Each entry is packed into one 53-bit number, with its block number in the lower 32 bits and its time of use above
    // them, because numbers are sorted many times as fast as objects.
    for (let i = 0; i < count; i++) {
      const entry = uses[i] ?? 0
      const age = Math.min(latest - usedAtOf(this.memory, entry), longestAge)
      uses[i] = (longestAge - age) * 2 ** 32 + entry
    }
    this.clear()
    for (const use of uses.sort()) this.add(use % 2 ** 32, this.flagsOf(use % 2 ** 32) & ~onProbation)
    return latest
  }

  /** The ghosts stay, since those keys are as likely to come back as before. */
  clear(): void {
    this.oldest.fill(0)
    this.newest.fill(0)
    this.lengths.fill(0)
    this.blocksOnProbation = 0
  }

  /** Chooses the list to evict from, and returns its least recently used entry. */
  private candidate(): number {
    const { memory } = this
    const unread = this.oldest[probation] ?? 0
    const other = this.oldest[main] ?? 0
    if (unread === 0 || other === 0) return unread || other
    const share = this.flagsOf(other) === 0 ? Math.max(this.targetShare, shareBesideUnread) : this.targetShare
    return this.takenByProbation > share || usedAtOf(memory, unread) < usedAtOf(memory, other) ? unread : other
  }

  /**
   * Whether an entry has earned a second chance by being used. Values that users `put` earn none: they are evicted in
   * strict LRU order, which suits sessions. A tag version can earn one however it was stored, because the values with
   * that tag are worthless without it.
   */
  private deservesChance(entry: number): boolean {
    return (this.flagsOf(entry) & useBits) !== 0 && (this.has(entry, wasLoaded) || hasInternalKey(this.memory, entry))
  }

  private get isLimitedByCount(): boolean {
    return this.length >= this.maxEntries
  }

  private get takenByProbation(): number {
    if (this.isLimitedByCount) return (this.lengths[probation] ?? 0) / this.length
    return this.blocksOnProbation / Math.max(1, this.memory.used)
  }

  private takenBy(entry: number): number {
    return this.shareOf(this.memory.blocksOf(entry))
  }

  /** The share of the node that an entry of that many blocks takes. */
  private shareOf(blocks: number): number {
    return this.isLimitedByCount ? 1 / this.length : blocks / Math.max(blocks, this.memory.used)
  }

  private adapt(change: number): void {
    this.targetShare = Math.min(1, Math.max(minShare, this.targetShare + change))
  }

  private flagsOf(entry: number): number {
    return this.memory.word(entry, keyLengthAndFlags) & allFlags
  }

  private has(entry: number, flags: number): boolean {
    return (this.flagsOf(entry) & flags) === flags
  }

  private count(entry: number, list: number, change: 1 | -1): void {
    this.lengths[list] = (this.lengths[list] ?? 0) + change
    if (list === probation) this.blocksOnProbation += change * this.memory.blocksOf(entry)
  }
}
