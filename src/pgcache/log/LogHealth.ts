/**
 * Reports why `PgCache` has no hits, as in an outage or without the migration: by one warning, and by a gauge for each
 * table. Triggers write changed rows to a log, and each hit needs a **confirmation**, the query that reads that log.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { warn, warnOnce } from "../../core/backend/WarningLog.ts"
import { shown } from "../../core/model/shown.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Instrument from "../../core/runtime/Instrument.ts"
import { driverErrorOf, hasCode } from "../../tables/connection/Pool.ts"
import { describe, type Rule } from "../../tables/declare/Rule.ts"
import * as RuleNames from "../../tables/declare/RuleNames.ts"
import { standbyCode } from "../sql/ConfirmFunction.ts"
import type { Names } from "../sql/LogNames.ts"
import type { Catalog } from "./InspectedCatalog.ts"
import { labelOf } from "./Meter.ts"
import { isLate } from "./Patience.ts"

/** Whether PostgreSQL has missed a schema, a function or a table. */
const lacksLog = (error: unknown): boolean => hasCode(error, /^(?:3F000|42883|42P01)$/)

/** The mistake in the set-up that has caused an error, with its remedy. It is undefined for an outage. */
const setupErrorOf = ({ confirm, prune, schema }: Names, error: unknown): string | undefined => {
  if (lacksLog(error))
    return `the schema ${shown(schema)} has no log, or a part of it is missing: run the SQL of PgCache.migration, with the same option schema as the layer`
  if (hasCode(error, /^42501$/))
    return `the layer's role lacks a right: grant it usage on the schema ${shown(schema)} and on those of the tables, and execute on the functions ${confirm} and ${prune}`
  if (hasCode(error, new RegExp(`^${standbyCode}$`)))
    return "the server is a standby, or its sessions are read-only: connect the layer and the loads to the primary"
  return undefined
}

const outageOf = (error: unknown): string =>
  hasCode(error, /^55P03$/)
    ? "another session has locked the log: end its transaction. Hits return by themselves"
    : "PostgreSQL does not answer the layer: check the server and the layer's pool. Hits return by themselves"

/** The driver's own message. If all addresses of a host refuse the connection, the error has only a code. */
const reasonOf = (error: unknown): string => {
  const { code, message } = Object(driverErrorOf(error))
  return String(message || code || error)
}

export class Health {
  private readonly context: ClientContext
  private readonly names: Names
  private readonly rules: ReadonlyArray<Rule>
  /** With the option `migrate`, `Migrator.ts` says why a migration is missing, unless it is about to run. */
  private readonly migrates: boolean
  /** The tables that lack their migration, as of the last read of the log that could tell. */
  unmigrated: ReadonlyArray<Rule> = []
  /** A fault in the set-up, such as missing triggers, with its remedy. An audit reports it. */
  setupError: string | undefined
  /** The catalog that the gauges show, or the problem of the last confirmation. */
  #lastReported: Catalog | string | undefined

  constructor(context: ClientContext, names: Names, rules: ReadonlyArray<Rule>, migrates: boolean) {
    this.context = context
    this.names = names
    this.rules = rules
    this.migrates = migrates
  }

  /**
   * Reports what a confirmation has found in the database's catalog: the tables whose triggers do not work (`broken`),
   * and the columns whose types are not of the kinds that the user has declared (`inexact`).
   */
  confirmed(catalog: Catalog): Effect.Effect<void> {
    if (this.#lastReported === catalog) return Effect.void
    const [{ broken, inexact }, before] = [catalog, this.setupError]
    this.#lastReported = catalog
    this.unmigrated = broken
    this.#publish(catalog)
    this.setupError =
      broken.length === 0
        ? undefined
        : `the triggers of ${describe(...broken)} are missing, disabled or out of date: run the SQL of PgCache.migration`
    const warnings = inexact.map(({ column, rule }) =>
      warnOnce(
        this.context,
        `GhostDB PgCache: the column ${shown(column)} of ${describe(rule)} is not of the kind ${shown(rule.kinds?.get(column))}, so a where on it stands for all rows; correct its kind, or declare another column`
      )
    )
    if (this.setupError !== undefined && this.setupError !== before && !this.migrates)
      warnings.push(
        warn(
          this.context,
          `GhostDB PgCache: reads of a table run their loads, because ${this.setupError}`,
          "its changes may go unrecorded"
        )
      )
    return Effect.all(warnings, { discard: true })
  }

  failed(cause: Cause.Cause<unknown>): Effect.Effect<void> {
    const [error = Cause.squash(cause)] = Fibers.errorsOf(cause)
    this.setupError = setupErrorOf(this.names, error)
    const problem = this.setupError ?? outageOf(error)
    if (this.#lastReported === problem) return Effect.void
    this.#lastReported = problem
    this.#publish(undefined)
    if (lacksLog(error)) this.unmigrated = this.rules
    if (lacksLog(error) && this.migrates) return Effect.void
    return warn(this.context, `GhostDB PgCache: all reads run their loads, because ${problem}`, reasonOf(error))
  }

  /** A marker is a cheap sign that no DDL has run, which saves a confirmation from reading the catalog. */
  warnOfMissingMarkers(): Effect.Effect<void> {
    const message = `GhostDB PgCache: each confirmation reads the catalog, which is slow, because the function ${this.names.watch} is missing, or the layer's role may not execute it: run the SQL of PgCache.migration`
    return warnOnce(this.context, message)
  }

  /** Reports a failure to delete old records, unless it is an outage. If that lasts, the triggers stop logging rows. */
  notPruned(error: unknown): Effect.Effect<void> {
    const setupError = isLate(error)
      ? `that takes longer than the layer's timeout: truncate the table ${this.names.log} if it is huge, or raise the timeout`
      : setupErrorOf(this.names, error)
    if (setupError === undefined) return Effect.void
    const message = `GhostDB PgCache: the log is not pruned, so each write will come to drop all entries, because ${setupError}`
    return warnOnce(this.context, message, reasonOf(error))
  }

  #publish(catalog: Catalog | undefined): void {
    for (const rule of this.rules) {
      const table = labelOf(rule)
      const gauge = Instrument.gauge("ghostdb.pgcache.healthy", "1 while reads of the table can be hits", { table })
      gauge.updateUnsafe(Number(catalog?.columnsOf(RuleNames.table(rule)) !== undefined), this.context.registry)
    }
  }
}
