/**
 * Counts a `PgCache` layer's confirmations (its queries for new changes), its memory, and its drops of entries by their
 * causes, for `stats` and as metrics.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import { perOwner } from "../../core/model/perProcess.ts"
import * as Instrument from "../../core/runtime/Instrument.ts"
import type { Registry } from "../../core/runtime/Registry.ts"
import type { Rule } from "../../tables/declare/Rule.ts"

/**
 * The causes for dropping all entries of one table: DDL on it, a change whose rows the change log cannot tell, or the
 * end of a writing transaction that was open at such DDL.
 */
const ofTable = ["ddl", "unknown_rows", "open_transaction"] as const

/**
 * The causes for dropping entries of any table, and usually all entries:
 *
 * - `restart`: PostgreSQL has restarted, failed over or been restored, or the change log was truncated.
 * - `lost_note`: a trigger could not write to the log, or the user has dropped all entries.
 * - `missed_notes`: the process could not read all new records of the log, as when they were too many.
 * - `open_transaction`: a writing transaction has ended that was open at the first read, a restart or a lost note.
 * - `connection`: a connection of the application's pool has changed its state, or leads to another server.
 * - `definition`: a view, function, type, constraint or role has changed.
 */
const ofAny = ["restart", "lost_note", "missed_notes", "open_transaction", "connection", "definition"] as const

export type Cause = (typeof ofTable | typeof ofAny)[number]

/**
 * How often a layer has dropped entries for one cause, apart from the changes of single rows.
 *
 * @stability unstable
 * @category models
 * @since 0.14.0
 */
export interface Drop {
  /** The guide's page on `PgCache` explains each. */
  readonly cause: Cause
  /** The listed table whose entries have gone, or `"*"` for those of any table. */
  readonly table: string
  readonly count: number
}

export const labelOf = ({ schema, table }: Rule): string => (schema === undefined ? table : `${schema}.${table}`)

const dropsOf = (cause: Cause, table: string) =>
  Instrument.counter("ghostdb.pgcache.drops", "Drops of a table's entries, or of all", { cause, table })

export class Meter {
  readonly #registry: Registry
  readonly #confirmations = Instrument.counter("ghostdb.pgcache.confirmations", "Confirmations that have come")
  readonly #drops = new Map<string, Drop>()

  /** Prometheus sees no increase in the first sample of a series, so all of them begin now, at 0. */
  constructor(registry: Registry, rules: ReadonlyArray<Rule>) {
    this.#registry = registry
    const drops = [
      ...ofAny.map((cause) => dropsOf(cause, "*")),
      ...rules.flatMap((rule) => ofTable.map((cause) => dropsOf(cause, labelOf(rule))))
    ]
    for (const series of [...drops, this.#confirmations]) series.updateUnsafe(0, registry)
  }

  get drops(): ReadonlyArray<Drop> {
    return [...this.#drops.values()]
  }

  dropped(cause: Cause, rule?: Rule): void {
    const table = rule === undefined ? "*" : labelOf(rule)
    const key = `${cause} ${table}`
    this.#drops.set(key, { cause, table, count: (this.#drops.get(key)?.count ?? 0) + 1 })
    dropsOf(cause, table).updateUnsafe(1, this.#registry)
  }

  confirmed(): void {
    this.#confirmations.updateUnsafe(1, this.#registry)
  }
}

interface Sized {
  readonly bytes: number
}

/** Layers with the same metric registry and attributes share one gauge. This has their memories, for its sum. */
const memories = perOwner("PgCache/memories", () => new Map<string, Set<Sized>>())

/** Adds a layer's memory to the gauge until the scope closes. The gauge is computed when read, so loads pay nothing. */
export const showBytes = (registry: Registry, memory: Sized): Effect.Effect<void, never, Scope.Scope> =>
  Effect.suspend(() => {
    const attributes = JSON.stringify(Context.get(registry, Metric.CurrentMetricAttributes))
    const all = memories(Context.get(registry, Metric.MetricRegistry)).getOrInsertComputed(attributes, () => new Set())
    const gauge = Instrument.gauge("ghostdb.pgcache.bytes", "The estimated memory for entries and change records", {})
    const get = () => ({ value: all.values().reduce((sum, { bytes }) => sum + bytes, 0) })
    all.add(memory)
    Metric.registerUnsafe(gauge, registry, { get, update: constVoid, modify: constVoid })
    return Effect.addFinalizer(() => Effect.sync(() => all.delete(memory)))
  })
