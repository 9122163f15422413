/**
 * Keeps the cached values of declared tables (those of `Outbox.table`) from going stale when the catalog shows a
 * problem. Triggers write a change record for each changed row. A load may depend on a table only if its triggers work
 * and no other program takes its records, and on a column only if its type is of the declared kind, such as
 * `"integer"`. Whenever a change may have left no record, the `Reconciler` invalidates the table's entries, and
 * `RuleFingerprints` those of `Outbox.rule`. Both get each periodic check of the catalog by the running `Outbox.layer`,
 * "the layer".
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
  /** What the layer has found at its start. */
  readonly installation: Installation
  /** The option `trustRestarts`: whether entries are kept over a clean restart of PostgreSQL. */
  readonly trustsRestarts: boolean
}

export interface TrustedTables extends Pick<Reconciler.Reconciler, "start"> {
  /** The cacheable tables, or all, each with the columns by which a load can depend on only some rows. */
  readonly tables: (includesUncached?: boolean) => ReadonlyMap<string, ReadonlySet<string>>
  readonly onChecked: (installation: Installation) => Effect.Effect<void>
}

const tablesOf = (rules: ReadonlyArray<Rule>, installation: Installation) => {
  const tables = new Map<string, ReadonlySet<string>>()
  for (const rule of rules) {
    const id = Names.table(rule)
    // `exact` has the columns whose types in the database are of their declared kinds.
    const { exact = [] } = installation.declared.get(rule.name) ?? {}
    const columns = exact.map((column) => ColumnKinds.nameOf(column, rule.kinds?.get(column)))
    tables.set(id, new Set([...(tables.get(id) ?? []), ...columns]))
  }
  return tables
}

/** The tables whose triggers work, and whose queue of records neither another table nor another cache uses. */
const cacheableTablesOf = (rules: ReadonlyArray<Rule>, installation: Installation) =>
  tablesOf(
    rules.filter((rule) => isReliable(rule, installation) && !isNonOwner(rule, installation)),
    installation
  )

/** The warnings about columns that seem to hold secrets: one for a column, however many declarations name it. */
const exposedSecretWarnings = (rules: ReadonlyArray<Rule>) =>
  new Set(
    rules.flatMap((rule) =>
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

/** Logs what the user should change. */
const advise = Effect.fnUntraced(function* (rules: ReadonlyArray<Rule>, { declared }: Installation) {
  for (const warning of exposedSecretWarnings(rules)) yield* Effect.logWarning(warning)
  const own = new Set(rules.map(({ name }) => name))
  for (const rule of rules) {
    const { exact = [], rules: installed = [] } = declared.get(rule.name) ?? {}
    for (const [column, kind] of rule.kinds ?? []) {
      if (exact.includes(column)) continue
      yield* Effect.logWarning(
        `GhostDB outbox: the column ${quoted(column)} of ${Names.table(rule)} does not have a type of the kind ${quoted(kind)}, or has a nondeterministic collation, so its readers depend on the whole table`
      )
    }
    for (const other of installed.filter((name) => !own.has(name))) {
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

/** Follows the layer's checks until the scope closes. */
export const make = Effect.fnUntraced(function* ({
  backend,
  health,
  installation,
  rules: all,
  trustsRestarts
}: Settings): Effect.fn.Return<TrustedTables, never, Scope.Scope> {
  const rules = all.filter(isTable)
  yield* advise(rules, installation)
  yield* warnOfChanges(all, installation)
  const { serverInfo } = installation
  // Tells the stores which database the tables are in, so that two databases on one cache do not mix their entries.
  const checkDatabaseId = yield* OwnDatabase.register({ rules, backend, health, serverInfo, trustsRestarts })
  const { system, timeline } = serverInfo
  if (trustsRestarts && (system === undefined || timeline === undefined)) yield* Effect.logWarning(noSystemIdWarning)
  // If a trigger fails to record a row, any open transaction may commit that change, so entries are invalidated
  // whenever one of them ends. The database remembers the failure for good. This function keeps that from starting
  // again, by taking it out of a check's result, if all those transactions had ended before this layer started.
  const withoutSettledLoss = yield* SettledLoss.make(backend, rules, installation, trustsRestarts)
  let [latest, tables] = [withoutSettledLoss(installation), cacheableTablesOf(rules, installation)]
  // Each table's tags and fingerprints: texts that change whenever a change of the table may have left no record.
  const tableStates = tableStatesOf(rules, latest, trustsRestarts)
  const { start, update } = yield* Reconciler.make({ backend, health, tableStates })
  const plainRules = all.filter((rule) => !isTable(rule))
  const ofRules =
    plainRules.length === 0
      ? undefined
      : yield* RuleFingerprints.make({ backend, health, installation, rules: plainRules, trustsRestarts })
  const onChecked = (found: Installation) =>
    Effect.suspend(() => {
      const checked = withoutSettledLoss(found)
      const [warned, change] = [warnOfChanges(all, checked, latest), changeOf(latest, checked, trustsRestarts)]
      latest = checked
      tables = cacheableTablesOf(rules, checked)
      const updated = update(tableStatesOf(rules, checked, trustsRestarts), change)
      return Effect.asVoid(
        Effect.all([warned, checkDatabaseId(checked.serverInfo), updated, ofRules?.onChecked(found) ?? Effect.void])
      )
    })
  return {
    // Invalidates what has other fingerprints than the cache has stored. `backlog` then applies the waiting records.
    start: (backlog) =>
      Effect.all([ofRules?.start ?? Effect.void, installation.declared.size === 0 ? Effect.void : start(backlog)], {
        concurrency: 2,
        discard: true
      }),
    tables: (includesUncached) => (includesUncached ? tablesOf(rules, latest) : tables),
    onChecked
  }
})
