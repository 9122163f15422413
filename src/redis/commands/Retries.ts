/** When a command that has failed is sent again, and when it gives up. */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"
import { isTransient, writesPaused } from "../connection/Faults.ts"
import { blockedFor } from "../connection/Timers.ts"
import type { Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"

/** The shortest and the longest time between two attempts, in milliseconds. */
const [minPause, maxPause] = [10, 100]

export interface RetryEnvironment {
  readonly servers: Servers
  readonly deadlines: DeadlineTimers.Deadlines
  readonly settings: { readonly attemptTimeout: number }
}

/** The retries of one command. They last for `attemptTimeout`, without the time in which this process is blocked. */
export class Retries {
  private readonly env: RetryEnvironment
  private readonly now: () => number
  /** `spent` is counted up to this moment: the start of the command, and later its last failure. */
  private countedUntil: number
  private pause = 0
  private spent = 0

  constructor(env: RetryEnvironment, now: () => number, countedUntil: number) {
    this.env = env
    this.now = now
    this.countedUntil = countedUntil
  }

  /**
   * Calls `resend` when the command may be sent again: after a pause, or as soon as a server has changed. Calls `fail`
   * if its server will not serve it, or has been unreachable for too long.
   */
  after(fault: Fault, server: Server, resend: () => void, fail: (fault: Fault) => void): void {
    const { deadlines, servers, settings } = this.env
    const time = this.now()
    const took = time - this.countedUntil
    // Time in which this process was blocked is not counted. Except for a timeout, a failure comes right after the
    // pause, so any further delay is taken for such time.
    const counted = fault.reason.endsWith("Timeout")
      ? took
      : took - blockedFor(took - this.pause, settings.attemptTimeout)
    // Time in which the server pauses writes is not counted, because each planned failover has such a pause. A write
    // then waits as long as it would for a reply.
    if (fault !== writesPaused) this.spent += counted
    this.countedUntil = time
    const left = settings.attemptTimeout - this.spent
    if (left <= 0) server.refusals.onRetriesExhausted(fault)
    if (!isTransient(fault) || server.failsFast(fault) || left <= 0) {
      fail(fault)
      return
    }
    this.pause = Math.min(Math.max(2 * this.pause, minPause), maxPause, left)
    const resume = () => {
      cancel()
      servers.waiters.delete(resume)
      resend()
    }
    const cancel = deadlines.add(time + this.pause, resume)
    servers.waiters.add(resume)
  }
}
