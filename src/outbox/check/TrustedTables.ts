/**
 * Keeps cached values from going stale when the catalog shows a problem. A **rule** names a table, whose triggers write
 * a change record for changed rows. It is a **declared table** (`Outbox.table`), or a **plain rule** (`Outbox.rule`).
 * An `Installation` is what one periodic check of the catalog has found: among other things the columns and triggers of
 * each `declared` table, and the rules whose queue of records is `shared` with another table.
 *
 * A load may depend on a declared table only if its triggers work and no other program takes its records, and on a
 * column only if its type is of the declared kind, such as `"integer"`. Whenever a change may have left no record, the
 * `Reconciler` invalidates a declared table's entries, and `RuleFingerprints` those of plain rules.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Backend } from "../../core/backend/Backend.ts"
import { quoted } from "../../core/model/shown.ts"
import * as ColumnKinds from "../../tables/declare/ColumnKinds.ts"
import { isTable } from "../../tables/declare/DeclaredTable.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as Secrets from "../../tables/declare/Secrets.ts"
import * as Names from "../declare/Names.ts"
import { changeOf, isNonOwner, isReliable, tableStatesOf } from "./fingerprints/DatabaseFingerprints.ts"
import * as Reconciler from "./fingerprints/Reconciler.ts"
import * as RuleFingerprints from "./fingerprints/RuleFingerprints.ts"
import * as SettledLoss from "./fingerprints/SettledLoss.ts"
import type { Health } from "./Health.ts"
import type { Installation } from "./Installation.ts"
import * as OwnDatabase from "./OwnDatabase.ts"
import * as SharedQueues from "./SharedQueues.ts"

export interface Settings {
  readonly rules: ReadonlyArray<Rule>
  /** The back end of the layer's client, which must not fail open. */
  readonly backend: Backend
  readonly health: Health
  readonly installation: Installation
  /** The option `trustRestarts`: whether entries are kept over a clean restart of PostgreSQL. */
  readonly trustsRestarts: boolean
}

export interface TrustedTables extends Pick<Reconciler.Reconciler, "start"> {
  /** The cacheable tables, or all, each with the columns by which a load can depend on only some rows. */
  readonly tables: (includesUncached?: boolean) => ReadonlyMap<string, ReadonlySet<string>>
  readonly onChecked: (installation: Installation) => Effect.Effect<void>
}

const columnsOf = (tables: ReadonlyArray<Rule>, installation: Installation) => {
  const columnsByTable = new Map<string, ReadonlySet<string>>()
  for (const rule of tables) {
    const id = Names.table(rule)
    // `exact` has the columns whose types in the database are of their declared kinds.
    const { exact = [] } = installation.declared.get(rule.name) ?? {}
    const columns = exact.map((column) => ColumnKinds.nameOf(column, rule.kinds?.get(column)))
    columnsByTable.set(id, new Set([...(columnsByTable.get(id) ?? []), ...columns]))
  }
  return columnsByTable
}

/** The tables whose triggers work, and whose queue of records neither another table nor another cache uses. */
const cacheableColumnsOf = (tables: ReadonlyArray<Rule>, installation: Installation) =>
  columnsOf(
    tables.filter((rule) => isReliable(rule, installation) && !isNonOwner(rule, installation)),
    installation
  )

/** The warnings about columns that seem to hold secrets: one for a column, however many declarations name it. */
const exposedSecretWarnings = (tables: ReadonlyArray<Rule>) =>
  new Set(
    tables.flatMap((rule) =>
      [...(rule.kinds ?? [])]
        .filter(([column, kind]) => Secrets.isExposed(column, kind))
        .map(
          ([column]) =>
            `GhostDB outbox: the column ${quoted(column)} of ${Names.table(rule)} seems to hold secrets, and its values appear in the cache's keys. Give it the kind "secret" in Outbox.table, which hashes them`
        )
    )
  )

const noSystemIdWarning =
  "GhostDB outbox: the server refuses pg_control_system() or pg_current_wal_lsn(), so with trustRestarts a failover, a restore or another cluster can pass for a restart. Grant them to the layer's role, or flush the cache after each of those"

