/**
 * The budget from which `EvictionOrder` grants second chances: an entry that was used often is spared from eviction
 * once more. Hits on spared entries refill the budget.
 *
 * Second chances help where popular keys stay popular. Where a key is read a few times and then never again, they would
 * keep dead entries in the place of live ones, and there the budget runs out. All amounts are shares of the node.
 */

/** How many chances a hit on a spared entry earns. So second chances continue while one in this many leads to a hit. */
const earnedByHit = 8

/**
 * How many second chances each eviction earns. This trickle lets a node with an empty budget find out when second
 * chances help again. Where they do not help, entries that are never read again take this share of the main list.
 */
const earnedByEviction = 1 / 64

/** The largest budget. It bounds the harm when the traffic changes. */
const maxBudget = 0.25

/** One write spares no more entries than this, so that it never walks a long list. */
const maxPerWrite = 256

export class SecondChances {
  private budget = 0
  private leftForWrite = 0

  /** Records that another write is about to make room. */
  beginWrite(): void {
    this.leftForWrite = maxPerWrite
  }

  /** Whether an entry may be spared. If so, its `share` is deducted from the budget. */
  grant(share: number): boolean {
    if (this.leftForWrite === 0 || this.budget < share) return false
    this.leftForWrite--
    this.budget -= share
    return true
  }

  /** Records the first hit on an entry since it was spared. */
  paidOff(share: number): void {
    this.earn(earnedByHit * share)
  }

  /** Records an eviction from the main list, the only LRU list whose entries get second chances. */
  evicted(share: number): void {
    this.earn(earnedByEviction * share)
  }

  private earn(amount: number): void {
    this.budget = Math.min(maxBudget, this.budget + amount)
  }
}
