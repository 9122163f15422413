/**
 * Finds the loads and tenants that a fiber may work for besides those of its context. Effect runs a `RequestResolver`'s
 * batch with the context of its first caller alone, yet the tags that the batch reads belong to all callers' loads.
 *
 * Without `Resolver.forCallers`, nothing shows which batch a request is in. So each batch counts as serving every fiber
 * of a load or a tenant that waits for any request. Those fibers are **watched**, by `Watched.ts`. A fiber's **frame**
 * lists the cache loads that it runs inside.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as CurrentNamespace from "./CurrentNamespace.ts"
import * as Frames from "./Frames.ts"
import type { AnyFiber } from "./Watched.ts"
import * as Watched from "./Watched.ts"

/**
 * Whether a fiber may run a batch that has begun outside the load or the namespace that it has `entered`, if any.
 * `Watched.ts` cannot flag a batch whose first caller it does not watch. The only sign then is the scheduler that
 * Effect puts into a batch's context.
 */
export const looksLikeBatch = (fiber: AnyFiber, entered: object | undefined): boolean =>
  Watched.hasScheduler(fiber.context) && (entered === undefined || !Watched.isWatched(fiber))

const mayServeLoads = (fiber: AnyFiber) =>
  fiber.getRef(Watched.ForOtherLoads) || looksLikeBatch(fiber, Frames.innermost.of(fiber))

interface Callers {
  readonly frame: Frames.Frame | undefined
  readonly hasTenant: boolean
}

const summaries = new WeakMap<ReadonlyArray<AnyFiber>, Callers>()

const callersOf = (requesters: ReadonlyArray<AnyFiber>): Callers =>
  summaries.getOrInsertComputed(requesters, () => {
    const frames = [...new Set(requesters.flatMap((fiber) => Frames.innermost.of(fiber) ?? []))]
    return {
      frame: frames.length === 0 ? undefined : Frames.join(frames),
      hasTenant: requesters.some(CurrentNamespace.hasTenant)
    }
  })

/** Whether a tenant's fiber waits for some batch, or is running now and so may be adding the last request to one. */
export const isTenantAsking = (): boolean =>
  callersOf(Watched.requesters()).hasTenant || Watched.runsInside(CurrentNamespace.hasTenant)

/** The frame of all loads that the fiber may work for. */
export const frameOf = (fiber: AnyFiber): Frames.Frame | undefined => {
  const own = Frames.innermost.of(fiber)
  if (Watched.isIdle() || !Watched.hasScheduler(fiber.context)) return own
  const { frame } = callersOf(Watched.requesters())
  if (frame === undefined || !mayServeLoads(fiber)) return own
  return own === undefined || frame.joins?.includes(own) === true ? frame : Frames.join([own, frame])
}

/**
 * Whether a fiber must yield before it asks for its loads. A batch that is full, or has no delay, starts inside the
 * step of its last caller, who does not count as waiting until that step has ended.
 */
const mustYield = (fiber: AnyFiber): boolean => {
  if (!Watched.isAnyAwake() || !Watched.hasScheduler(fiber.context)) return false
  const own = Frames.innermost.of(fiber)
  return mayServeLoads(fiber) && Watched.runsInside((other) => (Frames.innermost.of(other) ?? own) !== own)
}

/** Like `Effect.withFiber`, for a function that asks whom its fiber works for. */
export const withFiber = <A, E, R>(f: (fiber: AnyFiber) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => (mustYield(fiber) ? Effect.flatMap(Effect.yieldNow, () => f(fiber)) : f(fiber)))

/**
 * How long a resolver waits for a running load before it gives up, in milliseconds of real time. A load of the same
 * store as the resolver's caller is probably itself waiting for this resolver, which is a deadlock. A load of another
 * store is probably just slow.
 */
const maxWait = { sameStore: 100, otherStore: 2000 }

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
          Effect.sleep(isRecursive ? maxWait.sameStore : maxWait.otherStore),
          Clock.Clock,
          realClock
        ),
        false
      )
    )
  })
