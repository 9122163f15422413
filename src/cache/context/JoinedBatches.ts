/**
 * A tenant's namespace comes from the fiber's context, but Effect runs a `RequestResolver`'s batch with the context of
 * its first caller. If that caller has no namespace and a tenant joins the batch, the resolver would cache the tenant's
 * data for everybody. So such a batch gets the flag `ForOtherTenants`, by which the cache knows that the tenant is
 * unknown. Effect has no hook for such a batch, so this module looks at each fiber that resumes, once the process has a
 * tenant.
 *
 * The flag is decided once, when the batch takes no more requests, and not for each call of the cache. Otherwise a
 * resolver's read of a counter could miss because a tenant is waiting. Once that tenant has its answer, the resolver's
 * write would be allowed, and would overwrite the counter that it has not seen.
 */
import * as Context from "effect/Context"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as Resolvers from "./Resolvers.ts"
import type { AnyFiber } from "./Watched.ts"
import * as Watched from "./Watched.ts"

/** Nothing shows which batch a request is in, so any tenant that waits for a request counts as having joined. */
const flagIfTenantJoined = (batch: AnyFiber): void => {
  if (Resolvers.isTenantAsking()) batch.setContext(Context.add(batch.context, Watched.ForOtherTenants, true))
}

/** The fiber that has last resumed a waiting batch, and how many operations it had run by then. */
let lastResumer: { readonly id: number; readonly opCount: number } | undefined

/** Whether a fiber is still in the very operation in which it has resumed a waiting batch. */
const isStillResuming = (fiber: AnyFiber | undefined): boolean =>
  fiber !== undefined && fiber.id === lastResumer?.id && fiber.currentOpCount === lastResumer.opCount

/**
 * Runs whenever `fiber` becomes current in place of `previous`. A batch's fiber first waits out a delay, and stops
 * taking requests in one of two ways:
 *
 * - The delay ends, and the fiber resumes. The hook that it gets here then runs before the resolver.
 * - A caller fills the batch. Within one operation of that caller, Effect resumes the waiting fiber to interrupt it,
 *   and then starts a new fiber for the batch. The first switch sets `lastResumer`, by which the second is recognized.
 */
const onSwitch = (fiber: AnyFiber | undefined, previous: AnyFiber | undefined): void => {
  // As a rule, only a batch's context has a scheduler.
  if (fiber === undefined || !Watched.hasScheduler(fiber.context)) return
  const isNew = fiber.currentOpCount === 0
  if (isNew) {
    if (isStillResuming(previous)) flagIfTenantJoined(fiber)
    return
  }
  // This adds the hook only to a fiber that waits out a batch's delay.
  const isHooked = EffectInternals.afterDelayOfBatch(fiber, flagIfTenantJoined)
  if (isHooked && previous !== undefined) lastResumer = { id: previous.id, opCount: previous.currentOpCount }
}

/** Whether this version of Effect lets batches be flagged. It is undefined until there is a tenant. */
let canFlag: boolean | undefined

/** Starts to watch, for the rest of the process. This must be called in a fiber. */
export const watch = (): void => {
  if (canFlag !== undefined) return
  canFlag = EffectInternals.showsBatches() && EffectInternals.showsRunningFiber()
  if (canFlag) EffectInternals.watchRunningFiber(onSwitch)
}

/**
 * Whether a fiber may run a batch with requests from other namespaces than `entered`, that of its context. If batches
 * cannot be flagged, any fiber that looks like a batch counts while a tenant waits for a request.
 */
export const mayServeOthers = (fiber: AnyFiber, entered: object | undefined): boolean =>
  fiber.getRef(Watched.ForOtherTenants) ||
  (canFlag === false && Resolvers.looksLikeBatch(fiber, entered) && Resolvers.isTenantAsking())
