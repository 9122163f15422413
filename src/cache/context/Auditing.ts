/**
 * What a fiber has to do with audits. The user's code stands between `auditAll` and the hits inside it, and between an
 * audit and the reads of its load, so they find each other through the fiber.
 */
import * as Fibers from "../../core/runtime/Fibers.js"

export interface Auditing {
  /** The fiber runs inside `auditAll`, which collects the reports of outdated entries here. */
  readonly findings: Array<Error> | undefined
  /** The fiber runs the load of an audit. */
  readonly load: AuditLoad | undefined
}

/** What the load of an audit and the reads inside it tell each other. */
export interface AuditLoad {
  /** The audited entries were stored at this time or later, in milliseconds since 1970. */
  readonly storedAt: number
  /** True if inner entries that may be newer are loaded again, to show which of their parts change with each load. */
  readonly reloadsNewer: boolean
  /** The keys that have been audited for the same hit. A recursive load must not audit them again. */
  readonly visited: Set<string>
  /** A read sets this if the load's result proves nothing. */
  isInconclusive: boolean
}

export const local = /* @__PURE__ */ Fibers.inherited<Auditing | undefined>("effect-ghostdb/Auditing/1", undefined)
