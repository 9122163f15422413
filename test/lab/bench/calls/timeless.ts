/**
 * A module for Node.js's `--import`, after which what the process allocates does not depend on how long it takes.
 *
 * The monotonic clock counts its readings, at a microsecond each, so that nothing expires or is late. Long timers, such
 * as those of polls and checks, wait while the heap is metered.
 */
import { isMetering } from "./heap.ts"

let nanos = process.hrtime.bigint()

process.hrtime.bigint = () => {
  nanos += 1000n
  return nanos
}

/** A call may be waiting for a timer of fewer milliseconds than this. */
const shortestHeld = 100

type Start = (callback: (...args: Array<unknown>) => void, millis?: number, ...args: Array<unknown>) => NodeJS.Timeout

const holding =
  (start: Start): Start =>
  (callback, millis = 0, ...args) => {
    if (millis < shortestHeld) return start(callback, millis, ...args)
    const timer = start(() => (isMetering() ? timer.refresh() : callback(...args)), millis)
    return timer
  }

Object.assign(globalThis, { setTimeout: holding(setTimeout), setInterval: holding(setInterval) })
