/** The misses that a node for production has on a trace, and those of LRU with the same room. */
import type { Limits } from "../../src/server/node/Keyspace.ts"
import { OffHeapKeyspace } from "../../src/server/production/OffHeapKeyspace.ts"
import type { Read } from "./workloads.ts"

export interface Misses {
  readonly node: number
  readonly lru: number
}

const values = Buffer.alloc(2 ** 16, "1")

/** A miss stores its key as a loaded value. `interval` is the time between two reads, in milliseconds. */
const missesOfNode = (trace: ReadonlyArray<Read>, limits: Limits, interval: number): number => {
  const entries = new OffHeapKeyspace(limits)
  let misses = 0
  for (const [at, [key, bytes]] of trace.entries()) {
    if (entries.use(key, at * interval) !== undefined) continue
    const entry = { value: values.subarray(0, bytes), expiresAt: Infinity }
    entries.apply({ _tag: "Put", key, entry, isLoaded: true }, at * interval)
    misses++
  }
  return misses
}

/** The misses of a cache that evicts the least recently used keys while their `weight` exceeds its capacity. */
const missesOfLru = (trace: ReadonlyArray<Read>, capacity: number, weight: (read: Read) => number): number => {
  const lastUses = new Map<string, number>()
  let oldest = 0
  let held = 0
  let misses = 0
  for (const [now, read] of trace.entries()) {
    if (!lastUses.has(read[0])) {
      misses++
      held += weight(read)
    }
    lastUses.set(read[0], now)
    for (; held > capacity; oldest++) {
      const candidate = trace[oldest]
      if (candidate === undefined || lastUses.get(candidate[0]) !== oldest) continue
      lastUses.delete(candidate[0])
      held -= weight(candidate)
    }
  }
  return misses
}

/** The number of entries is the limit. The memory is what such a node would have for values of about a kilobyte. */
export const inEntries = (trace: ReadonlyArray<Read>, entries: number, interval = 1): Misses => ({
  node: missesOfNode(trace, { keyspaceSize: entries, maxMemory: 1024 * entries + 2 ** 20 }, interval),
  lru: missesOfLru(trace, entries, () => 1)
})

/** The memory is the limit. LRU pays for the same index and headers as the node, but has no gaps between its entries. */
export const inMemory = (trace: ReadonlyArray<Read>, maxMemory: number, interval = 1): Misses => ({
  node: missesOfNode(trace, { keyspaceSize: Infinity, maxMemory }, interval),
  lru: missesOfLru(trace, 0.95 * maxMemory, ([key, bytes]) => 32 * Math.ceil((32 + key.length + bytes) / 32))
})
