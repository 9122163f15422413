/** The two timers that all connection pools of a transport share: one for requests, and one for idle connections. */
import type * as DeadlineTimers from "../../core/runtime/DeadlineTimers.ts"
import type { ConnectionPool } from "../http/ConnectionPool.ts"
import { blockedShare, type HttpEndpoint } from "../http/PipelinedConnection.ts"
import type { Tick } from "../http/RequestQueue.ts"

/**
 * Ends requests that have taken too long. Call `watchDeadline` for each request. The timer rests while nothing is in
 * flight, and otherwise runs at each deadline, and at intervals of a sixteenth of `attemptTimeout`.
 *
 * Its delays show for how long this process was `paused`, which does not count against a node. Half an interval of each
 * delay is no pause: with an interval of 60 ms, a timer that is 500 ms late counts as a pause of 470 ms. So a silent
 * node times out even if the event loop is always busy, though only after ten runs of the timer or more.
 */
export const makeTimeouts = (
  pools: ReadonlyMap<string, ConnectionPool>,
  attemptTimeout: number,
  now: () => number,
  deadlines: DeadlineTimers.Deadlines
): Pick<HttpEndpoint, "paused"> & { readonly watchDeadline: (deadline: number) => void } => {
  const interval = Math.max(attemptTimeout / 16, 1)
  let wakesAt = Infinity
  let cancel = () => {}
  /** The total of the pauses before the timer was last set. */
  let pausedBefore = 0

  // A timer that is overdue counts at once, because replies may be read before it runs.
  const paused = (time: number) => pausedBefore + Math.max(time - wakesAt - interval / 2, 0)

  const sleep = () => {
    const start = now()
    pausedBefore = paused(start)
    let nextDeadline = Infinity
    for (const pool of pools.values()) nextDeadline = Math.min(nextDeadline, pool.nextDeadline)
    wakesAt = start + Math.min(Math.max(nextDeadline - start, 1), interval)
    cancel()
    cancel = deadlines.add(wakesAt, wake)
  }

  // `expireAll` is deferred, so that replies which arrived while the process was busy are read first. The timer is set
  // again at once, since otherwise a test clock could jump past it, which would look like a blocked process.
  const wake = () => {
    const time = now()
    // A very late timer shows that this process was blocked. Deadlines that passed meanwhile are not blamed on a node.
    const blockedSince = time - wakesAt > attemptTimeout * blockedShare ? wakesAt : Infinity
    setImmediate(expireAll, { now: time, paused: paused(time), blockedSince })
    sleep()
  }

  const expireAll = (tick: Tick) => {
    for (const pool of pools.values()) pool.expire(tick)
    if ([...pools.values()].some((pool) => pool.busy)) return
    cancel()
    pausedBefore = paused(now())
    wakesAt = Infinity
  }

  return {
    paused,
    watchDeadline: (deadline) => {
      if (deadline < wakesAt || wakesAt === Infinity) sleep()
    }
  }
}

/**
 * Closes connections that no request has used for `idleTimeout` milliseconds, with one timer for all of them. The
 * function that it returns must be called when a connection is made.
 */
export const makeIdleCloser = (
  pools: ReadonlyMap<string, ConnectionPool>,
  idleTimeout: number,
  now: () => number,
  deadlines: DeadlineTimers.Deadlines
): (() => void) => {
  let isWatching = !Number.isFinite(idleTimeout)
  const check = () => {
    const time = now()
    let next = Infinity
    for (const pool of pools.values()) next = Math.min(next, pool.closeIdle(time, idleTimeout))
    isWatching = next < Infinity
    if (isWatching) deadlines.add(Math.max(next, time + idleTimeout / 16), check)
  }
  return () => {
    if (isWatching) return
    isWatching = true
    deadlines.add(now() + idleTimeout, check)
  }
}
