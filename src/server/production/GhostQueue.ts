/**
 * Remembers keys that have left a node, in four bytes each: why they left, and when. Such a record is called a ghost. A
 * later ghost overwrites an earlier one in the same slot of the table.
 *
 * A full node evicts from two LRU lists (`EvictionOrder`): **probation**, where a loaded value stays until it is read,
 * and the **main** list. As in ARC, a key that comes back while it has a ghost shows which list was too short.
 *
 * Time is measured in evictions, separately for each list. A ghost's **depth** is the share of the node that its list
 * has evicted since the key left. That is how much longer the list would have had to be to keep the key.
 */

export const evictedFromMain = 1
export const evictedFromProbation = 2
/** The entry was deleted or has expired while it was in the main list. */
export const deletedOrExpired = 3

export type Reason = typeof evictedFromMain | typeof evictedFromProbation | typeof deletedOrExpired

// A ghost is one 32-bit number. From the highest bit down: 16 bits of the key's hash, 14 for the time at which the key
// left, and 2 for the reason.
const reasonBits = 2
const reasonMask = 2 ** reasonBits - 1
const timeMask = 2 ** 14 - 1
const hashMask = -1 << 16

/**
 * The resolution of the clocks that date evictions. The clock of an eviction list advances by this many ticks while
 * that list evicts one whole node's worth of entries.
 */
const ticksPerNode = 64

export class Ghosts {
  private readonly table: Int32Array
  private ticksOfMain = 0
  private ticksOfProbation = 0

  constructor(slots: number) {
    this.table = new Int32Array(slots)
  }

  /** `share` is the part of the node that an eviction has made free. */
  add(hash: number, reason: Reason, share: number): void {
    const ticks = (this.ticksOf(reason) + share * ticksPerNode) % (timeMask + 1)
    if (reason === evictedFromProbation) this.ticksOfProbation = ticks
    else this.ticksOfMain = ticks
    this.table[this.slotOf(hash)] = (hash & hashMask) | (ticks << reasonBits) | reason
  }

  /** Removes the ghost of a key and returns it; 0 if it has none. */
  take(hash: number): number {
    const slot = this.slotOf(hash)
    const ghost = this.table[slot] ?? 0
    if (((ghost ^ hash) & hashMask) !== 0) return 0
    this.table[slot] = 0
    return ghost
  }

  reasonOf(ghost: number): number {
    return ghost & reasonMask
  }

  depthOf(ghost: number): number {
    return ((Math.floor(this.ticksOf(this.reasonOf(ghost))) - (ghost >>> reasonBits)) & timeMask) / ticksPerNode
  }

  private ticksOf(reason: number): number {
    return reason === evictedFromProbation ? this.ticksOfProbation : this.ticksOfMain
  }

  private slotOf(hash: number): number {
    return (hash >>> 1) % this.table.length
  }
}
