/**
 * Keeps vitest's worker from one run to the next. A new one loads Effect and the package and runs them unoptimized,
 * which takes many times as long as the tests that kill most mutants. Vitest has no option for this, so its pool is changed.
 */
import process from "node:process"
import { Tinypool } from "tinypool"

export interface Worker {
  /** Replaces the worker between two runs, as vitest would after each. */
  replace(): Promise<void>
  /** Ends the worker, after which vitest is of no use. None of its time limits can end an endless loop. */
  kill(): void
}

export const keep = (): Worker => {
  const { recycleWorkers, run } = Tinypool.prototype
  let used: Tinypool | undefined
  Tinypool.prototype.recycleWorkers = async () => {}
  Tinypool.prototype.run = function (this: Tinypool, ...args) {
    used = this
    return run.apply(this, args)
  }
  return {
    async replace() {
      if (used !== undefined) await recycleWorkers.call(used)
      used = undefined
    },
    kill() {
      // The workers are processes, and this is their id.
      for (const { threadId } of used?.threads ?? []) process.kill(threadId, "SIGKILL")
    }
  }
}
