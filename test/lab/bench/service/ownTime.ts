/**
 * Lets a service's monotonic clock run only during its own turns. A near cache measures its `ttl` by that clock, and would
 * otherwise fetch more entries again for each further contender. Timers and the wall clock go on.
 */

/** A clock that shows only the time between each `start` and `stop`. It is running when it is made. */
export const stopwatch = (nanos: () => bigint) => {
  const origin = nanos()
  let skipped = 0n
  let stoppedAt: bigint | undefined
  const now = () => stoppedAt ?? nanos() - skipped
  return {
    now,
    seconds: () => Number(now() - origin) / 1e9,
    stop: () => {
      stoppedAt = now()
    },
    start: () => {
      if (stoppedAt !== undefined) skipped = nanos() - stoppedAt
      stoppedAt = undefined
    }
  }
}

/** Puts a stopwatch beneath Effect's clock. */
export const install = () => {
  const watch = stopwatch(process.hrtime.bigint)
  process.hrtime.bigint = watch.now
  return watch
}
