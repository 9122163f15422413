/**
 * Keeps the cached values of declared tables from going stale when the catalog shows a problem. A load may depend on a
 * table only if its triggers work and no other program takes its notes, and on a column only if its type is of the
 * declared kind. A table's entries are invalidated whenever a change may have left no note.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Sha256 from "../../cache/keys/Sha256.js"
import type { Backend } from "../../core/backend/Backend.js"
import * as ReservedKeys from "../../core/backend/ReservedKeys.js"
import { quoted } from "../../core/model/shown.js"
import * as ColumnKinds from "../declare/ColumnKinds.js"
import * as Names from "../declare/Names.js"
import type { Rule } from "../declare/Rule.js"
import * as Secrets from "../declare/Secrets.js"
import * as TableTags from "../declare/TableTags.js"
import * as ColumnMarks from "./ColumnMarks.js"
import type { Health } from "./Health.js"
import type { Installation } from "./Installation.js"
import * as LostCommits from "./LostCommits.js"
import * as Marks from "./Marks.js"
import * as OwnDatabase from "./OwnDatabase.js"
import * as SharedQueues from "./SharedQueues.js"

export interface Settings {
  readonly rules: ReadonlyArray<Rule>
  /** The back end of the layer's client, which must not fail open. */
  readonly backend: Backend
  readonly health: Health
  /** What the layer has found at its start. */
  readonly installation: Installation
  /** The option `trustRestarts`. */
  readonly trustsRestarts: boolean
}

export interface Guard extends Pick<Marks.Marks, "start"> {
  /** The tables whose changes reach the cache, each with the columns by which readers can narrow it. */
  readonly tables: () => ReadonlyMap<string, ReadonlySet<string>>
  readonly onChecked: (installation: Installation) => Effect.Effect<void>
}

const isReliable = ({ name }: Rule, { broken, shared }: Installation) => !broken.includes(name) && !shared.has(name)

const isGuest = ({ name }: Rule, { standing }: Installation) => standing.guests.includes(Names.queue(name))

const tablesOf = (rules: ReadonlyArray<Rule>, installation: Installation) => {
  const tables = new Map<string, ReadonlySet<string>>()
  for (const rule of rules.filter((rule) => isReliable(rule, installation) && !isGuest(rule, installation))) {
    const id = Names.table(rule)
    const { exact = [] } = installation.declared.get(rule.name) ?? {}
    const columns = exact.map((column) => ColumnKinds.nameOf(column, rule.kinds?.get(column)))
    tables.set(id, new Set([...(tables.get(id) ?? []), ...columns]))
  }
  return tables
}

const hash = (parts: unknown) => Sha256.hex(JSON.stringify(parts)).slice(0, 32)

/**
 * Computes each declared table's tags and three marks, which are texts whose change invalidates the table. The first
 * mark covers the database's history, the last lost note and the partitions, and all declarations of the table share
 * it. The second covers one declaration's triggers and columns, so a deploy with other columns does not change it. The
 * third is that of `ColumnMarks.ts`.
 *
 * If restarts are trusted, the last recovery is a fourth mark. The server forgets it at a clean restart, which must
 * change nothing, so the mark is then left out. A cache that has missed notes also has the mark of its claim.
 */
