/**
 * A consistent near cache answers from memory only after a **confirmation**: a round trip, begun after the read, that
 * reports all earlier writes. A **read group**, the effect inside `NearCache.together`, saves round trips. Its reads
 * count as begun when the group began, so one confirmation serves them all. A group usually wraps an HTTP request.
 *
 * The group begins afresh after each of its own writes, and whenever its fiber has waited for anything but the near
 * cache, since that may have included a write. A read notices such a wait in two ways: it runs in another **turn** than
 * the last read, which means that a microtask lay between them, or one of the fiber's forks has ended.
 *
 * Beginnings are **ticks** of a counter, since only their order matters, and a clock may stand still. The clock only
 * limits a group's age.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { perProcess } from "../model/perProcess.ts"
import * as EffectInternals from "../runtime/EffectInternals.ts"
import * as Fibers from "../runtime/Fibers.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/** A group begins afresh after this many milliseconds, so that a loop inside it does not keep its confirmation. */
const maxAge = 1000

/** The last tick, and the tick at which all groups last began afresh. All copies of the package share them. */
const ticks = perProcess("ReadGroups/ticks", () => ({ last: 0, ofRestart: 0 }))

export const tick = (): number => ++ticks.last

let turn: object | undefined

/**
 * A token for the present turn, which lasts until the next microtask. A fiber that waits goes on in a later turn,
 * unless something that has already arrived in this process ends its wait at once.
 */
const thisTurn = (): object => {
  if (turn === undefined) {
    turn = {}
    void Promise.resolve().then(endTurn)
  }
  return turn
}

/**
 * Ends the turn. Code that resumes several fibers in one loop calls it after each, in the place of a microtask.
 * Otherwise a fiber that began to wait, and was woken again within that loop, would seem not to have waited.
 */
export const endTurn = (): void => {
  turn = undefined
}

export class Group {
  readonly outer: Group | undefined
  /** The tick at which the group last began. */
  since = 0
  /** The turn in which the group began or last read, or in which its near cache has last answered it. */
  turn = thisTurn()
  /**
   * The fiber's running forks at its last read. If one has ended, the fiber may have joined it without a wait, and so
   * learned of a write.
   */
  forks: ReadonlyArray<object> | undefined
  /** The time of the monotonic clock at which the group last began. */
  beganAt = 0
  /** Whether the group has written since the last {@link takeUrgency}. Its next confirmation is then sent at once. */
  isUrgent = false
  readonly clock: Clock.Clock
  /** Whether the HTTP response has begun. The group then ends, since the reads of a stream answer later events. */
  readonly hasResponded: (() => boolean) | undefined

  constructor(fiber: AnyFiber, outer?: Group, hasResponded?: () => boolean) {
    this.outer = outer
    this.clock = fiber.getRef(Clock.Clock)
    this.hasResponded = hasResponded
    this.restart()
  }

  restart(): void {
    this.since = tick()
    this.beganAt = Fibers.now(this.clock)
  }

  /** Keeps the group going after a wait for a confirmation or a cache's server, from which it learns of no write. */
  excuseWait(): void {
    this.turn = thisTurn()
  }
}

/**
 * The group for each fiber's **reads**: the innermost one that it has entered itself. It is not in the fiber's context:
 * a fork may also work for later callers, as a resolver does, and a captured context could bring an older group back.
 */
const entered = perProcess("ReadGroups/entered", () => new WeakMap<AnyFiber, Group | undefined>())

/** The group for a fiber's **writes**, which forks inherit, so that their writes restart it too. */
const inherited = Fibers.inherited<Group | undefined>("effect-ghostdb/ReadGroups/1", undefined)

export const run = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    // Looking up the HTTP request must not count as a service that a cached query has read.
    const hasResponded = EffectInternals.watchResponse(Fibers.withoutRecording(fiber.context))
    const before = entered.get(fiber)
    const group = new Group(fiber, before ?? inherited.of(fiber), hasResponded)
    const grouped = inherited.locallyWith(self, () => {
      entered.set(fiber, group)
      return group
    })
    return Effect.onExit(grouped, () => {
      entered.set(fiber, before)
      // The outer group adopts this group's later start, since it has not seen the waits in between.
      const { beganAt, forks, since, turn } = group
      if (before !== undefined && before.since < since) Object.assign(before, { beganAt, forks, since, turn })
      return Effect.void
    })
  })

/** The group that a fiber has entered itself, unless its response has begun. */
export const groupOf = (fiber: AnyFiber): Group | undefined => {
  const group = entered.get(fiber)
  return group?.hasResponded?.() === true ? undefined : group
}

export const has = (fiber: AnyFiber): boolean => groupOf(fiber) !== undefined

/** The tick at which the running fiber's reads count as begun, or undefined if it is in no group of its own. */
export const sinceOf = (fiber: AnyFiber): number | undefined => {
  const group = groupOf(fiber)
  return group && sinceIn(group, fiber)
}

/** Like {@link sinceOf}, for a group that the caller keeps by itself, and that no other reads of the fiber use. */
export const sinceIn = (group: Group, fiber: AnyFiber): number => {
  const forks = EffectInternals.childrenOf(fiber)
  const mayHaveJoined =
    !EffectInternals.showsChildren() || group.forks?.some((fork) => forks?.has(fork) !== true) === true
  const hasWaited = group.turn !== thisTurn() || mayHaveJoined
  if (hasWaited || Fibers.now(group.clock) - group.beganAt > maxAge) group.restart()
  group.turn = thisTurn()
  group.forks = forks && [...forks]
  return Math.max(group.since, ticks.ofRestart)
}

/** Runs the read that follows a call of {@link sinceOf}. Its waits do not make the fiber's group begin afresh. */
export const reading = <A, E>(fiber: AnyFiber, read: Effect.Effect<A, E>): Effect.Effect<A, E> => {
  const group = entered.get(fiber)
  return Effect.map(read, (value) => {
    group?.excuseWait()
    return value
  })
}

/** Runs a read that is spread over forks. Each fork gets its own confirmation, and the caller's group goes on. */
export const readingInForks = <A, E>(read: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.withFiber((fiber) => (sinceOf(fiber) === undefined ? read : reading(fiber, read)))

/** Runs a fiber's write. Its groups then begin afresh, since the write may have gone around their near cache. */
export const writing = <A, E, R>(fiber: AnyFiber, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const innermost = entered.get(fiber) ?? inherited.of(fiber)
  if (innermost === undefined) return write
  return Effect.onExit(write, () => {
    for (let group: Group | undefined = innermost; group !== undefined; group = group.outer) {
      group.restart()
      group.isUrgent = true
    }
    return Effect.void
  })
}

/** Whether a fiber's group has written since the last call, so that each write hurries one confirmation at most. */
export const takeUrgency = (fiber: AnyFiber): boolean => {
  const group = groupOf(fiber)
  if (group?.isUrgent !== true) return false
  group.isUrgent = false
  return true
}

/**
 * Lets all groups of the process begin afresh. That follows a wait for the outbox, which removes entries after
 * PostgreSQL's commits. Another process may have made those removals, and a driver's promise does not show whose write
 * it was.
 */
export const restartAll = (): void => {
  ticks.ofRestart = tick()
}
