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
import * as HttpInternals from "../runtime/HttpInternals.js"

type AnyFiber = Fiber.RuntimeFiber<unknown, unknown>

/** A group begins afresh after this many milliseconds, so that a loop inside it does not keep its confirmation. */
const maxAge = 1000

/** The last tick, and the tick at which all groups last began afresh. All copies of the package share them. */
const ticks = /* @__PURE__ */ perProcess("ReadGroups/1/ticks", () => ({ last: 0, ofRestart: 0 }))

/** Gives a number that is greater than all earlier ones. */
export const tick = (): number => ++ticks.last

class Group {
  since = 0
  /** The time of the monotonic clock at which the group last began. */
  beganAt = 0
  /** On Effect 4, a context that was captured in the group can bring it back after its end. */
  hasEnded = false
  readonly clock: Clock.Clock
  /** Middleware also surrounds a streamed response and a WebSocket, whose reads answer later events. */
  readonly hasResponded: (() => boolean) | undefined

  constructor(
    readonly fiber: AnyFiber,
    readonly outer: Group | undefined
  ) {
    this.clock = Fibers.clockOf(fiber)
    this.hasResponded = HttpInternals.watchResponse(Fibers.contextOf(fiber))
    this.restart()
  }

  restart(): void {
    this.since = tick()
    this.beganAt = Fibers.now(this.clock)
  }
}

/**
 * The innermost group that a fiber is in. Forks inherit it only for their writes. For reads they must not, because a
 * fork may also work for later callers, as a resolver does.
 */
const local = /* @__PURE__ */ Fibers.inherited<Group | undefined>("effect-ghostdb/ReadGroups/1", undefined)

/** Runs an effect as a read group. */
export const run = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Fibers.withCaller((fiber) => {
    const group = new Group(fiber, local.of(fiber))
    return Effect.onExit(
      local.locallyWith(self, () => group),
      () => {
        group.hasEnded = true
        return Effect.void
      }
    )
  })

/** The tick at which a fiber's reads count as begun, or undefined if it is in no running group of its own. */
export const sinceOf = (fiber: AnyFiber): number | undefined => {
  const group = local.of(fiber)
  if (group?.fiber !== fiber || group.hasEnded || group.hasResponded?.() === true) return undefined
  if (Fibers.now(group.clock) - group.beganAt > maxAge) group.restart()
  return Math.max(group.since, ticks.ofRestart)
}

/** Runs a fiber's write. Its groups then begin afresh, since the write may have gone around their near cache. */
export const writing = <A, E, R>(fiber: AnyFiber, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const innermost = local.of(fiber)
  if (innermost === undefined) return write
  return Effect.onExit(write, () => {
    for (let group: Group | undefined = innermost; group !== undefined; group = group.outer) group.restart()
    return Effect.void
  })
}

/**
 * Lets all groups of the process begin afresh. That follows a wait for the outbox, because another process may have
 * applied the writer's notes, and a driver's promise does not show whose write it was.
 */
export const restartAll = (): void => {
  ticks.ofRestart = tick()
}
