/**
 * Decides which servers the log and the topology show as dead. Servers close idle connections, so a closed connection
 * is an outage only if no other one follows in time.
 */
import type { Fault } from "../../model/GhostDBError.js"
import type * as Deadlines from "../../runtime/Deadlines.js"

/** The part of a timeout by which a timer may be late in a process that is not blocked. */
const sliceOf = (timeout: number): number => Math.max(timeout / 16, 1)

/**
 * How much of a timer's delay does not count towards a timeout. A part of each delay does, so that the time also runs
 * out in a process that is always busy.
 */
export const blockedFor = (delay: number, timeout: number): number => Math.max(delay - sliceOf(timeout), 0)

/**
 * Calls `onTimeout` after `millis`, not counting the time in which this process is blocked: it cannot connect then.
 * Returns a function that cancels it.
 */
export const afterRunningFor = (
  deadlines: Deadlines.Deadlines,
  now: () => number,
  millis: number,
  onTimeout: () => void
): (() => void) => {
  let end = now() + millis
  let cancel = () => {}
  const wait = () => {
    const due = Math.min(now() + sliceOf(millis), end)
    cancel = deadlines.add(due, () => {
      end += blockedFor(now() - due, millis)
      if (now() < end) wait()
      else onTimeout()
    })
  }
  wait()
  return () => cancel()
}

export class Outages {
  private readonly faults = new Map<string, Fault>()
  /** For each server whose connection has just ended, this cancels the timer that would declare an outage. */
  private readonly ended = new Map<string, () => void>()

  constructor(
    /** Calls a function when a connection has been away for too long, and returns what cancels that. */
    private readonly whenTooLong: (onTimeout: () => void) => () => void,
    private readonly changed: () => void
  ) {}

  get(server: string): Fault | undefined {
    return this.faults.get(server)
  }

  /** Reports a failed connection. A reset is an outage only if it lasts; any other failure is one at once. */
  begin(server: string, fault: Fault): void {
    const start = () => {
      this.settle(server)
      this.faults.set(server, fault)
      this.changed()
    }
    if (fault.reason !== "Reset" || this.faults.has(server)) start()
    else if (!this.ended.has(server)) this.ended.set(server, this.whenTooLong(start))
  }

  /** The server answers. */
  end(server: string): void {
    this.settle(server)
    this.faults.delete(server)
  }

  private settle(server: string): void {
    this.ended.get(server)?.()
    this.ended.delete(server)
  }
}
