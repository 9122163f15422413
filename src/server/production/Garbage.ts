/**
 * Long values leave garbage outside the JavaScript heap, of which V8 lets hundreds of megabytes lie: it knows of no
 * limit. A node's heap is small, so that a collection takes a few milliseconds.
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"

/** In bytes: after how much traffic it looks, and how much garbage is worth a collection. */
const step = 1024 * 1024
const worthwhile = 16 * 1024 * 1024

const used = (): number => {
  const { external_memory, used_heap_size } = getHeapStatistics()
  return external_memory + used_heap_size
}

const collector = (): (() => void) => {
  setFlagsFromString("--expose-gc")
  return runInNewContext("gc")
}

/** Returns what to tell of the bytes of long requests and replies. It collects while the process exceeds `limit`. */
export const keepWithin = (limit: number): ((bytes: number) => void) => {
  let traffic = 0
  let least = 0
  let collect: (() => void) | undefined
  return (bytes) => {
    traffic += bytes
    if (traffic < step) return
    traffic = 0
    const now = used()
    least = Math.min(least, now)
    if (now - least < worthwhile || process.memoryUsage.rss() < limit) return
    collect ??= collector()
    collect()
    least = used()
  }
}
