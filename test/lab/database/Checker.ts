/** Sets up the tables and a cache, starts the workers, and collects what they report. */
import { fork } from "node:child_process"
import { PgClient } from "@effect/sql-pg"
import { Context, Effect, Layer, Redacted, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, NodeServer } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as RedisServers from "../../redis/servers.ts"
import * as Postgres from "../../support/postgres.ts"
import type { Audit } from "../fresh/alarms.ts"
import { type Assignment, type Event, now, Row } from "./events.ts"
import * as Gates from "./Gates.ts"
import { judge, judgeAudits } from "./judge.ts"
import { modes, quietRows, rowsOf } from "./modes.ts"
import { rulesOf } from "./Repository.ts"
import { releasedWorker } from "./released.ts"

export interface Settings {
  readonly mode: string
  readonly cache: "nodes" | "redis"
  readonly isTracked: boolean
  readonly seed: number
  readonly processes: number
  /** False takes the outbox away from the modes that have one. */
  readonly hasOutbox?: boolean
  readonly audit?: Audit | undefined
  /** Multiplies the workers' pauses, so that a long run leaves the machine to other work. Default 1. */
  readonly pace?: number
  /** The checker replaces the schemas `public` and `ghostdb` of this server. */
  readonly postgres: Postgres.Server
  /** The file of `worker.ts`, or of its bundle. */
  readonly worker: string
}

/** A trigger lists each version in the transaction that writes it, so the list has exactly what was committed. */
const schemaOf = (rows: number) => [
  "drop schema if exists public, ghostdb cascade",
  "create schema public",
  "create table checker_rows (id int primary key, version int, token text)",
  "create table checker_commits (id int, version int, token text)",
  `create function checker_list() returns trigger language plpgsql as
    'begin insert into checker_commits values (new.id, new.version, new.token); return null; end'`,
  "create trigger list after insert or update on checker_rows for each row execute function checker_list()",
  `insert into checker_rows select id, 0, 'first ' || id from generate_series(0, ${rows - 1}) id`
]

/** For a declared table: a second column to narrow by, and a parent whose new token cascades into a row. */
const cascades = [
  "create table checker_parents as select id, token from checker_rows",
  "alter table checker_parents add primary key (id), add unique (token)",
  "alter table checker_rows add alias int, add parent text references checker_parents (token) on update cascade",
  "alter table checker_rows disable trigger list",
  "update checker_rows set alias = id, parent = token",
  "alter table checker_rows enable trigger list",
  `create function checker_follow() returns trigger language plpgsql as
    'begin new.version := old.version + 1; new.token := new.parent; return new; end'`,
  "create trigger follow before update of parent on checker_rows for each row execute function checker_follow()"
]

const caches = {
  nodes: Effect.map(
    Effect.forEach([1, 2, 3], () => Effect.orDie(NodeServer.make({ port: 0 }))),
    (nodes): Assignment["cache"] => ({ nodes: nodes.map(({ address }) => address) })
  ),
  redis: Effect.map(
    Effect.flatMap(RedisServers.freePort, (port) => RedisServers.start(port)),
    ({ port }): Assignment["cache"] => ({ redis: `redis://127.0.0.1:${port}` })
  )
}

/** Notes each version when it appears in the table: a writer that was killed, or is another program, reports nothing. */
const watchCommits = (sql: SqlClient.SqlClient, note: (event: Event) => void) => {
  const seen = new Map<number, string>()
  return Effect.gen(function* () {
    for (const { id, token } of yield* sql<Row>`select * from checker_rows`) {
      if (seen.get(id) !== token) note({ kind: "ended", at: now(), token })
      seen.set(id, token)
    }
    yield* Effect.sleep(50)
  }).pipe(Effect.forever)
}

/** Notes each version when the outbox has no note of its row. One statement sees the rows and the notes of one moment. */
const watchNotes = (sql: SqlClient.SqlClient, note: (event: Event) => void) => {
  const seen = new Map<number, string>()
  return Effect.gen(function* () {
    const rows = yield* sql<Row>`select * from checker_rows where id not in
      (select (jsonb_path_query(data, 'lax $.*') #>> '{}')::int from ghostdb.ghostdb_outbox)`
    for (const { id, token } of rows) {
      if (seen.get(id) !== token) note({ kind: "drained", at: now(), token })
      seen.set(id, token)
    }
    yield* Effect.sleep(50)
  }).pipe(Effect.forever)
}

