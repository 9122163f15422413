/** Several processes meet a restart of their database, or the start of another process. What do they load again? */
// @ts-nocheck: The drivers' support has no types.
import { execFileSync } from "node:child_process"
import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Option, Schedule, Schema, Scope } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import * as RedisPrograms from "../../../redis/programs.ts"
import * as RedisServers from "../../../redis/servers.ts"
import * as CountingProxy from "../../../support/CountingProxy.ts"
import { patient } from "../../../support/patient.ts"
import { freePort } from "../../../support/ports.ts"
import * as Postgres from "../../../support/postgres.ts"
import { until } from "../../../support/until.ts"
import { items, pgClient, pgPool, promised, schema, startIdle, withCache } from "../../../tables/driver/support.ts"
import { isStarted, noPolls } from "../../support.ts"
import { withLimits } from "../../timeLimits.ts"

const ids = [1, 2, 3]

const names = GhostDB.store("name", Schema.String, { key: Schema.Number, ttl: "1 day", readTimeout: "1 minute" })

const retried = (run) => Effect.orDie(Effect.retry(Effect.tryPromise(run), Schedule.spaced(20)))

const run = (server, ...statements) =>
  Effect.scoped(
    Effect.flatMap(pgClient(server.url), (client) =>
      Effect.forEach(statements, (statement) => promised(() => client.query(statement)))
    )
  )

/** A migrated server that can be stopped, and started again at its address. `signal` says how it will stop. */
const serverOn = (data) =>
  Effect.gen(function* () {
    const [folder, port] = [yield* data, yield* freePort]
    let scope = yield* Scope.make()
    const stop = Effect.suspend(() => Scope.close(scope, Exit.void))
    yield* Effect.addFinalizer(() => stop)
    const start = (signal = "SIGINT", settings = {}) =>
      Effect.gen(function* () {
        yield* stop
        scope = yield* Scope.make()
        return yield* Scope.provide(Postgres.serve(folder, { port: `${port}`, ...settings }, signal), scope)
      })
    const server = yield* start()
    yield* run(server, schema, Outbox.migration([items]), "delete from ghostdb.ghostdb_outbox")
    yield* run(
      server,
      "create role app login; grant usage on schema ghostdb to app",
      "grant all on items, ghostdb.ghostdb_outbox to app"
    )
    const shell = (line) => Effect.sync(() => execFileSync("sh", ["-c", line], { cwd: folder, ...Postgres.user }))
    return {
      ...server,
      folder,
      start,
      restart: start(),
      crash: Effect.all([start("SIGQUIT"), run(server, "update owners set id = id"), start()]),
      save: Effect.all([stop, shell("cp -a data copy"), start()]),
      restore: Effect.all([stop, shell("rm -r data && mv copy data"), start()])
    }
  })

const database = serverOn(Postgres.copied)

const ofCluster = Effect.flatMap(TestCluster, (cluster) => cluster.client(patient))

/** A process with its own pools and client, whose layer looks at the database only when it waits for records. */
const service = ({ url }, options = {}, connect = ofCluster, table = items) =>
  Effect.gen(function* () {
    const asApp = url.replace("postgres@", "app@")
    const [pool, driver, client] = [yield* pgPool(asApp), yield* pgPool(asApp), yield* connect]
    const own = Effect.provideService(GhostDB, client)
    let loads = 0
    const load = (id) =>
      Effect.gen(function* () {
        yield* Outbox.reads(table === items ? items.where({ id }) : table.all)
        loads++
        return (yield* retried(() => pool.query("select name from items where id = $1", [id]))).rows[0].name
      })
    const read = own(Effect.forEach(ids, (id) => names.getOrElse(id, load(id))))
    const countLoads = Effect.suspend(() => {
      const before = loads
      return Effect.map(read, () => loads - before)
    })
    const { isSlow, ...rest } = options
    yield* own(
      isSlow
        ? withLimits({ startup: 50 }, Layer.build(Outbox.layer([table], { ...noPolls, driver })))
        : startIdle({ driver, ...rest }, [table])
    )
    return {
      countLoads,
      name: Effect.map(read, ([first]) => first),
      warm: until(Effect.map(countLoads, (loads) => loads === 0)),
      isStarted: own(isStarted),
      /** A statement that changes the catalog makes the layer check it. */
      check: retried(() => Outbox.driver(pool).query("create temp table a (); drop table a")),
      look: until(Effect.isSuccess(own(Outbox.awaitApplied)))
    }
  })

const rename = "update items set name = 'new'"

const inTest = (test) => withCache((log) => Effect.gen(() => test(log)))

/** The loads of a process that starts, reads and ends. */
const ofShortLife = (server, options) =>
  Effect.scoped(Effect.flatMap(service(server, options), ({ countLoads, warm }) => Effect.tap(countLoads, () => warm)))

it("trustRestarts is a boolean", () => {
  assert.throws(() => Outbox.layer([items], { trustRestarts: "false" }), /trustRestarts is true or false/)
})

