/**
 * The process of one row of plain reads on a driver. Its argument is a {@link Task} in JSON. It reports "ready", and
 * then answers each message with the CPU microseconds of a read in one round.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import pg from "pg"
import postgres from "postgres"
import { optionsOfRedis, type Place, urlOfDatabase } from "./Place.ts"
import type { DriverRow } from "./rows.ts"

export interface Task {
  readonly row: DriverRow
  readonly place: Place
  /** A bare process runs the same layer, but reads without `Outbox.driver`. */
  readonly isBare: boolean
  /** The CPU time of a round, and that of the warm-up, in milliseconds. */
  readonly millis: number
  readonly warmUpMillis: number
}

const { isBare, millis, place, row, warmUpMillis }: Task = JSON.parse(process.argv[2] ?? "")
const url = urlOfDatabase(place)

// The function may write, so the hook has to look for calls in each read, as in most real databases.
const own = new pg.Pool({ connectionString: url, max: 2 })
await own.query(`create table notes (id int primary key, text text); insert into notes values (1, 'a');
  create function touch() returns void language sql as 'update notes set id = id'`)
const tables = [Outbox.table("notes", { id: "integer" })]
await own.query(Outbox.migration(tables))
const layer = Outbox.layer(tables, { driver: own, pollInterval: "1 hour", listen: false })
await ManagedRuntime.make(Layer.provideMerge(layer, Redis.layer(optionsOfRedis(place.redis)))).runPromise(Effect.void)

const hooked = <D extends Outbox.Driver>(driver: D) => (isBare ? driver : Outbox.driver(driver))

const start = (): (() => PromiseLike<unknown>) => {
  if (row.driver === "postgres.js") {
    const sql = hooked(postgres(url))
    return () => sql`select id, text from notes where id = ${1}`
  }
  const pool = hooked(new pg.Pool({ connectionString: url }))
  const text = `select id, text from notes where id = $1${" and lower(notes.text) <> 'another text'".repeat(row.isLong ? 50 : 0)}`
  return () => pool.query(text, [1])
}
const read = start()

/** Ten callers read until the process has used this much CPU time. */
const round = async (cpuMillis: number) => {
  const before = process.cpuUsage()
  const spent = () => Object.values(process.cpuUsage(before)).reduce((sum, micros) => sum + micros)
  const [callers, turns] = [10, 20]
  const caller = async () => {
    for (let turn = 0; turn < turns; turn++) await read()
  }
  let reads = 0
  for (; spent() < cpuMillis * 1000; reads += callers * turns)
    await Promise.all(Array.from({ length: callers }, caller))
  return spent() / reads
}

await round(warmUpMillis)
process.on("message", async () => process.send?.(await round(millis)))
process.on("disconnect", () => process.exit())
process.send?.("ready")
