/**
 * Each tenant's entries are in a namespace, which comes from the fiber's context. But Effect runs a `RequestResolver`'s
 * batch with the context of its first caller. If that caller has no namespace and a tenant joins the batch, the
 * resolver would cache the tenant's data for everybody. So such a batch gets the flag `ForOtherTenants`, by which the
 * cache knows that the tenant is unknown. Effect has no hook for such a batch, so this module looks at each fiber that
 * resumes, once the process has a tenant.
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

/**
 * The last caller that may have filled a batch, with its count of operations (`step`). Effect interrupts the fiber that
 * waits out a full batch's delay, and runs the batch in a new fiber, within the same operation of that caller.
 */
let lastFiller: { readonly id: number; readonly step: number } | undefined

/** Runs whenever `fiber` becomes current in place of `previous`. As a rule, only a batch's context has a scheduler. */
const onSwitch = (fiber: AnyFiber | undefined, previous: AnyFiber | undefined): void => {
  if (fiber === undefined || !Watched.hasScheduler(fiber.context)) return
  if (fiber.currentOpCount === 0) {
    // A new fiber. If the last filler starts it within that same operation, it runs the full batch.
    if (previous !== undefined && previous.id === lastFiller?.id && previous.currentOpCount === lastFiller.step)
      flagIfTenantJoined(fiber)
  } else if (EffectInternals.afterDelayOfBatch(fiber, flagIfTenantJoined) && previous !== undefined) {
    // The fiber was waiting out a batch's delay. If the delay ends, the callback runs before the resolver. But
    // `previous` may instead have filled the batch, and be interrupting the delay.
    lastFiller = { id: previous.id, step: previous.currentOpCount }
  }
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
