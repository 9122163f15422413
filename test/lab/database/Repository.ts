/** The code of a service that keeps its rows in PostgreSQL and reads them through a store. */

import { drizzle } from "drizzle-orm/node-postgres"
import { Effect, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import type pg from "pg"
import type postgres from "postgres"
import { type Columns, type Event, Row } from "./events.ts"

export interface Options {
  /** Whether entries have tags, and half of the reads use `getOrElseMany`. */
  readonly hasTags?: boolean
  /** Whether entries are soon stale and loads are slow, so that loads run in the background. */
  readonly reloads?: boolean
  /** Whether the service removes nothing itself, and leaves that to the outbox's rule. */
  readonly hasRulesOnly?: boolean
  /** Whether readers get each row through a page, which is made of the row's entry and has a rule of its own. */
  readonly hasPages?: boolean
  /** If the service declares its table in place of any rule or tag, the columns that it declares. */
  readonly columns?: Columns | undefined
  /** Whether the stores are those of `GhostDB.store`, and audit every hit. */
  readonly isAudited?: boolean
}

const storeOf = (name: "row" | "page", { columns, hasTags, isAudited, reloads }: Options) => {
  const options = {
    key: Schema.Number,
    transactional: true,
    ...(reloads ? ({ ttl: "100 millis", staleFor: "1 hour" } as const) : ({ ttl: "1 hour" } as const)),
    ...(hasTags && name === "row" && { tags: (_: Row, id: number) => [`row:${id}`] })
  }
  return isAudited || columns
    ? GhostDB.store(name, Row, { ...options, audit: isAudited ? 1 : 0 })
    : GhostDB.forSchema(Row, { ...options, prefix: `${name}:`, expiry: "exact" })
}

const ofTable = { table: "checker_rows", columns: { id: Schema.NumberFromString } }

export const tableOf = (columns: Columns) =>
  Outbox.table("checker_rows", Object.fromEntries(columns.map((column) => [column, "integer" as const])))

/** The outbox's rules for the table. With `hasTags`, they reach the odd rows through their tags alone. */
export const rulesOf = (store: Outbox.Target<number>, { hasPages, hasTags, ...others }: Options) =>
  others.columns
    ? [tableOf(others.columns)]
    : [
        Outbox.rule({
          ...ofTable,
          name: "rows",
          store,
          keys: ({ id }) => (hasTags && id % 2 === 1 ? [] : [id]),
          tags: ({ id }) => (hasTags && id % 2 === 1 ? [`row:${id}`] : [])
        }),
        ...(hasPages
          ? [Outbox.rule({ ...ofTable, name: "pages", store: storeOf("page", others), keys: ({ id }) => [id] })]
          : [])
      ]

/** `below` returns a seeded random integer below its argument. `pool` is Drizzle's. Loads read from `replica`, if there is one. */
export const make = (
  options: Options,
  below: (limit: number) => number,
  note: (event: Event) => Effect.Effect<void>,
  { pool, templates }: { readonly pool: pg.Pool; readonly templates: postgres.Sql },
  replica?: SqlClient.SqlClient
) =>
  Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const store = yield* storeOf("row", options).bound

    const pause = (most: number) => Effect.suspend(() => Effect.sleep(below(most + 1)))
    const select = (id: number, from = sql) =>
      Effect.map(from<Row>`select * from checker_rows where id = ${id}`, ([row]) => row!)
    const update = (id: number, token: string) =>
      Effect.map(
        sql<Row>`update checker_rows set version = version + 1, token = ${token} where id = ${id} returning *`,
        ([row]) => row!
      )
    const { columns } = options
    const table = columns && tableOf(columns)
    const load = (id: number) =>
      Effect.gen(function* () {
        yield* note({ kind: "load" })
        if (table) yield* Outbox.reads(table.where({ [columns.at(-1)!]: id }))
        if (options.reloads) yield* pause(30)
        return yield* select(id, replica)
      })
    const loader = { rows: (ids: ReadonlyArray<number>) => Effect.forEach(ids, load), key: (row: Row) => row.id }
    const rowById = (id: number) =>
      Effect.suspend(() =>
        (options.hasTags || table) && below(2) === 0
          ? Effect.map(store.getOrElseMany([id], loader), (rows) => rows.get(id)!)
          : store.getOrElse(id, load(id))
      )
    const boundPages = yield* storeOf("page", options).bound
    const byId = (id: number) => (options.hasPages ? boundPages.getOrElse(id, rowById(id)) : rowById(id))
    const save = (id: number, token: string) =>
      Effect.tap(update(id, token), () => (options.hasRulesOnly ? Effect.void : Effect.asVoid(store.delete(id))))
    /** Reads a row through the store, in a transaction that must get `own`. */
    const expect = (own: Row) =>
      Effect.flatMap(byId(own.id), ({ token }) => note({ kind: "inside", isRight: token === own.token }))

    return { sql, orm: drizzle(pool), templates, store, below, pause, select, update, load, byId, save, expect }
  })

export type Repository = Effect.Success<ReturnType<typeof make>>
