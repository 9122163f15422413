/**
 * Lets long requests give way to short ones. One long request is answered in each turn of the event loop, and between
 * two turns the node answers whatever short requests have arrived on other connections.
 */

import type { PartialRequests } from "./PartialRequests.ts"

/** A request is long from this many bytes on. Checking a shorter one takes less than half a millisecond. */
const longRequest = 128 * 1024

export class FairScheduler {
  private readonly unfinished: PartialRequests
  /** The callbacks that resume the waiting connections, in the order of their arrival. */
  private readonly waiting: Array<() => void> = []

  constructor(unfinished: PartialRequests) {
    this.unfinished = unfinished
  }

  /**
   * Whether a request of that many bytes should wait for a turn of the event loop of its own. A waiting request stays
   * in memory, so none waits while unfinished requests take more than half of their limit: the node might have to
   * refuse others.
   */
  shouldWait(bytes: number): boolean {
    return bytes >= longRequest && this.unfinished.bytes <= this.unfinished.limit / 2
  }

  /** Calls `resume` in a turn of its own. */
  wait(resume: () => void): void {
    if (this.waiting.push(resume) === 1) setImmediate(this.next)
  }

  private readonly next = (): void => {
    const resume = this.waiting.shift()
    if (this.waiting.length > 0) setImmediate(this.next)
    resume?.()
  }
}
