/** Clients of Effect's HTTP server hang up during its writes to PostgreSQL, and the server gets a SIGTERM under load. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { request } from "node:http"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import pg from "pg"
import * as RedisPrograms from "../../redis/programs.ts"
import { freePort, start } from "../../redis/servers.ts"
import * as Postgres from "../../support/postgres.ts"
import { program } from "../../support/program.ts"

const names = GhostDB.store("name", Schema.String, { ttl: "1 hour" })

/** Each user is renamed once, so that no later write makes up for a lost invalidation. */
const ids = Array.from({ length: 100 }, (_, id) => `${id}`)

/** The server gets its signal when this user's request has been sent. */
const lastBeforeSignal = "70"

/** Starts the service, and gives its port. */
const serve = (args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const child = yield* Effect.acquireRelease(
      Effect.sync(() =>
        spawn(process.execPath, [program("rename-server"), ...args], { stdio: ["ignore", "pipe", "inherit"] })
      ),
      (child) => Effect.sync(() => child.kill("SIGKILL"))
    )
    const exit = once(child, "exit")
    const [line] = yield* Effect.promise(() => once(child.stdout, "data"))
    child.stdout.resume()
    return { child, ended: Effect.promise(() => exit), port: Number(/port (\d+)/.exec(`${line}`)?.[1]) }
  })

/**
 * Asks for a rename. Two clients in three hang up within 100 ms. The others wait a second, since a server that shuts down
 * may leave them unanswered.
 */
const rename = (port: number, id: string, onSent: () => void) =>
  Effect.callback<void>((resume) => {
    const sent = request({ host: "127.0.0.1", port, path: `/${id}`, method: "POST", agent: false })
    sent.on("response", (response) => response.resume()).on("error", () => {})
    sent.on("close", () => resume(Effect.void))
    sent.end(() => {
      onSent()
      setTimeout(() => sent.destroy(), Number(id) % 3 > 0 ? (Number(id) * 37) % 100 : 1000)
    })
  })

/** Gives the number of rows that have changed, and of those that have kept their old entry. */
const run = (database: pg.Pool, args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const query = (text: string, ...values: Array<unknown>) =>
      Effect.promise(async () => (await database.query<{ id: string; name: string }>(text, values)).rows)
    const read = names.getOrElseMany(ids, (missing) =>
      Effect.map(query("select * from users where id = any($1)", missing), (rows) =>
        rows.map(({ id, name }) => [id, name] as const)
      )
    )
    yield* query("drop table if exists users")
    yield* query("create table users as select id::text, 'old' as name from generate_series(0, 99) as id")
    yield* Effect.all([GhostDB.flush, read])

    const { child, ended, port } = yield* serve(args)
    // An invalidation that overtakes its write lets this reader cache the old row again.
    const reader = yield* Effect.forkChild(Effect.forever(Effect.delay(read, 5)))
    const signal = (id: string) => () => id === lastBeforeSignal && setTimeout(() => child.kill("SIGTERM"), 20)
    yield* Effect.forEach(ids, (id) => rename(port, id, signal(id)), { concurrency: 6 })
    yield* ended
    const running = query("select from pg_stat_activity where state = 'active' and query like 'update%'")
    yield* Effect.repeat(running, { until: ({ length }) => length === 0 })
    yield* Fiber.interrupt(reader)

    const [changed, cached] = [yield* query("select * from users where name = 'new'"), yield* read]
    return { changed: changed.length, old: changed.filter(({ id }) => cached.get(id) !== "new").length }
  }).pipe(Effect.scoped)

describe.skipIf(!Postgres.isInstalled || !RedisPrograms.isInstalled)("hang-ups and a SIGTERM", () => {
  for (const driver of ["Effect SQL", "a promise"]) {
    it.live(`leave old entries after a delete, and none after invalidating, through ${driver}`, () =>
      Effect.gen(function* () {
        const { url } = yield* Postgres.start()
        const cache = `redis://127.0.0.1:${(yield* Effect.flatMap(freePort, start)).port}`
        const database = yield* Effect.acquireRelease(
          Effect.sync(() => new pg.Pool({ connectionString: url })),
          (pool) => Effect.promise(() => pool.end())
        )
        const runWith = (form: string) =>
          Effect.provide(run(database, [url, cache, driver, form]), Redis.layer({ url: cache }))

        const { changed, old } = yield* runWith("invalidating")
        expect(changed).toBeGreaterThan(20)
        expect(old).toBe(0)

        let lost = 0
        for (let round = 0; round < 5 && lost === 0; round++) lost = (yield* runWith("delete")).old
        expect(lost).toBeGreaterThan(0)
      })
    )
  }
})
