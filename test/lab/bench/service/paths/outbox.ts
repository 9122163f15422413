/** A process that takes the outbox's paths: a writer's wait, a miss and a confirmed hit. `rounds.ts` says how it is asked. */

import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as SqlClient from "effect/sql/SqlClient"
import * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import { urlOfDatabase } from "../../calls/Place.ts"
import * as Ghostdb from "../caches/ghostdb.ts"
import { idOf } from "../data.ts"
import { readsOn } from "./reads.ts"
import { answer, calls, type Path, place, roundsOn } from "./rounds.ts"

const [local, shared] = [Ghostdb.local(place), Ghostdb.query(place)]
const runtime = ManagedRuntime.make(local.layer)
// A client is a function, and a promise would look for its `then`.
const { sql } = await runtime.runPromise(Effect.map(SqlClient.SqlClient, (sql) => ({ sql })))
const pool = Outbox.driver(new pg.Pool({ connectionString: urlOfDatabase(place), idleTimeoutMillis: 0 }))

const round = roundsOn(runtime)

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

const [ofLocal, ofShared] = [readsOn(local, "local", round, pool), readsOn(shared, "shared", round, pool)]

answer({
  "a write without a note": onEffectSql(withoutNote),
  "a write with a note": onEffectSql(withNote),
  "a write without a note, on pg": onDriver(withoutNote),
  "a write with a note, on pg": onDriver(withNote),
  "a local miss": ofLocal.miss,
  "a shared miss": ofShared.miss,
  "six local hits": ofLocal.hits(6),
  "six shared hits": ofShared.hits(6)
})
