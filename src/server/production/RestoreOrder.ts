/**
 * Chooses what to evict while a snapshot is restored that does not fit. A snapshot is in the order of its hash buckets,
 * so the order of arrival says nothing about use. An arriving entry therefore displaces only entries that were used
 * before it, the oldest first.
 *
 * Sorting for each arrival would take too long, so arrivals wait unsorted behind the others, until they are an eighth
 * of the node. At worst, that share is kept in place of entries that were used later.
 */
import type { BlockMemory } from "./BlockMemory.ts"
import { usedAtOf } from "./EntryHeader.ts"
import type { EvictionOrder } from "./EvictionOrder.ts"

const maxUnsorted = 1 / 8

export class RestoreOrder {
  private readonly order: EvictionOrder
  private readonly memory: BlockMemory
  /** The entries that have arrived since the last sorting, and their blocks. */
  private entries = 0
  private blocks = 0

  constructor(order: EvictionOrder, memory: BlockMemory) {
    this.order = order
    this.memory = memory
  }

  added(bytes: number): void {
    this.entries += 1
    this.blocks += this.memory.blocksFor(bytes)
  }

  /** The entry to evict for an arriving one, whose last use was at the time `use`, in seconds; 0 if none is older. */
  victimFor(use: number): number {
    const { memory, order } = this
    if (this.entries > maxUnsorted * order.length || this.blocks > maxUnsorted * memory.used) {
      order.sortByUse()
      this.entries = 0
      this.blocks = 0
    }
    const victim = order.victim()
    return usedAtOf(memory, victim) < use ? victim : 0
  }
}
