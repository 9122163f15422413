/**
 * A process that takes the paths which cost the service most, one at a time: a writer's wait, a miss and a confirmed
 * hit. Its argument is a {@link Place} as JSON. It sends the labels of its paths, and then answers each {@link Message}.
 */
import { equal } from "node:assert/strict"
import * as SqlClient from "@effect/sql/SqlClient"
import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import { meterHeap } from "../calls/heap.js"
import { type Place, urlOfDatabase } from "../calls/Place.js"
import type { Cache } from "./app/Cache.js"
import * as Row from "./app/rows.js"
import * as Ghostdb from "./caches/ghostdb.js"
import { idOf } from "./data.js"

/** Asks for one round of a path, and for its bytes or its counts for each call. */
export interface Message {
  readonly label: string
  readonly measure: "bytes" | "counts"
}

interface Path {
  /** Runs before each round, and is not measured. */
  readonly prepare?: () => Promise<unknown>
  readonly run: () => Promise<unknown>
  /** How many loads each call must make. */
  readonly loads: number
}

/** The calls of a round. */
const calls = 50

const place: Place = JSON.parse(process.argv[2]!)
const [local, shared] = [Ghostdb.local(place), Ghostdb.query(place)]
const runtime = ManagedRuntime.make(local.layer)
// A client is a function, and a promise would look for its `then`.
const { sql } = await runtime.runPromise(Effect.map(SqlClient.SqlClient, (sql) => ({ sql })))
const pool = Outbox.driver(new pg.Pool({ connectionString: urlOfDatabase(place), idleTimeoutMillis: 0 }))

const round = (call: (at: number) => Effect.Effect<unknown, unknown>) => () => {
  let at = 0
  return runtime.runPromise(Effect.whileLoop({ while: () => at < calls, body: () => call(at++), step: () => {} }))
}

// Writes

type Write = (at: number) => readonly [text: string, parameters: Array<string>]

let changes = 0
const withoutNote: Write = (at) => ["update members set missed_replies = 0 where id = $1::uuid", [idOf("member", at)]]
const withNote: Write = (at) => [
  "update events set title = $2 where id = $1::uuid",
  [idOf("event", at), `${changes++}`]
]

const onEffectSql = (write: Write): Path => ({ run: round((at) => sql.unsafe(...write(at))), loads: 0 })

const onDriver = (write: Write): Path => ({
  run: async () => {
    for (let at = 0; at < calls; at++) await pool.query(...write(at))
  },
  loads: 0
})

// Reads

/** The 18 replies to each event. Their loads send no query, so that only the cache's work counts. */
const replies = new Map(
  Array.from({ length: calls }, (_, event) => [
    idOf("event", 3000 + event),
    Array.from({ length: 18 }, (_, at) => ({
      member_id: Row.Id.make(idOf("member", 5 * event + at)),
      user_id: Row.Id.make(idOf("user", 5 * event + at)),
      name: `Member number ${at}`,
      avatar: `https://example.org/avatars/${at}.png`,
      answer: "yes" as const,
      note: null
    }))
  ])
)
const events = [...replies.keys()]
let loads = 0

const repliesOn = (cache: Cache, name: string) =>
  cache.query!(
    name,
    Schema.Array(Schema.Struct({ ...Row.Reply.fields, user_id: Row.Id })),
    (event: string) => [["replies", "event_id", event]],
    (event: string) => {
      loads++
      const rows = replies.get(event)!
      const [members, users] = [rows.map(({ member_id }) => member_id), rows.map(({ user_id }) => user_id)]
      const named = Effect.succeed([
        ["members", "id", members],
        ["users", "id", users]
      ] as const)
      return Effect.as(cache.reads(named), rows)
    }
  )

type Read = ReturnType<typeof repliesOn>

const changeReplies = `update replies set note = $1 where (event_id, member_id) in (
  select distinct on (event_id) event_id, member_id from replies where event_id between $2::uuid and $3::uuid)`

const miss = (read: Read): Path => ({
  prepare: () => pool.query(changeReplies, [`${changes++}`, events[0], events.at(-1)]),
  run: round((at) => NearCache.together(read(events[at]!))),
  loads: 1
})

const sixHits = (read: Read): Path => {
  const request = Effect.fnUntraced(function* (first: number) {
    for (let at = first; at < first + 6; at++) yield* read(events[at % calls]!)
  })
  const run = round((at) => NearCache.together(request(at)))
  return { prepare: run, run, loads: 0 }
}

const [readLocal, readShared] = [repliesOn(local, "local"), repliesOn(shared, "shared")]

const paths: Readonly<Record<string, Path>> = {
  "a write without a note": onEffectSql(withoutNote),
  "a write with a note": onEffectSql(withNote),
  "a write without a note, on pg": onDriver(withoutNote),
  "a write with a note, on pg": onDriver(withNote),
  "a local miss": miss(readLocal),
  "a shared miss": miss(readShared),
  "six local hits": sixHits(readLocal),
  "six shared hits": sixHits(readShared)
}

const measures = {
  bytes: async (run: Path["run"]) => {
    const allocated = meterHeap()
    await run()
    return allocated() / calls
  },
  counts: async (run: Path["run"]) => {
    // This module starts V8's profiler, so counts are asked for last.
    const { countsOf } = await import("../budget/inspection.js")
    const { fibers, scopes, timers } = await countsOf(place, run)
    return [fibers, scopes, timers].map((count) => count / calls)
  }
}

process.on("message", async ({ label, measure }: Message) => {
  const path = paths[label]!
  await path.prepare?.()
  loads = 0
  const result = await measures[measure](path.run)
  equal(loads, path.loads * calls, `the loads of "${label}"`)
  process.send!(result)
})
process.on("disconnect", () => process.exit())
process.send!(Object.keys(paths))
