/**
 * Runs effects in a **namespace**, which keeps one tenant's keys apart, and tells a store which tenant its caller works
 * for. A namespace's `owner` is a tenant, `nobody` for a caller without a tenant (the namespace `outside`), or
 * `everybody` for a caller that may work for any tenant (the namespace `ambiguous`). A **load** is a run of the user's
 * effect that computes a value after a miss.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import { perProcess } from "../../core/model/perProcess.ts"
import { illegal } from "../../core/model/shown.ts"
import { ambiguous, local, type Namespace, outside } from "./CurrentNamespace.ts"
import * as Frames from "./Frames.ts"
import * as JoinedBatches from "./JoinedBatches.ts"
import * as Owners from "./Owners.ts"
import * as Watched from "./Watched.ts"

export type { Namespace } from "./CurrentNamespace.ts"

/**
 * The namespace in which a fiber uses the cache, which is normally the one that it has entered or inherited (`local`).
 * But Effect runs a batch of a `RequestResolver` with the context of its first caller, so a batch that may have other
 * tenants' requests too is `ambiguous`.
 */
export const ofReader = (fiber: Fiber.Fiber<unknown, unknown>): Namespace => {
  const entered = local.of(fiber)
  if (entered?.owner === Owners.everybody) return entered
  return JoinedBatches.mayServeOthers(fiber, entered) ? ambiguous : (entered ?? outside)
}

/** The refusal of a write whose tenant is unknown. `what` says what the caller does. */
export const ambiguousWrite = (what: string): Error =>
  illegal(
    `${what} by a caller that may work for several namespaces, as a resolver does: wrap the resolver in Resolver.forCallers, or call GhostDB.withNamespace or withoutNamespace there`
  )

export const isOutsideByChoice = ({ isChosen }: Namespace): boolean => isChosen === true

/** Whether any copy of the package has entered a tenant's namespace in this process. Only tests set it back. */
export const tenants = perProcess("Namespaces/tenants", () => ({ exist: false }))

/**
 * Whether a caller may have lost its namespace, as the body of a streamed response and a `runPromise` do. Its loads may
 * give any tenant's data. `rule` is the store's option `namespace`, which settles what such callers mean.
 */
export const mayBeLost = (namespace: Namespace, rule?: string): boolean =>
  tenants.exist && rule === undefined && namespace.owner === Owners.nobody && !isOutsideByChoice(namespace)

/**
 * Runs an effect in a caller's namespace, whichever fiber runs it. That fiber may be a resolver's batch with the flag
 * `ForOtherTenants`, which is cleared for this effect. The effect is watched, so its own batches get the flag again.
 */
export const within = <A, E, R>(namespace: Namespace, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> => {
  const inNamespace = local.locallyWith(effect, () => namespace)
  return Watched.run(inNamespace, Watched.ForOtherTenants)
}

/** Runs an effect in the namespace of a tenant, or in none for `Owners.nobody`, in place of the caller's own. */
export const enter = <A, E, R>(owner: Owners.Owner, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.withFiber((fiber) => {
    if (owner !== Owners.nobody) {
      tenants.exist = true
      // From now on, a tenant's request may join a batch that a caller without a tenant has begun.
      JoinedBatches.watch()
    }
    return within({ owner, isChosen: true, loads: loadsThatChoose(owner, fiber) }, effect)
  })

/**
 * The loads that choose a namespace themselves if this fiber enters it: the innermost ones around the fiber. A load
 * that always enters the tenant "demo" gives every caller the same value, and so may still be shared.
 */
const loadsThatChoose = (owner: Owners.Owner, fiber: Fiber.Fiber<unknown, unknown>): Namespace["loads"] => {
  const current = local.of(fiber)
  // A load that names its caller's own tenant has probably got that name from its caller, so it is not added.
  if (current?.owner === owner) return current.loads
  return Frames.innermost.of(fiber)?.loads ?? []
}

/** The members of a load that this module uses. The full type is `Dependencies` in `tags/Dependencies.ts`. */
interface Load {
  readonly holder: { readonly owner?: Owners.Owner | undefined }
  isPrivate: boolean
}

/**
 * Records that these loads have read a tenant's entry. A load that makes a value for all tenants is then flagged as
 * private, so that only its own caller gets the value, unless the load entered the namespace itself.
 */
export const recordTenantRead = (namespace: Namespace, loads: ReadonlyArray<Load>): void => {
  for (const load of loads) {
    const isForAllTenants = load.holder.owner === Owners.everybody
    if (isForAllTenants && !namespace.loads.includes(load)) load.isPrivate = true
  }
}