describe.skipIf(!Postgres.isInstalled)("with several processes", () => {
  it.live("one event costs one invalidation", () =>
    inTest(function* () {
      const server = yield* database
      const all = yield* Effect.forEach(ids, () => service(server))
      const events = {
        "a restart": server.restart,
        "a crash": server.crash,
        "a restore in place": Effect.andThen(server.save, server.restore)
      }
      for (const [name, event] of Object.entries(events)) {
        yield* Effect.andThen(all[0].warm, event)
        const loads = yield* Effect.forEach(all, ({ look }) =>
          Effect.tap(Effect.andThen(look, all[0].countLoads), () => all[0].warm)
        )
        assert.deepStrictEqual(loads, [ids.length, 0, 0], name)
      }
    })
  )

  it.live("a change without a record costs one invalidation too", () =>
    inTest(function* () {
      const server = yield* database
      const reader = yield* service(server)
      yield* reader.warm
      yield* run(server, "alter table items disable trigger all", rename, "alter table items enable trigger all")
      assert.strictEqual(yield* ofShortLife(server), ids.length)
      yield* reader.check
      assert.deepStrictEqual([yield* reader.countLoads, yield* reader.name], [0, "new"])
    })
  )

  for (const trustRestarts of [false, true]) {
    it.live(`a process that changes databases late leaves no old value, with trustRestarts: ${trustRestarts}`, () =>
      inTest(function* () {
        const old = yield* database
        const promoted = yield* Postgres.replicaOf(old)
        yield* run(promoted, "select pg_promote()")
        const address = { port: old.port, url: old.url }
        const late = yield* service((yield* CountingProxy.before(address)).server, { trustRestarts })
        yield* Effect.andThen(run(old, rename), late.look)
        const early = yield* service(promoted, { trustRestarts })
        assert.strictEqual(yield* Effect.andThen(late.warm, early.name), "old")
        // A process without a layer cannot tell the databases apart.
        const stored = Effect.provideService(Effect.map(names.get(1), Option.getOrNull), GhostDB, yield* ofCluster)
        assert.strictEqual(yield* Effect.andThen(late.warm, stored), "new")

        address.port = promoted.port
        yield* Effect.andThen(old.restart, late.look)
        assert.deepStrictEqual([yield* stored, yield* early.name], [null, "old"])
      })
    )
  }

  describe("trustRestarts", () => {
    const options = { trustRestarts: true }

    it.live("keeps the entries through clean restarts, also through the first after a crash", () =>
      inTest(function* () {
        const server = yield* database
        const running = yield* service(server, options)
        const loadsAfter = (event) =>
          Effect.all([running.warm, event, ofShortLife(server, options), running.look, running.countLoads]).pipe(
            Effect.map(([, , ofNew, , ofRunning]) => ofNew + ofRunning)
          )
        const events = [server.restart, server.crash, server.restart, server.crash, server.restart]
        assert.deepStrictEqual(yield* Effect.forEach(events, loadsAfter), [0, ids.length, 0, ids.length, 0])
      })
    )

    it.live("follows a failover, another cluster and another branch, also after a clean restart", () =>
      inTest(function* () {
        const [server, other] = [yield* database, yield* serverOn(Postgres.initialized)]
        const promote = Effect.gen(function* () {
          yield* Effect.sync(() => execFileSync("touch", ["data/standby.signal"], { cwd: server.folder }))
          yield* Effect.all([server.restart, run(server, "select pg_promote()"), server.restart])
          return server
        })
        yield* ofShortLife(server, options)
        for (const next of [
          Effect.succeed(other),
          Effect.succeed(server),
          promote,
          server.start("SIGINT", { "neon.timeline_id": "b" })
        ]) {
          assert.strictEqual(yield* ofShortLife(yield* next, options), ids.length)
        }
      })
    )

    it.live("warns if the server refuses a function that tells a failover", () =>
      inTest(function* (log) {
        const server = yield* database
        const hasWarned = Effect.map(ofShortLife(server, options), () => /refuses pg_control_system/.test(log.join()))
        assert.isFalse(yield* hasWarned)
        yield* run(server, "revoke execute on function pg_current_wal_lsn() from public")
        assert.isTrue(yield* hasWarned)
      })
    )

    it.live("follows an old copy whose transaction ids show it to a running process", () =>
      inTest(function* () {
        const server = yield* database
        yield* Effect.andThen(server.save, run(server, ...Array(10).fill(rename)))
        const running = yield* service(server, options)
        yield* Effect.all([running.warm, server.restore, running.look])
        assert.strictEqual(yield* running.name, "old")
      })
    )
  })

  for (const cache of ["nodes", "Redis"]) {
    it.live.skipIf(cache === "Redis" && !RedisPrograms.isInstalled)(`a slow start spoils no entry, on ${cache}`, () =>
      inTest(function* () {
        const server = yield* database
        const redis = cache === "Redis" && (yield* RedisServers.start(yield* freePort))
        const connect = redis
          ? Effect.map(Layer.build(Redis.layer({ ...patient, url: RedisServers.urlOf(redis) })), Context.get(GhostDB))
          : ofCluster
        // The second declaration is that of a deploy whose loads have other tags.
        const tables = [items, Outbox.table("items")]
        yield* run(server, Outbox.migration(tables))
        yield* Effect.scoped(service(server, {}, connect, tables[1]))
        const running = yield* service(server, {}, connect)
        for (const table of tables) {
          yield* running.warm
          // The record of an unread row is leased to another process, so the start waits for it.
          yield* run(server, `${rename} where id = 20; update ghostdb.ghostdb_outbox set due = 'infinity'`)
          const starting = yield* service(server, { isSlow: true }, connect, table)
          assert.strictEqual(yield* Effect.andThen(starting.countLoads, running.countLoads), 0)
          yield* Effect.andThen(run(server, "delete from ghostdb.ghostdb_outbox"), starting.isStarted)
        }
      })
    )
  }
})