const advise = Effect.fnUntraced(function* (tables: ReadonlyArray<Rule>, { declared }: Installation) {
  for (const warning of exposedSecretWarnings(tables)) yield* Effect.logWarning(warning)
  const own = new Set(tables.map(({ name }) => name))
  for (const rule of tables) {
    const { exact = [], rules: installedNames = [] } = declared.get(rule.name) ?? {}
    for (const [column, kind] of rule.kinds ?? []) {
      if (exact.includes(column)) continue
      yield* Effect.logWarning(
        `GhostDB outbox: the column ${quoted(column)} of ${Names.table(rule)} does not have a type of the kind ${quoted(kind)}, or has a nondeterministic collation, so its readers depend on the whole table`
      )
    }
    for (const other of installedNames.filter((name) => !own.has(name))) {
      own.add(other)
      yield* Effect.logInfo(
        `GhostDB outbox: ${Names.table(rule)} also has triggers for other columns or kinds, or other ignoredColumns, and those go on invalidating. When no process uses them, run the SQL of Outbox.removal(${quoted(other)})`
      )
    }
  }
})

const missingColumnWarning = (rule: Rule, column: string) =>
  `GhostDB outbox: ${Names.table(rule)} has no column ${quoted(column)}. Remove or rename it in ignoredColumns, or the next Outbox.migration fails`

/**
 * Warns of each rule whose queue of records another table also writes to, and of each ignored column that is missing,
 * unless that was so at the check `before`.
 */
const warnOfChanges = (rules: ReadonlyArray<Rule>, { declared, shared }: Installation, before?: Installation) => {
  const warnings = rules.flatMap((rule) => {
    const others = before?.shared.has(rule.name) === true ? undefined : shared.get(rule.name)
    const known = before?.declared.get(rule.name)?.missing ?? []
    const missing = declared.get(rule.name)?.missing.filter((column) => !known.includes(column)) ?? []
    return [
      ...(others ? [SharedQueues.warning(rule, others)] : []),
      ...missing.map((column) => missingColumnWarning(rule, column))
    ]
  })
  return Effect.forEach(warnings, (warning) => Effect.logWarning(warning))
}

export const make = Effect.fnUntraced(function* ({
  backend,
  health,
  installation,
  rules,
  trustsRestarts
}: Settings): Effect.fn.Return<TrustedTables, never, Scope.Scope> {
  const [tables, plainRules] = [rules.filter(isTable), rules.filter((rule) => !isTable(rule))]
  yield* advise(tables, installation)
  yield* warnOfChanges(rules, installation)
  const { serverInfo } = installation
  const checkDatabaseId = yield* OwnDatabase.register({ rules: tables, backend, health, serverInfo, trustsRestarts })
  const { system, timeline } = serverInfo
  if (trustsRestarts && (system === undefined || timeline === undefined)) yield* Effect.logWarning(noSystemIdWarning)
  // After a trigger's failure (a loss), the tables are invalidated whenever a transaction that was open then ends. The
  // database reports a loss for good. If it was dealt with before this start, a check's open transactions are ignored.
  const withoutSettledLoss = yield* SettledLoss.make(backend, tables, installation, trustsRestarts)
  let [latest, cacheable] = [withoutSettledLoss(installation), cacheableColumnsOf(tables, installation)]
  // Each table's tags and fingerprints: texts that change whenever a change of the table may have left no record.
  const tableStates = tableStatesOf(tables, latest, trustsRestarts)
  const { start, update } = yield* Reconciler.make({ backend, health, tableStates })
  // It gets the checks as they were found, since its own fingerprints tell it whether a loss was dealt with.
  const ofPlain =
    plainRules.length === 0
      ? undefined
      : yield* RuleFingerprints.make({ backend, health, installation, rules: plainRules, trustsRestarts })
  const onChecked = (found: Installation) =>
    Effect.suspend(() => {
      const checked = withoutSettledLoss(found)
      const [warned, change] = [warnOfChanges(rules, checked, latest), changeOf(latest, checked, trustsRestarts)]
      latest = checked
      cacheable = cacheableColumnsOf(tables, checked)
      const updated = update(tableStatesOf(tables, checked, trustsRestarts), change)
      return Effect.asVoid(
        Effect.all([warned, checkDatabaseId(checked.serverInfo), updated, ofPlain?.onChecked(found) ?? Effect.void])
      )
    })
  return {
    // Invalidates what has other fingerprints than the cache has stored. `backlog` then applies the waiting records.
    start: (backlog) =>
      Effect.all([ofPlain?.start ?? Effect.void, installation.declared.size === 0 ? Effect.void : start(backlog)], {
        concurrency: 2,
        discard: true
      }),
    tables: (includesUncached) => (includesUncached ? columnsOf(tables, latest) : cacheable),
    onChecked
  }
})
