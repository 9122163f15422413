/**
 * Keeps vitest's worker from one run to the next. A new one loads Effect and the package and runs them unoptimized,
 * which takes many times as long as the tests that kill most mutants. Vitest has no option for this, so its pool is changed.
 */
import { Tinypool } from "tinypool"

/** Returns what replaces the worker, which vitest would do after each run. */
export const keepWorker = (): (() => Promise<void>) => {
  const { recycleWorkers } = Tinypool.prototype
  let used: Tinypool | undefined
  Tinypool.prototype.recycleWorkers = async function (this: Tinypool) {
    used = this
  }
  return async () => {
    if (used !== undefined) await recycleWorkers.call(used)
    used = undefined
  }
}
