/**
 * The namespace that a fiber has entered or inherited. `Namespaces.ts` says whether a call really uses it.
 */
import * as Fibers from "../../core/runtime/Fibers.js"
import * as Owners from "./Owners.js"

export interface Namespace {
  /** This is a tenant, or else {@link outside} or {@link ambiguous} says what it means. */
  readonly owner: Owners.Owner
  /** These loads have entered the namespace themselves, so their values do not depend on their callers' namespaces. */
  readonly loads: ReadonlyArray<unknown>
  /** The fiber that has entered the namespace, and so is sure to work for its tenant alone. */
  readonly fiber?: object | undefined
  /** This is true for {@link ambiguousOutside}. */
  readonly writesOutside?: boolean
}

export const outside: Namespace = { owner: Owners.nobody, loads: [] }

/** The fiber may work for several tenants. */
export const ambiguous: Namespace = { owner: Owners.everybody, loads: [] }

/**
 * The fiber runs a batch whose first caller has no namespace. Its reads may be for tenants. Its writes are not refused,
 * because the batch may as well be without any tenant.
 */
export const ambiguousOutside: Namespace = { ...ambiguous, writesOutside: true }

/**
 * The namespace of the current fiber. On Effect 4, a fiber that is given a context from another namespace is in both.
 */
export const local = /* @__PURE__ */ Fibers.inherited<Namespace | undefined>(
  "effect-ghostdb/Namespace/1",
  undefined,
  (all) => (all.every(({ owner }) => owner === all[0]?.owner) ? all[0] : ambiguous)
)
