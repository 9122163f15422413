/** A database, and a process that keeps the result of each statement for as long as its derived rows stay the same. */

import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import type pg from "pg"
import * as StoreStats from "../../../src/cache/stats/StoreStats.ts"
import * as ReadGroups from "../../../src/core/backend/ReadGroups.ts"
import { needsKeyLookup } from "../../../src/pgcache/memory/Memory.ts"
import { plainOf } from "../../../src/pgcache/memory/TagConditions.ts"
import { tablesOf } from "../../../src/pgcache/Options.ts"
import * as DeferredLookups from "../../../src/pgcache/read/DeferredLookups.ts"
import { Load } from "../../../src/pgcache/read/QueryLoad.ts"
import * as Tally from "../../../src/pgcache/read/Tally.ts"
import * as Names from "../../../src/pgcache/sql/LogNames.ts"
import type * as Derive from "../../../src/tables/derive/Derive.ts"
import type { Derived, Settings, Source } from "../../../src/tables/derive/Derive.ts"
import { bare, pool, type World } from "../../pgcache/log/world.ts"
import { start } from "../../pgcache/support.ts"

export { suite } from "../../pgcache/log/world.ts"

export type Tables = ReadonlyArray<PgCache.Table | string>

export interface Options {
  readonly settings?: Settings
  /** Whether the result's values are at hand. Default true. */
  readonly hasOutput?: boolean
  /** Whether the key lookups wait until a joined table changes, as in `PgCache`. Otherwise they run at once, as in the outbox. */
  readonly defers?: boolean
}

export interface Read extends Derived {
  readonly result: ReadonlyArray<ReadonlyArray<unknown>>
  /** Its plain tags, and the same with their conditions. */
  readonly tags: ReadonlyArray<string>
  readonly conditional: ReadonlyArray<string>
  /** The quoted names of the tables on which it depends as a whole. */
  readonly whole: ReadonlyArray<string>
  /** Whether the process would still serve the result, after one more confirmation. */
  readonly isKept: Effect.Effect<boolean>
}

export const wholeOf = ({ rows }: Derived): ReadonlyArray<string> => [
  ...new Set(rows.filter(({ tagsFor }) => !tagsFor(anyColumn)[0]?.includes("/")).map(({ table }) => table))
]

const anyColumn: ReadonlySet<string> = Object.assign(new Set<string>(), { has: () => true })

interface ProcessOptions {
  /** The layer's pool. */
  readonly driver?: PgCache.Driver
  /** Makes another derivation than the layer's. */
  readonly make?: typeof Derive.make | undefined
}