const tableStatesOf = (
  rules: ReadonlyArray<Rule>,
  installation: Installation,
  trustsRestarts: boolean
): ReadonlyArray<Marks.TableState> => {
  const { declared, file, lastLoss, serverInfo } = installation
  const history = `${trustsRestarts ? LostCommits.lineageOf(serverInfo) : LostCommits.identityOf(serverInfo)} ${file}`
  const recovery =
    trustsRestarts && serverInfo.recovery !== undefined ? [hash([serverInfo.recovery, serverInfo.startedAt])] : []
  const members = new Map<string, ReadonlyArray<string>>()
  const columns = new Map<string, ReadonlyArray<string>>()
  for (const { name } of rules) {
    const queue = Names.queue(name)
    const all = [...(members.get(queue) ?? []), declared.get(name)?.members ?? ""]
    members.set(queue, [...new Set(all)].sort())
    columns.set(queue, [...(columns.get(queue) ?? []), ...(declared.get(name)?.columns ?? [])])
  }
  return rules.map((rule) => {
    const [queue, { exact, triggers } = {}] = [Names.queue(rule.name), declared.get(rule.name)]
    const kinds = rule.columns.map((column) => rule.kinds?.get(column))
    const claim = installation.standing.held.get(queue)?.mark
    return {
      tags: TableTags.keysOfAllReaders(rule),
      marks: [
        { key: ReservedKeys.ofOutbox(queue), value: hash([history, lastLoss?.at, members.get(queue)]) },
        {
          key: ReservedKeys.ofOutbox([rule.name, ...kinds].join(":")),
          value: hash([triggers, exact?.toSorted(), isReliable(rule, installation)])
        },
        ColumnMarks.of(queue, columns.get(queue) ?? []),
        ...recovery.map((value) => ({ key: ReservedKeys.ofOutbox(`${queue}/recovery`), value })),
        ...(claim === undefined ? [] : [{ key: ReservedKeys.ofOutbox(`${queue}/claim`), value: claim }])
      ],
      isReliable: isReliable(rule, installation),
      isGuest: isGuest(rule, installation)
    }
  })
}

const changeOf = (earlier: Installation, later: Installation, trustsRestarts: boolean): Marks.Change => {
  // An old copy has the marks of a trusted restart, but has lower transaction ids until writes have caught up.
  if (trustsRestarts && earlier.serverInfo.startedAt !== later.serverInfo.startedAt && later.horizon < earlier.horizon)
    return "rewound"
  return LostCommits.isSuccessor(earlier, later) ? "in place" : "moved"
}

/**
 * The warnings about columns that seem to hold secrets. A column gets one warning, however many declarations name it.
 */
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

const withoutLineage =
  "GhostDB outbox: the server refuses pg_control_system() or pg_current_wal_lsn(), so with trustRestarts a failover, a restore or another cluster can pass for a restart. Grant them to the layer's role, or flush the cache after each of those"

/** Logs what the user should change. */
const advise = (rules: ReadonlyArray<Rule>, { declared }: Installation) =>
  Effect.gen(function* () {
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
 * Warns of each rule whose queue of notes another table also writes to, and of each ignored column that is missing,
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

/** Makes the guard, which works until the scope closes. */
export const make = ({
  backend,
  health,
  installation,
  rules: all,
  trustsRestarts
}: Settings): Effect.Effect<Guard, never, Scope.Scope> =>
  Effect.gen(function* () {
    const rules = all.filter(({ kinds }) => kinds !== undefined)
    yield* advise(rules, installation)
    yield* warnOfChanges(all, installation)
    const { serverInfo } = installation
    const identify = yield* OwnDatabase.register({ rules, backend, health, serverInfo, trustsRestarts })
    const { system, timeline } = serverInfo
    if (trustsRestarts && (system === undefined || timeline === undefined)) yield* Effect.logWarning(withoutLineage)
    let [latest, tables] = [installation, tablesOf(rules, installation)]
    const tableStates = tableStatesOf(rules, installation, trustsRestarts)
    const { start, update } = yield* Marks.make({ backend, health, tableStates })
    const onChecked = (checked: Installation) =>
      Effect.suspend(() => {
        const [warned, change] = [warnOfChanges(all, checked, latest), changeOf(latest, checked, trustsRestarts)]
        latest = checked
        tables = tablesOf(rules, checked)
        const updated = update(tableStatesOf(rules, checked, trustsRestarts), change)
        return Effect.asVoid(Effect.all([warned, identify(checked.serverInfo), updated]))
      })
    return { start, tables: () => tables, onChecked }
  })