/** Runs a mode until the scope closes. `verdict` judges all that has happened so far, and dies if a part of the run has failed. */
export const start = (settings: Settings) =>
  Effect.gen(function* () {
    const mode = modes[settings.mode]!
    const databaseUrl = settings.postgres.url
    const sql = Context.get(
      yield* Layer.build(PgClient.layer({ url: Redacted.make(databaseUrl) })),
      SqlClient.SqlClient
    )
    const isAudited = settings.audit !== undefined
    const rows = rowsOf(mode) + (isAudited ? quietRows : 0)
    for (const statement of [...schemaOf(rows), ...(mode.columns ? cascades : [])]) yield* sql.unsafe(statement)
    const hasOutbox = (mode.grace !== undefined || mode.hasRulesOnly === true) && settings.hasOutbox !== false
    if (hasOutbox)
      yield* sql.unsafe(Outbox.migration(rulesOf(GhostDB.forSchema(Row, { prefix: "", key: Schema.Number }), mode)))
    const replicaUrl =
      mode.replicaLag === undefined ? undefined : (yield* Postgres.replicaOf(settings.postgres, mode.replicaLag)).url
    const direct = yield* caches[settings.cache]
    const { cache, cutCache } = mode.failOpen
      ? yield* Gates.before(direct)
      : { cache: direct, cutCache: () => Effect.die(new Error("the mode has no gates")) }

    const events: Array<Event> = []
    let hits = 0
    const note = (event: Event) => {
      events.push(event)
      if (event.kind === "hit") hits++
    }
    const untilHits = (count: number) =>
      Effect.gen(function* () {
        const enough = hits + count
        while (hits < enough) yield* Effect.sleep(50)
      })
    let failure: unknown
    let started = 0
    const startWorker = (changes: Partial<Assignment>, file = settings.worker) =>
      Effect.gen(function* () {
        const seed = settings.seed * 1000 + started++
        const usual = {
          mode: settings.mode,
          seed,
          databaseUrl,
          cache,
          isTracked: settings.isTracked,
          hasOutbox,
          columns: mode.columns,
          audit: settings.audit,
          pace: settings.pace ?? 1,
          replicaUrl
        }
        const assignment: Assignment = { ...usual, readers: 4, writers: 3, ...changes }
        const child = yield* Effect.acquireRelease(
          Effect.sync(() => fork(file, [JSON.stringify(assignment)])),
          (child) => Effect.sync(() => child.kill("SIGKILL"))
        )
        yield* Effect.callback<void>((resume) => {
          child.on("message", (some: ReadonlyArray<Event>) => some.forEach(note))
          child.once("message", () => resume(Effect.void))
          child.once("exit", (code) => {
            if (!child.killed) failure = new Error(`a worker has ended with ${code}`)
            resume(Effect.void)
          })
        })
      })
    const inBackground = <R>(work: Effect.Effect<unknown, unknown, R>) =>
      Effect.forkScoped(
        Effect.catch(work, (error) =>
          Effect.sync(() => {
            failure = error
          })
        )
      )

    const workers = Array.from({ length: settings.processes }, () => startWorker({}))
    if (mode.hasNeighbours) {
      const file = yield* releasedWorker
      workers.push(...workers.map(() => startWorker({ mode: "tables" }, file)))
    }
    yield* Effect.all(workers, { concurrency: "unbounded" })
    if (mode.grace !== undefined) yield* inBackground(watchCommits(sql, note))
    if (hasOutbox) yield* inBackground(watchNotes(sql, note))
    const scene = { sql, note, isAudited, cutCache, startWorker, untilHits }
    if (mode.disturb !== undefined) yield* inBackground(mode.disturb(scene))

    const verdict = Effect.gen(function* () {
      if (failure !== undefined) return yield* Effect.die(failure)
      const soFar = events.slice()
      const committed = yield* sql<Row>`select * from checker_commits order by version`
      return { ...judge(soFar, committed, mode.grace), audits: judgeAudits(soFar, committed) }
    })
    return { verdict }
  })
