/**
 * Finds the loads and tenants that a fiber may work for besides those of its context, because it runs the batch of a
 * resolver without `Resolver.forCallers`. Nothing shows which batch a request is in, so each batch counts as serving
 * all watched fibers that have joined any.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as CurrentNamespace from "./CurrentNamespace.ts"
import * as Frames from "./Frames.ts"
import * as Owners from "./Owners.ts"
import type { AnyFiber } from "./Watched.ts"
import * as Watched from "./Watched.ts"

/**
 * Whether a fiber may run a batch that has begun outside the load or the namespace that it has `entered`, if any. A
 * batch has no marks if its first caller is not watched, and only its scheduler is a sign of it then.
 */
const mayBeBatch = (fiber: AnyFiber, mark: Watched.Mark, entered: object | undefined) =>
  fiber.getRef(mark) || (Watched.hasScheduler(fiber.context) && (entered === undefined || !Watched.isWatched(fiber)))

const mayServeLoads = (fiber: AnyFiber) => mayBeBatch(fiber, Watched.ForOtherLoads, Frames.innermost.of(fiber))

const mayServeTenants = (fiber: AnyFiber) =>
  mayBeBatch(fiber, Watched.ForOtherTenants, CurrentNamespace.local.of(fiber))

const hasNamespace = (fiber: AnyFiber) => (CurrentNamespace.local.of(fiber)?.owner ?? Owners.nobody) !== Owners.nobody

interface Callers {
  readonly frame: Frames.Frame | undefined
  readonly hasTenant: boolean
}

const summaries = new WeakMap<ReadonlyArray<AnyFiber>, Callers>()

const callersOf = (requesters: ReadonlyArray<AnyFiber>): Callers =>
  summaries.getOrInsertComputed(requesters, () => {
    const frames = [...new Set(requesters.flatMap((fiber) => Frames.innermost.of(fiber) ?? []))]
    return { frame: frames.length === 0 ? undefined : Frames.join(frames), hasTenant: requesters.some(hasNamespace) }
  })

/** Whether the fiber may run a batch with requests from other namespaces than that of its context. */
export const mayServeOthers = (fiber: AnyFiber, { owner }: CurrentNamespace.Namespace): boolean => {
  const isOutside = owner === Owners.nobody
  // A tenant's batch may have callers without a namespace, whom nobody watches.
  if (!isOutside && fiber.getRef(Watched.ForOtherTenants)) return true
  return Watched.hasScheduler(fiber.context) && callersOf(Watched.requesters()).hasTenant && mayServeTenants(fiber)
}

/** The frame of all loads that the fiber may work for. */
export const frameOf = (fiber: AnyFiber): Frames.Frame | undefined => {
  const own = Frames.innermost.of(fiber)
  if (!Watched.hasScheduler(fiber.context)) return own
  const { frame } = callersOf(Watched.requesters())
  if (frame === undefined || !mayServeLoads(fiber)) return own
  return own === undefined || frame.joins?.includes(own) === true ? frame : Frames.join([own, frame])
}

/**
 * Whether a fiber must yield before it asks whom it works for. A batch that is full, or has no delay, starts inside the
 * step of its last caller, who does not count as waiting until that step has ended.
 */
const mustYield = (fiber: AnyFiber): boolean => {
  if (!Watched.isAnyAwake() || !Watched.hasScheduler(fiber.context)) return false
  const own = Frames.innermost.of(fiber)
  const [forLoads, forTenants] = [mayServeLoads(fiber), !hasNamespace(fiber) && mayServeTenants(fiber)]
  const isUnknown = (other: AnyFiber) =>
    (forLoads && (Frames.innermost.of(other) ?? own) !== own) || (forTenants && hasNamespace(other))
  return (forLoads || forTenants) && Watched.runsInside(isUnknown)
}

/** Like `Effect.withFiber`, for a function that asks whom its fiber works for. */
export const withFiber = <A, E, R>(f: (fiber: AnyFiber) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => (mustYield(fiber) ? Effect.flatMap(Effect.yieldNow, () => f(fiber)) : f(fiber)))

/**
 * How long a resolver waits for a running load before it gives up, in milliseconds of real time. A load of the same
 * store as the resolver's caller is probably itself waiting for this resolver, which is a deadlock. A load of another
 * store is probably just slow.
 */
const patience = { sameStore: 100, otherStore: 2000 }

/**
 * Runs `wait`, which waits for running loads, and returns true. A resolver that was called from a load gives up after a
 * while and returns false, since those loads may be waiting for its own batch. `isRecursive` says that one of them is
 * of the same store as the resolver's caller, which shortens the wait.
 */
export const waitUnlessAsked = (wait: Effect.Effect<void>, isRecursive: boolean): Effect.Effect<boolean> =>
  Effect.withFiber((fiber) => {
    const waited = Effect.as(wait, true)
    const frame = frameOf(fiber)
    if (frame === undefined || (frame === Frames.innermost.of(fiber) && !fiber.getRef(Watched.InBatch))) return waited
    const realClock = Clocks.real()
    return Effect.raceFirst(
      waited,
      Effect.as(
        Effect.provideService(
          Effect.sleep(isRecursive ? patience.sameStore : patience.otherStore),
          Clock.Clock,
          realClock
        ),
        false
      )
    )
  })
