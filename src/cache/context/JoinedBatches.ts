/**
 * Flags a batch of an Effect `RequestResolver` that a tenant may have joined, although its first caller has no
 * namespace. The batch runs with that caller's context, so it would otherwise cache the tenant's data for everybody.
 * Effect has no hook for such a batch, so this module looks at each fiber that resumes, once the process has a tenant.
 *
 * The flag is decided once, when the batch takes no more requests. If it were decided for each call, a resolver could
 * miss a counter while the tenant waits, answer the tenant, and then overwrite the counter.
 */
import * as Context from "effect/Context"
import * as EffectInternals from "../../core/runtime/EffectInternals.ts"
import * as Resolvers from "./Resolvers.ts"
import type { AnyFiber } from "./Watched.ts"
import * as Watched from "./Watched.ts"

const flagIfTenantJoined = (batch: AnyFiber): void => {
  if (Resolvers.isTenantAsking()) batch.setContext(Context.add(batch.context, Watched.ForOtherTenants, true))
}

/** The last caller that filled a batch. Effect then ends the batch's delay, and starts a new fiber in the same step. */
let lastFiller: { readonly id: number; readonly step: number } | undefined

/** Runs whenever another fiber becomes current. Only a batch has a scheduler in its context. */
const onSwitch = (fiber: AnyFiber | undefined, previous: AnyFiber | undefined): void => {
  if (fiber === undefined || !Watched.hasScheduler(fiber.context)) return
  if (fiber.currentOpCount === 0) {
    if (previous !== undefined && previous.id === lastFiller?.id && previous.currentOpCount === lastFiller.step)
      flagIfTenantJoined(fiber)
  } else if (EffectInternals.afterDelayOfBatch(fiber, flagIfTenantJoined) && previous !== undefined) {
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

/** Whether a fiber may run a batch with requests from other namespaces than that of its context. */
export const mayServeOthers = (fiber: AnyFiber, entered: object | undefined): boolean =>
  fiber.getRef(Watched.ForOtherTenants) ||
  (canFlag === false && Resolvers.looksLikeBatch(fiber, entered) && Resolvers.isTenantAsking())
