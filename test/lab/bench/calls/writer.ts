/**
 * The process of one row of writes. Its argument is a {@link Task} in JSON. It reports "ready". Then it answers each
 * message with one write, and its round trips if it counts those.
 */
import { deepStrictEqual } from "node:assert/strict"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import pg from "pg"
import { optionsOfRedis, type Place, urlOfDatabase } from "./Place.ts"
import { countingProxy } from "./roundTrips.ts"
import type { WriteRow } from "./rows.ts"
import * as Service from "./service.ts"

export interface Task {
  readonly row: WriteRow
  readonly place: Place
  /** A plain process makes the same writes without triggers, and waits for nothing. */
  readonly isPlain: boolean
  /** Whether the process reaches its servers through proxies that count round trips. */
  readonly countsTrips?: boolean
}

const { countsTrips, isPlain, place: direct, row }: Task = JSON.parse(process.argv[2] ?? "")
const { changesThree, ignoredColumns, kilobytes } = row

const proxies = countsTrips ? [await countingProxy(direct.redis), await countingProxy(direct.postgres)] : []
const place = { ...direct, redis: proxies[0]?.port ?? direct.redis, postgres: proxies[1]?.port ?? direct.postgres }
const trips = () => proxies.reduce((sum, proxy) => sum + proxy.trips(), 0)

const pool = new pg.Pool({ connectionString: urlOfDatabase(place) })
const names = Array.from({ length: row.tables }, (_, at) => `counters_${at}`)
for (const name of names) await pool.query(`create table ${name} (id int primary key, org_id int, n int)`)
for (const name of names.slice(0, 3)) {
  await pool.query(`insert into ${name} select n, n, 0 from generate_series(1, 1000) n; analyze ${name}`)
}
if (kilobytes !== undefined) {
  await pool.query(`alter table counters_0 add body text; update counters_0 set body = (
    select string_agg(md5(n::text), '') from generate_series(1, ${kilobytes} * 1000 / 32) n) where id = 1`)
}

const tables = names.map((name) =>
  Outbox.table(name, { id: "integer", org_id: "integer" }, ignoredColumns && { ignoredColumns })
)
const cache = Redis.layer(optionsOfRedis(place.redis))
const updateOf = (at: number) => `update counters_${at} set n = n + 1 where id = $1`
const update = changesThree ? `with a as (${updateOf(1)}), b as (${updateOf(2)}) ${updateOf(0)}` : updateOf(0)
const statement = Service.run(update, 1)
const withEffectSql = row.work === "transaction" ? Service.inTransaction(statement) : statement

/** Polls are the cost of an idle process, so they are kept out of that of a write. */
const options: Outbox.LayerOptions = row.work === "idle" ? {} : { pollInterval: "1 hour", listen: false }

type Write = () => Promise<unknown>

/** Fails unless a write invalidates its readers as it should, so that no write is cheap by leaving its work undone. */
const checked = async (runtime: ManagedRuntime.ManagedRuntime<GhostDB, unknown>, write: Write): Promise<Write> => {
  const counters = GhostDB.store("counter", Schema.Number, { ttl: "1 hour" })
  const load = Effect.gen(function* () {
    yield* Outbox.reads(tables[0]!.where({ id: 1 }))
    return (yield* Effect.promise(() => pool.query("select n from counters_0 where id = 1"))).rows[0].n
  })
  const read = () => runtime.runPromise(counters.getOrElse("first", load))
  await runtime.runPromise(Outbox.awaitApplied)
  const before = await read()
  await write()
  deepStrictEqual(
    await read(),
    before + (ignoredColumns?.includes("n") && (kilobytes ?? 0) < 256 ? 0 : 1),
    "the read after a write"
  )
  return write
}

const start = async (): Promise<Write> => {
  if (row.work !== "driver") {
    if (isPlain) {
      const runtime = ManagedRuntime.make(Service.plain(place))
      return () => runtime.runPromise(withEffectSql)
    }
    const runtime = ManagedRuntime.make(Layer.provideMerge(Service.tracked(place, tables, options), cache))
    return checked(runtime, () => runtime.runPromise(withEffectSql))
  }
  if (isPlain) return () => pool.query(update, [1])
  const driver = Outbox.driver(pool)
  await pool.query(Outbox.migration(tables))
  const own = new pg.Pool({ connectionString: urlOfDatabase(place), max: 2 })
  const layer = Outbox.layer(tables, { driver: own, pollInterval: options.pollInterval, listen: options.listen })
  return checked(ManagedRuntime.make(Layer.provideMerge(layer, cache)), () => driver.query(update, [1]))
}

const write = await start()
process.on("message", async () => {
  const before = trips()
  await write()
  process.send?.(trips() - before)
})
process.on("disconnect", () => process.exit())
process.send?.("ready")
