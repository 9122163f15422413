/** A query on a table without a database. A write expires the tags that the outbox would. */

import { Effect, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Service from "../../../src/core/backend/Service.ts"
import * as ColumnKinds from "../../../src/tables/declare/ColumnKinds.ts"
import { counter } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { addOutbox } from "../../support/outboxes.ts"

export const todos = Outbox.table("todos", { id: "integer" })

/** Lets a client take the table for watched, until the scope closes. */
export const watch = (client: GhostDBService) => {
  const [all, cache] = [Effect.succeed(undefined), Service.backendOf(client).context]
  const tables = new Map([[todos.all.table, new Set([ColumnKinds.nameOf("id", "integer")])]])
  return addOutbox({
    all,
    clients: [cache],
    cache,
    tables: () => tables
  })
}

export const tagOf = (id: number) => `outbox-table:todos/id=${id}`

export const write = (id: number) => GhostDB.expireTags(["outbox-table:todos", tagOf(id)])

export const options = {
  args: Schema.Number,
  schema: Schema.Number,
  ttl: "1 hour",
  readTimeout: "1 minute",
  reads: (id: number) => [todos.where({ id })] as const,
  local: true
} as const

/** A query that gives the number of its load. It names the row `id + 100` only after it has passed the gate. */
export const counted = Effect.fnUntraced(function* (client: GhostDBService, own: object = {}) {
  const source = yield* counter
  const load = (id: number) => Effect.tap(source.effect, () => Outbox.reads(todos.where({ id: id + 100 })))
  const query = Outbox.query("todos", load, { ...options, ...own })
  return { query, read: (id: number) => inProcess(client)(query(id)), source }
})
