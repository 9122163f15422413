/**
 * Finds the loads (computations of cached values) and tenants that a fiber may work for besides those of its context.
 * Effect runs a `RequestResolver`'s batch with the context of its first caller alone. But if loads A and B each have a
 * request in the batch, the tags that the batch reads belong to both.
 *
 * Without `Resolver.forCallers`, nothing shows which batch a request is in. So each batch counts as serving all
 * **requesters**: the fibers of loads and tenants that wait for any request. `Watched.ts` watches such fibers, and so
 * can list them. A batch is recognized:
 *
 * - by the flag `ForOtherLoads`, if its first caller is watched. A load that starts inside the batch clears that flag,
 *   but keeps the flag `InBatch`.
 * - by {@link looksLikeBatch} otherwise.
 *
 * A fiber's **frame** lists the loads that it runs inside.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Clocks from "../../core/runtime/Clocks.ts"
import * as CurrentNamespace from "./CurrentNamespace.ts"
import * as Frames from "./Frames.ts"
import type { AnyFiber } from "./Watched.ts"
import * as Watched from "./Watched.ts"

/**
 * Whether a fiber may run a batch that has no flags. The only sign of that is the `Scheduler` that Effect puts into a
 * batch's context. `entered` is the load's frame or the tenant's namespace that the fiber is in, if any.
 */
export const looksLikeBatch = (fiber: AnyFiber, entered: object | undefined): boolean => {
  if (!Watched.hasScheduler(fiber.context)) return false
  const wouldHaveFlags = entered !== undefined && Watched.isWatched(fiber)
  return !wouldHaveFlags
}

const mayServeOtherLoads = (fiber: AnyFiber) =>
  fiber.getRef(Watched.ForOtherLoads) || looksLikeBatch(fiber, Frames.innermost.of(fiber))

/** A summary of the requesters: one frame with all their loads, and whether any of them has a tenant. */
interface Callers {
  readonly frame: Frames.Frame | undefined
  readonly hasTenant: boolean
}

/** The list of requesters stays the same object until it changes, so it can be the key of its summary. */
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
  // The fast path: there are no requesters, or this fiber runs no batch.
  if (Watched.isIdle() || !Watched.hasScheduler(fiber.context)) return own
  const { frame } = callersOf(Watched.requesters())
  if (frame === undefined || !mayServeOtherLoads(fiber)) return own
  // `joins` has the frames that `frame` combines, which may include the fiber's own already.
  return own === undefined || frame.joins?.includes(own) === true ? frame : Frames.join([own, frame])
}

const isInOtherLoad = (fiber: AnyFiber, own: Frames.Frame | undefined): boolean => {
  const frame = Frames.innermost.of(fiber)
  return frame !== undefined && frame !== own
}

/**
 * Whether a fiber must yield before {@link frameOf} knows all its loads. A batch that is full, or has no delay, starts
 * synchronously inside its last caller, which becomes a requester only once it has suspended. So a batch yields if a
 * fiber of another load is still on the call stack.
 */
const mustYield = (fiber: AnyFiber): boolean => {
  if (!Watched.isAnyRunnable() || !Watched.hasScheduler(fiber.context)) return false
  const own = Frames.innermost.of(fiber)
  return mayServeOtherLoads(fiber) && Watched.runsInside((other) => isInOtherLoad(other, own))
}

/** Like `Effect.withFiber`, for a function that asks which loads its fiber works for. */
export const withFiber = <A, E, R>(f: (fiber: AnyFiber) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => (mustYield(fiber) ? Effect.flatMap(Effect.yieldNow, () => f(fiber)) : f(fiber)))

/**
 * How long a resolver waits for a running load, in milliseconds of real time. A load of the same store as the
 * resolver's caller is probably itself waiting for this resolver, which is a deadlock. A load of another store is
 * probably just slow.
 */
const maxWait = { sameStore: 100, otherStore: 2000 }

/**
 * Runs `wait`, which waits for running loads, and returns true. A resolver that was called from a load gives up after a
 * while and returns false, since those loads may be waiting for its own batch. `isRecursive` says that one of them is
 * of the same store as the resolver's caller.
 */
export const waitWithLimitInBatch = (wait: Effect.Effect<void>, isRecursive: boolean): Effect.Effect<boolean> =>
  Effect.withFiber((fiber) => {
    const waited = Effect.as(wait, true)
    const frame = frameOf(fiber)
    // A fiber that works for no load, or only for its own and outside any batch, waits without a limit.
    if (frame === undefined || (frame === Frames.innermost.of(fiber) && !fiber.getRef(Watched.InBatch))) return waited
    const limit = Effect.sleep(isRecursive ? maxWait.sameStore : maxWait.otherStore)
    return Effect.raceFirst(waited, Effect.as(Effect.provideService(limit, Clock.Clock, Clocks.real()), false))
  })