/** Starts a process on a migrated database. `app` stands for the application's pool. */
export const processOn = (
  w: Pick<World, "port" | "database">,
  tables: Tables,
  app: pg.Pool,
  { driver, make }: ProcessOptions = {}
) =>
  Effect.gen(function* () {
    const inside = yield* start(PgCache.layer(tables, { driver: driver ?? (yield* pool(w.port, w.database)) }))
    const { cache } = yield* inside(Effect.service(PgCache.PgCache))
    const { log, memory } = cache
    const tally = Tally.of(StoreStats.of(cache.context, { text: "test", isChosen: true }))
    let reads = 0
    assert(log !== undefined)
    /** The parameters of each call of the planning function. */
    const calls: Array<ReadonlyArray<string>> = []
    const source: Source = {
      typeOf: () => 0,
      run: (text, values) =>
        Effect.tryPromise({
          try: async () => {
            calls.push(values)
            return (await app.query(text, [...values])).rows[0].answer
          },
          catch: (error) => error
        })
    }
    const confirm = Effect.map(
      Effect.suspend(() => log.confirmations.after(ReadGroups.tick())),
      (isConfirmed) => assert.isTrue(isConfirmed, "confirmed")
    )
    const ask = (text: string, ...values: ReadonlyArray<string>) => Effect.orDie(source.run(text, values))
    const columnsOf = (table: string) => log.follower.catalog?.columnsOf(table)
    const deriver = make?.({ tables: tablesOf(tables), columnsOf, ask, planFunction: Names.of().plan }) ?? log.deriver
    if (make !== undefined) yield* deriver.refresh
    const fresh = (text: string, values: ReadonlyArray<unknown> = [], settings: Settings = []) =>
      Effect.promise(async (): Promise<Read["result"]> => {
        const client = await app.connect()
        try {
          if (settings.length > 0) await client.query("begin")
          for (const setting of settings) await client.query("select set_config($1, $2, true)", [...setting])
          return (await client.query({ text, values: [...values], rowMode: "array" })).rows
        } finally {
          if (settings.length > 0) await client.query("rollback")
          client.release()
        }
      })
    const read = (
      text: string,
      parameters: ReadonlyArray<unknown> = [],
      { defers = false, hasOutput = true, settings = [] }: Options = {}
    ) =>
      Effect.gen(function* () {
        yield* confirm
        const load = new Load(log, { name: "test", hasTtl: true }, true, undefined)
        const finish = deriver.begin(defers)
        const result = yield* fresh(text, parameters, settings)
        const output = hasOutput ? (at: number) => result.map((row) => row[at]) : undefined
        const derived = yield* finish([{ source, text, parameters, settings, output }])
        load.isRunning = true
        for (const rows of derived.rows) load.follow(rows)
        const tags = [...load.tags, ...derived.definitions]
        const isStored = !load.isUnguarded && (derived.refusal ?? derived.time ?? derived.ignored) === undefined
        for (const lookup of derived.lookups) load.join(lookup)
        const slot = `read ${++reads}`
        if (isStored && memory.history.isUnchangedSince(load.asOf, tags))
          memory.keep(
            slot,
            { text: "", shared: undefined, schema: "", expiresAt: Infinity },
            tags,
            load.joins,
            load.asOf
          )
        const holds = Effect.gen(function* () {
          const entry = memory.find(slot)
          if (entry === undefined || entry.tags.changed !== undefined) return false
          return (
            !needsKeyLookup(entry) ||
            (yield* DeferredLookups.narrowToJoinedRows({ cache, memoryKey: slot, tally }, entry))
          )
        })
        return {
          ...derived,
          result,
          tags: tags.map(plainOf),
          conditional: tags,
          whole: wholeOf(derived),
          isKept: Effect.andThen(confirm, holds)
        } satisfies Read
      })
    return { log, deriver, source, calls, confirm, fresh, read }
  })

export const base = `create table users (id int primary key, name text);
  create table todos (id int primary key, org int, author int references users, title text, views int default 0);
  create index on todos (org);
  insert into users values (1, 'Ann'), (2, 'Bob'), (3, 'Cy');
  insert into todos values (1, 3, 1, 'Tea'), (2, 4, 2, 'Jam');`

/** A new database with `users`, `todos` and a further schema, and a process on it. */
export const open = (schema = "", tables: Tables = ["users", "todos"], config: pg.PoolConfig = {}) =>
  Effect.gen(function* () {
    const w = yield* bare
    yield* Effect.andThen(w.sql(base + schema), w.sql(PgCache.migration(tables)))
    const app = yield* pool(w.port, w.database, config)
    const process = yield* processOn(w, tables, app)
    return {
      ...w,
      ...process,
      app,
      version: Number(yield* w.sql.value("current_setting('server_version_num')")) / 10_000,
      /** Checks that a result outlasts the write `other`, if there is one, and ends with the write `own`, which changes it. */
      check: (
        text: string,
        parameters: ReadonlyArray<unknown>,
        other: string | undefined,
        own: string,
        options?: Options
      ) =>
        Effect.gen(function* () {
          const title = `${text} with ${parameters}`
          const read = yield* process.read(text, parameters, options)
          assert.deepStrictEqual([read.refusal, read.time, read.ignored], [undefined, undefined, undefined], title)
          if (other !== undefined) yield* w.sql(other)
          assert.isTrue(yield* read.isKept, `${title} outlasts ${other}`)
          yield* w.sql(own)
          assert.notDeepEqual(yield* process.fresh(text, parameters, options?.settings), read.result, title)
          assert.isFalse(yield* read.isKept, `${title} ends with ${own}`)
          return read
        }),
      /** Runs DDL, and lets the process notice it, as it does within a second. */
      alter: (text: string) => Effect.andThen(w.sql(text), process.log.deriver.refresh)
    }
  })

/** A write that changes the name of one user. */
export const rename = (id: number) => `update users set name = name || '!' where id = ${id}`
