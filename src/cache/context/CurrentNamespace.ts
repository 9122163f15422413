/** The namespace that a fiber has entered or inherited. `Namespaces.ts` decides whether a call really uses it. */
import type * as Fiber from "effect/Fiber"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Owners from "./Owners.ts"

export interface Namespace {
  /** The tenant of the namespace, or else the special owner of {@link outside} or {@link ambiguous}. */
  readonly owner: Owners.Owner
  /** These loads have entered the namespace themselves, so their values do not depend on their callers' namespaces. */
  readonly loads: ReadonlyArray<unknown>
  /** True if the user has chosen it, by `withNamespace` or `withoutNamespace`. */
  readonly isChosen?: boolean
}

export const outside: Namespace = { owner: Owners.nobody, loads: [] }

/** The fiber may work for several tenants. */
export const ambiguous: Namespace = { owner: Owners.everybody, loads: [] }

/** A fiber that is given a context from another tenant's namespace is in both, and so counts as `ambiguous`. */
export const local = Fibers.inherited<Namespace | undefined>("effect-ghostdb/Namespace/1", undefined, (all) =>
  all.every(({ owner }) => owner === all[0]?.owner) ? all[0] : ambiguous
)

/** Whether a fiber is in the namespace of a tenant, or of several. */
export const hasTenant = (fiber: Fiber.Fiber<unknown, unknown>): boolean =>
  (local.of(fiber)?.owner ?? Owners.nobody) !== Owners.nobody
