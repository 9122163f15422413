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
  readonly clock: Clock.Clock
  /** Middleware also surrounds a streamed response and a WebSocket, whose reads answer later events. */
  readonly hasResponded: (() => boolean) | undefined

  constructor(
    fiber: AnyFiber,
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
 * The innermost group that each fiber has entered itself, which its reads use. It is not part of the fiber's context: a
 * fork may also work for later callers, as a resolver does, and a captured context could bring an older group back.
 */
const entered = /* @__PURE__ */ perProcess("ReadGroups/1/entered", () => new WeakMap<AnyFiber, Group | undefined>())

/** The innermost group that a fiber has entered or inherited, which its writes concern. */
const inherited = /* @__PURE__ */ Fibers.inherited<Group | undefined>("effect-ghostdb/ReadGroups/1", undefined)

const innermostOf = (fiber: AnyFiber) => entered.get(fiber) ?? inherited.of(fiber)

/** Runs an effect as a read group. */
export const run = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Fibers.withCaller((fiber) => {
    const [before, group] = [entered.get(fiber), new Group(fiber, innermostOf(fiber))]
    const grouped = Effect.suspend(() => {
      entered.set(fiber, group)
      return inherited.locallyWith(self, () => group)
    })
    return Effect.onExit(grouped, () => {
      entered.set(fiber, before)
      return Effect.void
    })
  })

/** The tick at which a fiber's reads count as begun, or undefined if it is in no group of its own. */
export const sinceOf = (fiber: AnyFiber): number | undefined => {
  const group = entered.get(fiber)
  if (group === undefined || group.hasResponded?.() === true) return undefined
  if (Fibers.now(group.clock) - group.beganAt > maxAge) group.restart()
  return Math.max(group.since, ticks.ofRestart)
}

/** Runs a fiber's write. Its groups then begin afresh, since the write may have gone around their near cache. */
export const writing = <A, E, R>(fiber: AnyFiber, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const innermost = innermostOf(fiber)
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
