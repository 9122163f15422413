/**
 * The audit state that a fiber inherits. An audit checks a cache hit by loading its value again. User code runs between
 * `auditAll` and the hits inside it, and between an audit and the reads inside its load, so this state cannot be passed
 * as an argument.
 */
import * as Fibers from "../../core/runtime/Fibers.ts"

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
  /**
   * True if inner entries (those that the load reads) are loaded again when they may be newer than the audited entries.
   * That shows which of their parts change with each load.
   */
  readonly reloadsNewer: boolean
  /** The keys that have been audited for the same hit. A recursive load must not audit them again. */
  readonly visited: Set<string>
  /** A read inside the load sets this if the load's result cannot show whether the audited entries are outdated. */
  isInconclusive: boolean
}

export const local = Fibers.inherited<Auditing | undefined>("effect-ghostdb/Auditing/1", undefined)
