/**
 * Keeps two databases that share a cache from getting each other's values. It tells the cache client's stores which
 * database the tables of `Outbox.table` are in. An entry records the id of that database, and is a miss for a process
 * with another. A warning is logged if the stores keep finding such entries.
 *
 * A database's id is a stored format: `oid/start/branch`, followed by `/system/timeline` with `trustRestarts`. `start`
 * is when the server started, and `branch` tells Neon's branches apart. The id has no address or name, which poolers
 * change. A field is empty if the server refuses it to the outbox's role.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Databases from "../../cache/entry/Databases.ts"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import type { Backend } from "../../core/backend/Backend.ts"
import type { Rule } from "../../tables/declare/Rule.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import type { Health } from "./Health.ts"
import type { ServerInfo } from "./LostCommits.ts"

export interface Settings {
  /** The declared tables. */
  readonly rules: ReadonlyArray<Rule>
  readonly backend: Backend
  readonly health: Health
  /** What the server has said at the layer's start. */
  readonly serverInfo: ServerInfo
  /** The user's option to keep entries over a clean restart of PostgreSQL. */
  readonly trustsRestarts: boolean
}

const idOf = ({ branch, database, startedAt, system, timeline }: ServerInfo, trustsRestarts: boolean) =>
  [database, startedAt, branch, ...(trustsRestarts ? [system, timeline] : [])].join("/")

const fieldIndex = { start: 1, system: 3 }

/** Whether two ids agree in the fields that both have. If both trust restarts, the server's start does not count. */
const mayBeSame = (one: string, other: string) => {
  const [ours, theirs] = [one.split("/"), other.split("/")]
  const trustsRestarts = fieldIndex.system in ours && fieldIndex.system in theirs
  return ours.every(
    (field, at) => !field || !theirs[at] || field === theirs[at] || (trustsRestarts && at === fieldIndex.start)
  )
}

/** Registers the database until the scope closes. Call the result after each periodic check of the server. */
export const register = Effect.fnUntraced(function* ({
  backend,
  health,
  rules,
  serverInfo,
  trustsRestarts
}: Settings): Effect.fn.Return<(checked: ServerInfo) => Effect.Effect<void>, never, Scope.Scope> {
  /** The id before the last restart or move. Processes that have not noticed that yet still store it. */
  let formerId: string | undefined
  /** The tables with entries of another database since the last check. */
  const foreignTables = new Set<string>()
  /** How many checks under the current id have found `foreignTables` non-empty. The second one warns. */
  let foreignChecks = 0
  const database = {
    tables: new Set(
      rules.flatMap(({ schema, table }) => TableTagPrefix.tableOf(TableTags.ofTable(schema, table)) ?? [])
    ),
    id: idOf(serverInfo, trustsRestarts),
    mayBe: (id: string): boolean => mayBeSame(database.id, id),
    // A store calls this when an entry is a miss only because it records other databases (`ids`) for this table.
    onForeign: (table: string, ids: ReadonlyArray<string>) => {
      if (!ids.some((id) => formerId !== undefined && mayBeSame(formerId, id))) foreignTables.add(table)
    }
  }
  const all = Databases.of(backend.context)
  yield* Effect.acquireRelease(
    Effect.sync(() => all.add(database)),
    () => Effect.sync(() => all.delete(database))
  )
  return (checked) =>
    Effect.suspend(() => {
      const [id, tables] = [idOf(checked, trustsRestarts), [...foreignTables]]
      foreignTables.clear()
      if (!database.mayBe(id)) {
        formerId = database.id
        foreignChecks = 0
      } else if (tables.length > 0) foreignChecks++
      database.id = id
      if (tables.length === 0 || foreignChecks < 2) return Effect.void
      return health.warn(
        "another database shares this cache",
        `its entries of ${tables.join(", ")} are misses here. Give each database its own prefix on Redis, or other nodes`,
        tables.toSorted().join()
      )
    })
})
