/**
 * Forces garbage collections after large values have passed through the node. Their buffers lie outside the JavaScript
 * heap, where V8 lets hundreds of megabytes of garbage pile up, because it knows of no limit. A node's heap is small,
 * so a full collection takes only a few milliseconds.
 */
import { getHeapStatistics, setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"

/** In bytes: the traffic between two checks of the memory, and the garbage that justifies a full collection. */
const checkInterval = 1024 * 1024
const minGarbage = 16 * 1024 * 1024

/**
 * A minor (young-generation) collection is forced after this many bytes of requests. Each read of a socket leaves a
 * buffer, which takes too little of the heap to trigger a minor collection by itself. After a few megabytes of such
 * buffers V8 marks the whole heap instead, which costs more than the requests themselves. On Node.js 26, a step of 2
 * MiB is already too long to prevent that.
 */
const youngStep = 1024 * 1024

const used = (): number => {
  const { external_memory, used_heap_size } = getHeapStatistics()
  return external_memory + used_heap_size
}

type Collect = (options?: { readonly type: "minor" }) => void

const exposeGc = (): Collect => {
  setFlagsFromString("--expose-gc")
  return runInNewContext("gc")
}

let gc: Collect | undefined

/**
 * Runs V8's garbage collector. It passes on no more arguments than it gets, because `gc(undefined)` collects only
 * young objects.
 */
const collect: Collect = (...options) => {
  gc ??= exposeGc()
  gc(...options)
}

/**
 * Returns a function to call with the sizes of each long request and its reply, which collects garbage when that is
 * due. It collects the whole heap only while the process takes more than `limit` bytes.
 */
export const keepWithin = (limit: number): ((received: number, sent: number) => void) => {
  let young = 0
  let traffic = 0
  let baseline = 0
  return (received, sent) => {
    young += received
    if (young >= youngStep) {
      young = 0
      collect({ type: "minor" })
    }
    traffic += received + sent
    if (traffic < checkInterval) return
    traffic = 0
    const now = used()
    baseline = Math.min(baseline, now)
    if (now - baseline < minGarbage || process.memoryUsage.rss() < limit) return
    collect()
    baseline = used()
  }
}
