/** The heap of a measured process: its fixed size, and a meter of what the process allocates. */
import { GCProfiler, getHeapStatistics } from "node:v8"

/**
 * The flags of Node.js that keep the young generation at one size. V8 otherwise shrinks that of a process which waits
 * for its turn, so that it collects several times as often as its rival.
 */
export const fixedHeap = ["--min-semi-space-size=16", "--max-semi-space-size=16", "--no-memory-reducer"]

let meters = 0

/** Whether a measurement has started and not ended. */
export const isMetering = (): boolean => meters > 0

/** Starts a measurement. Its result gives the bytes that were allocated since: the heap's growth, and what was freed. */
export const meterHeap = (): (() => number) => {
  meters++
  const profiler = new GCProfiler()
  profiler.start()
  const before = getHeapStatistics().used_heap_size
  return () => {
    const growth = getHeapStatistics().used_heap_size - before
    meters--
    const freed = profiler
      .stop()
      .statistics.map(
        ({ afterGC, beforeGC }) => beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
      )
    return freed.reduce((sum, bytes) => sum + bytes, growth)
  }
}
