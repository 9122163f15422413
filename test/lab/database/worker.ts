/** One process of the service. It reads and writes rows at random, and reports what it sees to the checker. */
import { randomUUID } from "node:crypto"
import { PgClient } from "@effect/sql-pg"
import { Cause, Context, Effect, Layer, Logger, Redacted, Schedule, Stream } from "effect"
import { SqlClient } from "effect/sql"
import { Client, GhostDB, SocketTransport, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import pg from "pg"
import postgres from "postgres"
import { alarmIn } from "../fresh/alarms.ts"
import { type Assignment, type Event, forgotten, now } from "./events.ts"
import { forgetting, modes, quietRows, rowsOf } from "./modes.ts"
import * as Repository from "./Repository.ts"

const assignment: Assignment = JSON.parse(process.argv[2]!)
const mode = { ...modes[assignment.mode]!, columns: assignment.columns, isAudited: assignment.audit !== undefined }

let state = assignment.seed
const below = (limit: number) => {
  state = (Math.imul(state, 1664525) + 1013904223) >>> 0
  return Math.floor((state / 2 ** 32) * limit)
}

const anyRow = () => (mode.isAudited && below(2) === 0 ? rowsOf(mode) + below(quietRows) : below(rowsOf(mode)))

const events: Array<Event> = []
const note = (event: Event) => Effect.sync(() => void events.push(event))
const logger = Logger.make(({ message }) => {
  const alarm = alarmIn(String(message), now())
  events.push(alarm === undefined ? { kind: "trouble", what: String(message).slice(0, 100) } : { kind: "alarm", alarm })
})

/** Describes an error by its innermost cause, because a `SqlError` itself only says that a statement has failed. */
const reasonOf = (error: unknown): string =>
  error instanceof Error && error.cause !== undefined ? reasonOf(error.cause) : String(error).split("\n")[0]!

let audited = 0
const noteAudits = Effect.flatMap(GhostDB.storeStats, (stores) => {
  const before = audited
  audited = stores.reduce((sum, store) => sum + (store.audited ?? 0), 0)
  return note({ kind: "audited", count: audited - before })
})

// A busy machine must not look like an outage, and the judge of alarms needs their keys.
const usual = { attemptTimeout: "30 seconds", deadline: "1 minute", keysInLogs: true } as const
// Clients that fail open give up soon, so that they drop their writes in an outage. They use no fallback nodes: when the
// gates open one after another, those would make the exception that the guide lists for a partition.
const onRedis = mode.failOpen ? ({ failOpen: true, deadline: "300 millis" } as const) : {}
const onNodes = mode.failOpen ? ({ failOpen: true, retry: Schedule.recurs(0), failover: "none" } as const) : {}
const cache =
  "redis" in assignment.cache
    ? Redis.layer({ url: assignment.cache.redis, ...usual, ...onRedis })
    : Layer.provide(Client.layer({ nodes: assignment.cache.nodes, ...usual, ...onNodes }), SocketTransport.layer)

const untracked = PgClient.layer({ url: Redacted.make(assignment.databaseUrl), maxConnections: 10 })
const track = Transactions.track(SqlClient.SqlClient, { singleWrites: mode.columns !== undefined })
const database = assignment.isTracked ? track(untracked) : untracked

const work = Effect.gen(function* () {
  const replicas = yield* Effect.forEach(assignment.replicaUrl === undefined ? [] : [assignment.replicaUrl], (url) =>
    Effect.map(Layer.build(PgClient.layer({ url: Redacted.make(url) })), Context.get(SqlClient.SqlClient))
  )
  const hook = <D extends Outbox.Driver>(driver: D) => (mode.hasHook ? Outbox.driver(driver) : driver)
  // With the hook, the writers fill their pool.
  const pool = hook(new pg.Pool({ connectionString: assignment.databaseUrl, max: mode.hasHook ? 2 : 10 }))
  const templates = hook(postgres(assignment.databaseUrl, { max: 2 }))
  const repository = yield* Repository.make(mode, below, note, { pool, templates }, replicas[0])
  const rules = assignment.hasOutbox ? Repository.rulesOf(repository.store, mode) : []
  const driver = new pg.Pool({ connectionString: assignment.databaseUrl, max: 2 })
  if (mode.hasHook) yield* Layer.build(Outbox.layer(rules, { driver }))
  else yield* Layer.build(Outbox.layer(rules, { replicas }))
  const writeRow = mode.write(repository)

  yield* GhostDB.cacheEvents.pipe(
    Stream.runForEach(({ type }) => (type === "Hit" || type === "Stale" ? note({ kind: "hit" }) : Effect.void)),
    Effect.forkScoped
  )

  const read = Effect.suspend(() => {
    const began = now()
    return Effect.flatMap(repository.byId(anyRow()), (row) => note({ kind: "read", began, row }))
  })
  const write = Effect.suspend(() => {
    const forgets = assignment.audit === "forgetful" && below(100) === 0
    const token = `${forgets ? forgotten : ""}${randomUUID()}`
    const written = (forgets ? forgetting(repository, assignment.hasOutbox) : writeRow)(anyRow(), token)
    return Effect.onExit(written, () => note({ kind: "ended", at: now(), token }))
  })
  const repeated = (step: Effect.Effect<unknown, unknown, GhostDB>, longestPause: number) =>
    step.pipe(
      Effect.catchCause((cause) => note({ kind: "trouble", what: reasonOf(Cause.squash(cause)) })),
      Effect.andThen(repository.pause(longestPause * assignment.pace)),
      Effect.forever,
      Effect.forkScoped
    )

  for (let count = 0; count < assignment.readers; count++) yield* repeated(read, 4)
  for (let count = 0; count < assignment.writers; count++) yield* repeated(write, 20)
  if (mode.isAudited) yield* repeated(noteAudits, 200)
  setInterval(() => process.send!(events.splice(0)), 50)
  return yield* Effect.never
})

process.on("disconnect", () => process.exit(0))
await work.pipe(
  Effect.scoped,
  Effect.provide(Layer.provideMerge(Layer.merge(database, cache), Logger.layer([logger]))),
  Effect.runPromise
)
