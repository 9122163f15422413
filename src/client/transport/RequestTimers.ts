/** Ends requests that take too long, with one timer for all of them. */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"
import { lateForDeadline, queueTimeout } from "./TransportFaults.ts"

/** The timeout state of one request. Times are milliseconds of the monotonic clock. */
export interface RequestTimer {
  readonly deadline: number
  readonly expire: (fault: Fault) => void
  /** How many slices of the attempt's timeout are left; 0 while the request waits to be sent. */
  slicesLeft: number
  sliceEndsAt: number
  /** The number of slices that the attempt has used. It exceeds `slicesOfAttempt` only while a reply arrives slowly. */
  slicesUsed: number
}

export interface Timers {
  /** Adds a request, which `expire` ends: at most once, and not before `waiting` or `sent` is called. */
  readonly add: (deadline: number, expire: (fault: Fault) => void) => RequestTimer
  /** The request waits to be sent, until its deadline. */
  readonly waiting: (timer: RequestTimer) => void
  /** The request has been sent, and its attempt begins. */
  readonly sent: (timer: RequestTimer) => void
  /** A part of the reply has arrived: the attempt gets its whole time again, but not beyond the deadline. */
  readonly progressed: (timer: RequestTimer) => void
  readonly remove: (timer: RequestTimer) => void
  /** Ends no more requests. */
  readonly stop: () => void
}

/**
 * An attempt's timeout is counted in this many slices. A blocked event loop costs one slice however long the block
 * lasts, so one long pause cannot time an attempt out.
 */
const slicesOfAttempt = 16

/** Timers of requests that may take `attemptTimeout` milliseconds once they are sent. */
export const makeTimers = (deadlines: DeadlineTimers.Deadlines, now: () => number, attemptTimeout: number): Timers => {
  const slice = attemptTimeout / slicesOfAttempt
  const running = new Set<RequestTimer>()
  let wakesAt = Infinity
  let cancel = () => {}

  const wakeAt = (time: number) => {
    if (time >= wakesAt) return
    cancel()
    wakesAt = time
    cancel = deadlines.add(time, wake)
  }
  const timeout: Fault = { reason: "AttemptTimeout", detail: `no reply in ${attemptTimeout} ms` }
  const begin = (timer: RequestTimer) => {
    timer.slicesLeft = slicesOfAttempt
    timer.sliceEndsAt = now() + slice
  }
  const expire = (timer: RequestTimer, fault: Fault) => {
    running.delete(timer)
    // Replies that have arrived while the process was busy are read first.
    setTimeout(timer.expire, 0, fault)
  }
  const wake = () => {
    wakesAt = Infinity
    const time = now()
    for (const timer of running) {
      if (timer.deadline <= time) {
        const faultIfSent = timer.slicesUsed < slicesOfAttempt ? lateForDeadline : timeout
        expire(timer, timer.slicesLeft === 0 ? queueTimeout : faultIfSent)
      } else if (timer.sliceEndsAt <= time) {
        timer.slicesLeft--
        timer.slicesUsed++
        timer.sliceEndsAt = time + slice
        if (timer.slicesLeft === 0) expire(timer, timeout)
      }
    }
    let next = Infinity
    for (const { deadline, sliceEndsAt } of running) next = Math.min(next, deadline, sliceEndsAt)
    wakeAt(next)
  }

  return {
    add: (deadline, expire) => {
      const timer: RequestTimer = { deadline, expire, slicesLeft: 0, sliceEndsAt: Infinity, slicesUsed: 0 }
      running.add(timer)
      return timer
    },
    waiting: ({ deadline }) => wakeAt(deadline),
    sent: (timer) => {
      begin(timer)
      wakeAt(Math.min(timer.deadline, timer.sliceEndsAt))
    },
    progressed: begin,
    remove: (timer) => {
      running.delete(timer)
    },
    stop: () => cancel()
  }
}
