/** The incidents in which PostgreSQL works but is overloaded. The cache is needed most then, and must not add to it. */
import { Effect, Fiber } from "effect"
import { expect } from "vitest"
import { connect, queryAt } from "../../support/plainSql.ts"
import { poll } from "../../support/until.ts"
import { type Cache, nodes, redis } from "../caches.ts"
import type { Incident, Scene, Step } from "../Incident.ts"
import * as SlowProxy from "../SlowProxy.ts"

const on = { nodes, Redis: redis }

/** The most queries that a layer may have on its pool, running or waiting for a connection. */
const maxQueries = 4

/** The connections of the application's pool in both set-ups. */
const poolSize = 10

/** Runs an overload, and asserts that the unwritten table keeps its hits and that the layers' queries stay bounded. */
const withstand = ({ database, processes }: Scene<Cache>, overload: Step) =>
  Effect.gen(function* () {
    yield* database.untilApplied
    for (const { get, name } of processes)
      yield* poll(get("unwrittenHit"), Boolean, `${name} caches the unwritten table`)
    const expectHits = Effect.forEach(processes, ({ get, name }) =>
      Effect.map(get("unwrittenHit"), (hit) => expect(hit, `a hit of the unwritten table in ${name}`).toBe(1))
    )
    yield* Effect.raceFirst(overload, Effect.forever(Effect.delay(expectHits, 50)))
    for (const { get, name } of processes) {
      const most = yield* get("mostQueries")
      expect(most, `the most queries of the layer in ${name}`).toBeGreaterThan(0)
      expect(most, `the most queries of the layer in ${name}`).toBeLessThanOrEqual(maxQueries)
    }
  })

const slow: Incident = {
  on,
  name: "PostgreSQL answers 200 ms late, under steady writes",
  run: (scene) =>
    Effect.gen(function* () {
      const { database, replace, serve, untilCached, writeSteadily } = scene
      const proxy = yield* SlowProxy.before(database.url)
      for (const at of [0, 1] as const) yield* replace(at, { DATABASE_URL: proxy.url })
      yield* untilCached
      const overload = Effect.gen(function* () {
        proxy.delayBy(200)
        const began = performance.now()
        yield* queryAt(proxy.url, "select")
        expect(performance.now() - began).toBeGreaterThan(200)
        // A queue that grows needs some time to reach the five seconds of the timeouts.
        yield* Effect.all([writeSteadily(20), Effect.andThen(serve, serve)], { concurrency: 2 })
        proxy.delayBy(0)
      })
      yield* withstand(scene, overload)
    })
}

/** The queries are slow because they wait for a lock, so they last exactly as long as the incident. */
const fillPools = ({ database, processes, serve }: Scene<Cache>) =>
  Effect.gen(function* () {
    const lock = (table: string, mode: string) =>
      Effect.gen(function* () {
        const query = yield* connect(database.adminUrl)
        yield* query(`begin; lock ${table} in ${mode} mode`)
        const waiting = query(`select from pg_locks where relation = '${table}'::regclass and not granted`)
        const untilWaiting = (each: number) =>
          poll(waiting, ({ length }) => length === each * processes.length, `${each} of each pool wait for ${table}`)
        return { untilWaiting, release: query("commit") }
      })
    // A write of each process commits just as the pool fills, so a slow query gets its connection.
    const todos = yield* lock("todos", "share")
    yield* todos.untilWaiting(1)
    const archive = yield* lock("archive", "access exclusive")
    const queries = processes.flatMap(({ get }) => Array.from({ length: poolSize }, () => get("readArchive")))
    const querying = yield* Effect.forkChild(Effect.all(queries, { concurrency: "unbounded" }))
    yield* archive.untilWaiting(poolSize - 1)
    yield* todos.release
    yield* archive.untilWaiting(poolSize)

    // Requests wait for the pool, so it stays full for a set time: more than the five seconds of all timeouts.
    const serving = yield* Effect.forkChild(serve)
    yield* Effect.sleep("7 seconds")
    // The notes of another program are applied meanwhile.
    yield* database.query("insert into todos(org_id) values (-1); delete from todos where org_id = -1")
    yield* database.untilApplied
    yield* archive.release
    yield* Fiber.join(querying)
    yield* Fiber.join(serving)
  }).pipe(Effect.scoped)

const fullPool: Incident = {
  on,
  name: "slow queries fill the application's pool",
  mayFail: ["read", "write"],
  run: (scene) => withstand(scene, fillPools(scene))
}

export const all = [slow, fullPool]
