/**
 * A read group is the effect inside `NearCache.together`. Its reads count as begun when the group began, so that one
 * confirmation of a consistent near cache serves them all. The group begins afresh after each of its own writes.
 *
 * Times here are ticks of a counter, since only their order matters, and a clock may stand still.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { perProcess } from "../model/perProcess.js"
import * as Fibers from "../runtime/Fibers.js"

type AnyFiber = Fiber.RuntimeFiber<unknown, unknown>

/**
 * A group begins afresh after this many milliseconds, so that a fiber which stays in one, as for a WebSocket, does not
 * keep its confirmation for ever.
 */
const maxAge = 1000

/** The last tick, and the tick at which all groups last began afresh. All copies of the package share them. */
const ticks = /* @__PURE__ */ perProcess("ReadGroups/1/ticks", () => ({ last: 0, ofRestart: 0 }))

/** Gives a number that is greater than all earlier ones. */
export const tick = (): number => ++ticks.last

class Group {
  since = 0
  /** The time of the monotonic clock at which the group last began. */
  beganAt = 0

  constructor(
    readonly fiber: AnyFiber,
    readonly clock: Clock.Clock
  ) {}

  restart(): this {
    this.since = tick()
    this.beganAt = Fibers.now(this.clock)
    return this
  }
}

/**
 * The groups that a fiber is in, the innermost first. Forks inherit them only for their writes. For reads they must
 * not, because a fork may also work for later callers, as a resolver does.
 */
const local = /* @__PURE__ */ Fibers.inherited<ReadonlyArray<Group>>("effect-ghostdb/ReadGroups/1", [])

const groupOf = (fiber: AnyFiber): Group | undefined => {
  const group = local.of(fiber)[0]
  return group?.fiber === fiber ? group : undefined
}

/** Runs an effect as a read group. In a fiber that has a group already, that group begins afresh. */
export const run = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Fibers.withCaller((fiber) => {
    const own = groupOf(fiber)?.restart()
    return own
      ? self
      : local.locallyWith(self, (outer) => [new Group(fiber, Fibers.clockOf(fiber)).restart(), ...outer])
  })

/** The tick at which a fiber's reads count as begun, or undefined if it is in no group of its own. */
export const sinceOf = (fiber: AnyFiber): number | undefined => {
  const group = groupOf(fiber)
  if (group === undefined) return undefined
  if (Fibers.now(group.clock) - group.beganAt > maxAge) group.restart()
  return Math.max(group.since, ticks.ofRestart)
}

/** Runs a fiber's write. Its groups then begin afresh, since the write may have gone around their near cache. */
export const writing = <A, E, R>(fiber: AnyFiber, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const groups = local.of(fiber)
  if (groups.length === 0) return write
  return Effect.onExit(write, () => Effect.sync(() => groups.forEach((group) => group.restart())))
}

/**
 * Lets all groups of the process begin afresh. That follows a wait for the outbox, because another process may have
 * applied the writer's notes, and a driver's promise does not show whose write it was.
 */
export const restartAll = (): void => {
  ticks.ofRestart = tick()
}
