/** The cache never harms the application's database: each rule, at the very moment at which it is at stake. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { Readable } from "node:stream"
import { pipeline } from "node:stream/promises"
import { mock } from "node:test"
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import pg from "pg"
import * as Pool from "../../../src/tables/connection/Pool.ts"
import * as Session from "../../../src/tables/connection/Session.ts"
import { Usage } from "../../../src/tables/driver/Hooked.ts"
import { ofPostgresJs } from "../../../src/tables/driver/PostgresJs.ts"
import * as SilentProxy from "../../outbox/SilentProxy.ts"
import { connect, Server, serverLayer } from "../../outbox/support.ts"
import { setLimits, withLimits } from "../../outbox/timeLimits.ts"
import * as RedisPrograms from "../../redis/programs.ts"
import * as RedisServers from "../../redis/servers.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import {
  database,
  drivers,
  exec,
  fill,
  ignore,
  isCached,
  items,
  libraries,
  migrate,
  owners,
  pgClient,
  pgPool,
  postgresJs,
  promised,
  secondPool,
  setUps,
  startIdle,
  unawaited,
  withCache
} from "./support.ts"
import { brief, gaveWay, hang, isStillWaiting, lockNotes, pools, rename, startGated, terminate } from "./troubles.ts"

it("the layer refuses Bun's SQL client by name", () => {
  const sql = Object.assign(() => {}, { unsafe() {}, begin() {}, reserve() {}, options: { adapter: "postgres" } })
  assert.throws(() => Outbox.layer([items], { driver: sql }), /Bun's SQL client/)
  assert.throws(() => Outbox.layer([items], { driver: new pg.Pool(), replicas: [sql] }), /Bun's SQL client/)
})

it.live("a connection whose rollback has failed is closed, since its transaction may still be open", () =>
  Effect.gen(function* () {
    let closed = 0
    const run = (text: string) =>
      text.startsWith("begin") ? Effect.succeed([]) : Effect.fail(new Pool.DriverError({ cause: "timeout" }))
    const abandon = () => {
      closed++
      return "leave"
    }
    yield* Effect.flip(Session.withoutTimeout(Effect.succeed({ run, abandon }))("select"))
    assert.strictEqual(closed, 1)
  })
)

describe.skipIf(!Postgres.isInstalled)("the application's database", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [name, open] of Object.entries(pools)) {
      for (const [how, setUp] of Object.entries(setUps)) {
        it.effect(`${name}, with ${how}: a writer waits for a silent cache until a caller needs its connection`, () =>
          withCache((log) =>
            Effect.gen(function* () {
              const raw = yield* open(yield* database, { max: 1 })
              const db = libraries[name].Kysely(Outbox.driver(raw))
              yield* migrate(raw)
              const { answers, isAsked } = yield* startGated(yield* setUp(raw))
              yield* fill(1)
              const writer = yield* Effect.forkChild(promised(() => db.transaction((tx) => tx.run(rename(1)))))
              const { heal } = yield* Effect.andThen(isAsked, hang)
              assert.isTrue(yield* isStillWaiting(writer))

              const rows = yield* promised(() => db.run("select name from items where id = 1"))
              yield* Fiber.join(writer)
              assert.deepStrictEqual(rows, [{ name: "new" }])
              yield* until(Effect.sync(() => log.some((line) => /stopped waiting.*another caller/.test(line))))
              yield* Effect.all([heal, answers.open, until(Effect.isSuccess(Outbox.awaitApplied))])
              assert.isFalse(yield* isCached(1))
            })
          )
        )
      }

      it.effect(`${name}: a write through the pool gives way only if its caller may hold a connection`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const raw = yield* open(yield* database)
            const db = libraries[name].Drizzle(Outbox.driver(raw))
            yield* migrate(raw)
            const { isAsked } = yield* startGated(yield* secondPool(raw))
            const alone = yield* Effect.forkChild(promised(() => db.run(rename(1))))
            yield* isAsked

            // Two transactions fill the pool, and one of them ends only when a third has got a connection.
            const nested = yield* Effect.forkChild(promised(() => db.transaction(() => db.run(rename(2)))))
            yield* until(promised(async () => (await db.run("select from items where name = 'new'")).length === 2))
            yield* hang
            yield* promised(() => db.transaction(() => db.transaction((tx) => tx.run("select"))))
            yield* Fiber.join(nested)
            assert.isTrue((yield* Effect.timeoutOption(Fiber.await(alone), 100))._tag === "None")
          })
        )
      )

      it.effect(`${name}: a writer in a caller's way goes on waiting while the cache answers`, () =>
        withCache(() =>
          Effect.gen(function* () {
            yield* setLimits({ cache: brief })
            const raw = yield* open(yield* database, { max: 1 })
            const db = libraries[name].Kysely(Outbox.driver(raw))
            yield* migrate(raw)
            const { answers, isAsked } = yield* startGated(yield* secondPool(raw))
            yield* fill(1)
            const write = promised(() => db.run(rename(1)))
            const writer = yield* Effect.forkChild(Effect.andThen(write, isCached(1)))
            yield* isAsked
            const reader = yield* Effect.forkChild(promised(() => db.run("select")))
            assert.isTrue(yield* isStillWaiting(writer))
            yield* answers.open
            assert.isFalse(yield* Fiber.join(writer))
            yield* Fiber.join(reader)
          })
        )
      )

      it.effect(`${name}: on one connection, a read overtakes a waiting write, but errors keep their place`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const url = yield* database
            const raw = yield* open(url)
            yield* migrate(raw)
            const { answers } = yield* startGated(yield* secondPool(raw))
            const one = yield* promised(() => Outbox.driver(raw)[name === "postgres.js" ? "reserve" : "connect"]())
            const order = []
            const send = (text) => {
              const note = () => order.push(text)
              return exec(one, text).then(note, note)
            }
            const write = send(rename(1))
            yield* promised(() => send("select"))
            const failed = ["begin", "select 1 / 0", "commit", "set application_name = 'last'"]
            const later = failed.map(send)
            const last = "select from pg_stat_activity where datname = current_database() and application_name = 'last'"
            const admin = yield* pgClient(url)
            yield* until(promised(async () => (await admin.query(last)).rowCount > 0))
            yield* Effect.all([answers.open, promised(() => Promise.all([write, ...later]))])
            one.release()
            // postgres.js 4 gives an error after later results that arrive with it, also without the hook.
            const kept = ["select", "begin", rename(1), ...failed.slice(1, "batch" in raw ? 2 : undefined)]
            assert.deepStrictEqual(
              order.filter((text) => kept.includes(text)),
              kept
            )
          })
        )
      )

      it.effect(`${name}: a write gives way to an error that is held back behind it`, () =>
        withCache((log) =>
          Effect.gen(function* () {
            const raw = yield* open(yield* database)
            yield* migrate(raw)
            yield* Effect.andThen(startGated(yield* secondPool(raw)), hang)
            const one = yield* promised(() => Outbox.driver(raw)[name === "postgres.js" ? "reserve" : "connect"]())
            const [write, failure] = yield* promised(() =>
              Promise.allSettled([exec(one, rename(1)), exec(one, "select 1 / 0")])
            )
            one.release()
            assert.deepStrictEqual([write.status, failure.reason.code], ["fulfilled", "22012"])
            yield* gaveWay(log)
          })
        )
      )

      it.effect(`${name}: a connection that drops while its write waits ends no process`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const url = yield* database
            const [closed, admin] = [yield* Latch.make(), yield* pgClient(url)]
            const onclose = () => Effect.runSync(closed.open)
            const raw = yield* open(`${url}?application_name=app`, { max: 1, onclose })
            raw.on?.("connect", (client) => client.once("end", onclose))
            const db = libraries[name].Kysely(Outbox.driver(raw))
            yield* migrate(raw)
            const { answers, isAsked } = yield* startGated(yield* open(url))
            const writer = yield* Effect.forkChild(promised(() => db.run(rename(1))))
            yield* isAsked
            yield* terminate(admin, "application_name = 'app'")
            // postgres.js 3 loses a query that it gets between a socket's error and its close, also without the hook.
            yield* Effect.all([closed.await, answers.open, Fiber.join(writer)])
            // postgres.js 3 gives the error of a closed connection to its next query, also without the hook.
            const read = () => db.run("select name from items where id = 1")
            assert.deepStrictEqual(yield* promised(() => exec(raw, "select").then(read, read)), [{ name: "new" }])
          })
        )
      )
    }

    for (const [name, open] of Object.entries({ ...pools, "a Client of pg": pgClient })) {
      it.effect(`${name}: a write waits for all outboxes of its own database, and for no other`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const [url, otherUrl] = [yield* database, yield* database]
            const [driver, other] = [Outbox.driver(yield* open(url)), yield* open(otherUrl)]
            yield* Effect.all([migrate(driver), migrate(other)])
            yield* startIdle({ driver: yield* secondPool(driver) }, [owners])
            // This one has no address, but it has the same database.
            yield* Effect.provideService(
              startIdle({}, [items]),
              SqlClient.SqlClient,
              yield* connect(yield* Server, url.split("/").at(-1))
            )
            const notes = promised(async () => {
              const result = await exec(other, "select from ghostdb.ghostdb_outbox")
              return (result.rows ?? result).length
            })
            const ofOther = yield* Layer.build(TestCluster.layer())
            yield* Effect.provide(startIdle({ driver: other }), ofOther)
            yield* fill(1)

            // Any wait for the other outbox would apply this record.
            yield* promised(() => exec(other, rename(1)))
            yield* promised(() => exec(driver, rename(1)))
            assert.deepStrictEqual([yield* isCached(1), yield* notes], [false, 1])

            // A layer that shares the driver does not hide the others.
            yield* startIdle({ driver }, [owners])
            yield* fill(3)
            yield* promised(() => exec(driver, rename(3)))
            assert.deepStrictEqual([yield* isCached(3), yield* notes], [false, 1])

            // No outbox has this address, so the write waits for all.
            const elsewhere = Outbox.driver(yield* open(otherUrl.replace("127.0.0.1", "localhost")))
            yield* promised(() => exec(elsewhere, rename(2)))
            yield* until(Effect.map(notes, (left) => left === 0))
          })
        )
      )
    }

    it.effect("a writer gives way to a silent cache also while other processes have leased its records", () =>
      withCache((log) =>
        Effect.gen(function* () {
          const raw = yield* pgPool(yield* database, { max: 1 })
          const db = libraries["a Pool of pg"].Kysely(Outbox.driver(raw))
          yield* migrate(raw)
          yield* Effect.andThen(startIdle({ driver: yield* secondPool(raw) }), hang)
          const lease = "update ghostdb.ghostdb_outbox set due = 'infinity'"
          const writer = db.transaction((tx) => tx.run(rename(1)).then(() => tx.run(lease)))
          yield* promised(() => Promise.all([writer, db.run("select")]))
          yield* gaveWay(log)
        })
      )
    )

    it.effect.skipIf(!RedisPrograms.isInstalled)("a writer gives way to a Redis that answers only reads", () =>
      Effect.gen(function* () {
        const redis = yield* RedisServers.start(yield* RedisServers.freePort)
        const test = (log) =>
          Effect.gen(function* () {
            const raw = yield* pgPool(yield* database, { max: 1 })
            const db = libraries["a Pool of pg"].Kysely(Outbox.driver(raw))
            yield* migrate(raw)
            yield* Effect.andThen(startIdle({ driver: yield* secondPool(raw) }), fill(1))
            yield* setLimits({ cache: brief })
            yield* RedisServers.call(redis, "client", "pause", 600_000, "write")
            // The first write blocks its connection for reads too, until the client replaces that connection.
            for (const end = Date.now() + 3000; Date.now() < end;) {
              yield* promised(() => Promise.all([db.run(rename(1)), db.run("select")]))
            }
            yield* Effect.andThen(RedisServers.call(redis, "client", "unpause"), gaveWay(log))
            yield* until(Effect.isSuccess(Outbox.awaitApplied))
            assert.isFalse(yield* isCached(1))
          })
        yield* withCache(test, Redis.layer({ url: RedisServers.urlOf(redis), deadline: "10 minutes" }))
      }).pipe(Effect.scoped)
    )

    it.effect("a replaced connect may give clients that are not wrapped", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const [pool, other] = [Outbox.driver(yield* pgPool(url)), yield* pgPool(url, { max: 1 })]
          pool.connect = (callback) => other.connect(callback)
          yield* migrate(other)
          yield* startIdle({ driver: yield* pgPool(url) })
          for (const id of [1, 2]) {
            yield* Effect.andThen(
              fill(id),
              promised(() => pool.query(rename(id)))
            )
            assert.isFalse(yield* isCached(id))
          }
        })
      )
    )

    it.effect("a write through a replaced connect waits only once, and keeps its place, on a pinned client", () =>
      withCache((log) =>
        Effect.gen(function* () {
          const pool = Outbox.driver(yield* pgPool(yield* database, { max: 1 }))
          yield* migrate(pool)
          yield* startIdle({ driver: pool })
          yield* promised(async () => {
            const client = await pool.connect()
            const { release } = client
            client.release = ignore
            pool.connect = (callback) => callback(undefined, client, ignore)
            const [write, failure] = [pool.query(rename(1)), pool.query("select 1 / 0")]
            await write
            assert.strictEqual(await failure.catch(({ code }) => code), "22012")
            release()
          })
          assert.isEmpty(unawaited(log))
        })
      )
    )

    it.effect("a spy that goes by property descriptors leaves the hook in place", () =>
      Effect.gen(function* () {
        const pool = Outbox.driver(yield* drivers["a Pool of pg"])
        const { connect } = pool
        const spy = mock.method(pool, "connect")
        const client = yield* promised(() => pool.connect())
        const isHooked = client.query !== pg.Client.prototype.query
        client.release()
        assert.include(Reflect.ownKeys(pool), "connect")
        spy.mock.restore()
        assert.notInclude(Reflect.ownKeys(pool), "connect")
        assert.deepStrictEqual([isHooked, pool.connect === connect], [true, true])
      }).pipe(Effect.scoped)
    )

    it.effect.each(["notify", "largeObject"])("a writer gives way to %s of postgres.js", (member) =>
      withCache((log) =>
        Effect.gen(function* () {
          const raw = yield* postgresJs(yield* database, { max: 1 })
          const sql = Outbox.driver(raw)
          yield* migrate(raw)
          const { isAsked } = yield* startGated(yield* secondPool(raw))
          const writer = yield* Effect.forkChild(promised(() => libraries["postgres.js"].Kysely(sql).run(rename(1))))
          const call = () => (member === "notify" ? sql.notify("a", "b") : sql.largeObject().then((one) => one.close()))
          yield* Effect.all([isAsked, hang, promised(call), Fiber.join(writer), gaveWay(log)])
        })
      )
    )

    it.effect("a write through a replaced connect succeeds if its connection drops while it waits", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const [pool, admin] = [Outbox.driver(yield* pgPool(`${url}?application_name=app`)), yield* pgClient(url)]
          const [{ connect }, closed] = [pool, yield* Latch.make()]
          pool.connect = (callback) => connect(callback)
          pool.on("connect", (client) => client.once("end", () => Effect.runSync(closed.open)))
          yield* migrate(admin)
          const { answers, isAsked } = yield* startGated(yield* pgPool(url))
          const writer = yield* Effect.forkChild(promised(() => pool.query(rename(1))))
          yield* Effect.all([isAsked, terminate(admin, "application_name = 'app'"), closed.await, answers.open])
          assert.strictEqual((yield* Fiber.join(writer)).rowCount, 1)
        })
      )
    )

    it.effect("the layer's own pool replaces a silent connection also if pg cannot tell its status", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          yield* migrate(yield* pgPool(url))
          const proxy = yield* SilentProxy.before({ url, port: (yield* Server).port })
          const own = yield* pgPool(proxy.server.url, { max: 1 })
          own.on("connect", (client) => Object.assign(client, { getTransactionStatus: undefined }))
          yield* startIdle({ driver: own })
          proxy.silence()
          proxy.admit()
          yield* withLimits({ query: 100 }, Effect.flip(Outbox.awaitApplied))
          yield* Outbox.awaitApplied
        })
      )
    )

    it.effect("the layer's own pool or client needs no listener for errors, nor does a client whose write waits", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const [own, admin] = [yield* pgPool(`${url}?application_name=layer`), yield* pgClient(url)]
          yield* migrate(admin)

          // An event without a listener throws. pg reports a lost connection twice, and a wait may end in between.
          const [ofLayer, ofWriter] = [yield* pgClient(url), yield* pgClient(url)]
          const lose = (client) => client.emit("error", new Error("lost"))
          yield* Effect.gen(function* () {
            const { answers, isAsked } = yield* startGated(ofLayer.removeAllListeners("error"))
            const client = Outbox.driver(ofWriter.removeAllListeners("error"))
            const writer = yield* Effect.forkChild(promised(() => client.query(rename(1))))
            yield* isAsked
            lose(ofWriter)
            yield* Effect.andThen(answers.open, Fiber.join(writer))
          }).pipe(Effect.scoped)
          for (const client of [ofWriter, ofLayer]) lose(client)

          yield* startIdle({ driver: own.removeAllListeners("error") })
          yield* terminate(admin, "application_name = 'layer'")
          yield* until(Effect.sync(() => own.totalCount === 0))
          yield* Outbox.awaitApplied
        })
      )
    )

    for (const name of ["a Pool of pg", "postgres.js", "a Client of pg"]) {
      const [connect, isRisky] = [drivers[name], name in pools]
      it.effect(`a layer that shares ${name} ${isRisky ? "warns once, with the remedy" : "does not warn"}`, () =>
        withCache((_, ofSharing) =>
          Effect.gen(function* () {
            const raw = yield* connect
            yield* migrate(raw)
            // The application may wrap its driver after the layer has started, or before.
            yield* Effect.scoped(
              Effect.gen(function* () {
                yield* startIdle({ driver: raw })
                assert.isEmpty(ofSharing)
                Outbox.driver(raw)
                if (isRisky) yield* until(Effect.sync(() => ofSharing.length > 0))
              })
            )
            yield* Effect.scoped(startIdle({ driver: raw }))
            yield* startIdle({ driver: yield* secondPool(raw) })
            assert.deepStrictEqual(
              ofSharing.map((line) => /a second pool/.test(line)),
              isRisky ? [true, true] : []
            )
          })
        )
      )
    }

    it.effect("on a shared Client, end() follows the writes before it, and a timeout of pg closes nothing", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          yield* migrate(yield* pgPool(url))
          const raw = new pg.Client({ connectionString: url, pipeline: true })
          const client = yield* promised(() => Outbox.driver(raw).connect())
          const driver = client ?? Outbox.driver(raw)
          assert.isTrue(driver === Outbox.driver(raw))
          yield* startIdle({ driver })
          yield* promised(() => raw.query("create table log (id int)"))
          const { isBlocked, unlock } = yield* lockNotes(url)
          // Only in pipeline mode does a timeout close the connection. Elsewhere it could end the layer's attempt early.
          if (raw.pipeline) raw.connectionParameters.query_timeout = 1
          const waiting = yield* Effect.forkChild(Effect.ignore(Outbox.awaitApplied))
          yield* isBlocked
          raw.connectionParameters.query_timeout = 0
          const write = driver.query("insert into log values (1)").catch(String)
          const stream = { destroyed: false, submit: () => assert.fail("a destroyed stream was sent") }
          driver.query(stream).destroyed = true
          const ended = driver.end()
          yield* unlock
          yield* promised(() => ended)
          // Before pg had a pipeline mode, `end` broke off the running query.
          assert.strictEqual((yield* promised(() => write)).rowCount, raw.pipeline ? 1 : undefined)
          yield* Fiber.join(waiting)
        })
      )
    )

    it.effect.each([0, 1])(
      "a borrowed connection that does not answer in time keeps its session, with a query_timeout of %i",
      (query_timeout) =>
        withCache(() =>
          Effect.gen(function* () {
            const url = yield* database
            const pool = Outbox.driver(yield* pgPool(url, { max: 1 }))
            yield* migrate(pool)
            yield* startIdle({ driver: pool })
            const client = yield* Effect.acquireRelease(
              promised(() => pool.connect()),
              (client) => Effect.sync(() => client.release())
            )
            yield* promised(() => client.query("select pg_advisory_lock(7)"))
            yield* lockNotes(url)
            const write = promised(async () => {
              const sent = client.query("create table log (id int)")
              // pg reads its timeout when it gets a query, so this one applies only to the layer's.
              client.connectionParameters.query_timeout = query_timeout
              await sent
              client.connectionParameters.query_timeout = 0
            })
            yield* withLimits({ statement: 450, query: 500 }, write)
            const { rows } = yield* promised(() => client.query("select pg_advisory_unlock(7) as was_held"))
            assert.deepStrictEqual(rows, [{ was_held: true }])
          })
        )
    )

    for (const isBroken of [false, true])
      it.effect(
        `a reserved connection of postgres.js ${isBroken ? "breaks" : "gets a write"} while the layer has borrowed it`,
        () =>
          withCache(() =>
            Effect.gen(function* () {
              const url = yield* database
              const sql = Outbox.driver(yield* postgresJs(url, { max: 1 }))
              yield* migrate(sql)
              yield* Effect.andThen(startIdle({ driver: sql }), fill(1))
              const reserved = yield* promised(() => sql.reserve())
              const { isBlocked, unlock } = yield* lockNotes(url)
              const first = yield* Effect.forkChild(promised(() => reserved`create table log (id int)`))
              yield* isBlocked
              const write = (on) => on.unsafe(`${rename(1)} returning id`).then((rows) => [...rows])
              const held = isBroken ? undefined : write(reserved)
              if (isBroken) {
                const admin = yield* pgClient(url)
                const end =
                  "select pg_terminate_backend(pid) from pg_stat_activity where wait_event_type = 'Lock' and datname = current_database()"
                yield* promised(() => admin.query(end))
              }
              yield* Effect.andThen(unlock, Fiber.join(first))
              if (isBroken) reserved.release()
              assert.deepStrictEqual(
                [yield* promised(() => held ?? write(sql)), yield* isCached(1)],
                [[{ id: 1 }], false]
              )
              if (!isBroken) reserved.release()
            })
          )
      )

    it.effect("on shared postgres.js, the layer enters neither a COPY nor a transaction that makes a function", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const [sql, other] = [Outbox.driver(yield* postgresJs(url, { max: 1 })), yield* pgClient(url)]
          yield* migrate(sql)
          yield* startIdle({ driver: sql })

          // The lock keeps the COPY from starting while the layer wants to send a query.
          yield* promised(() => other.query("begin; lock owners"))
          const copy = sql`copy owners from stdin`.writable().then((rows) => pipeline(Readable.from(["2\n"]), rows))
          const waiting = yield* Effect.forkChild(Outbox.awaitApplied)
          yield* promised(() => other.query("select pg_sleep(0.1); commit").then(() => copy))
          yield* Fiber.join(waiting)
          assert.lengthOf(yield* promised(() => sql`select from owners`), 2)

          const [{ version }] = yield* promised(() => sql`select current_setting('server_version_num')::int as version`)
          const body = version < 140_000 ? "as 'select 1; '" : "begin atomic select 1; end"
          const timeout = yield* promised(async () => {
            await sql`begin`
            await sql.unsafe(`create function one() returns int language sql ${body}`)
            return sql`show statement_timeout`.values().finally(() => sql`commit`)
          })
          assert.deepStrictEqual([...timeout], [["0"]])
        })
      )
    )

    it.effect("on shared postgres.js, a slow COPY holds up no write while a connection is free", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          // While its last connection is still opening, postgres.js refuses a query beside a COPY.
          const connected = Effect.tap(postgresJs(url), (pool) =>
            promised(async () => (await Promise.all([pool.reserve(), pool.reserve()])).forEach((one) => one.release()))
          )
          const [sql, other] = [Outbox.driver(yield* connected), yield* pgClient(url)]
          yield* migrate(sql)
          yield* startIdle({ driver: sql })
          yield* fill(1)
          yield* promised(() => other.query("select pg_advisory_lock(1)"))
          const copy = sql`copy (select pg_advisory_xact_lock(1)) to stdout`.readable()
          yield* promised(() => sql.unsafe(rename(1)))
          assert.isFalse(yield* isCached(1))

          // The outbox's first query takes the free connection, so its second one could be put behind the COPY.
          const raw = yield* connected
          const { lender, proxy } = ofPostgresJs(raw, new Usage())
          const second = proxy`copy (select pg_advisory_xact_lock(1)) to stdout`.readable()
          const blocked = "select from pg_stat_activity where wait_event = 'advisory' and datname = current_database()"
          yield* until(promised(async () => (await other.query(blocked)).rows.length === 2))
          const [lease, unsafe] = [yield* promised(() => lender.lease()), mock.method(raw, "unsafe")]
          const queries = [lease.query("select 1", []), lease.query("select 2", [])]
          const sentAtOnce = unsafe.mock.callCount()
          yield* promised(() => other.query("select pg_advisory_unlock(1)"))
          yield* promised(() => Promise.all([...queries, ...[copy, second].map(async (one) => (await one).toArray())]))
          assert.strictEqual(sentAtOnce, 1)
        })
      )
    )

    it.effect(
      "a reserved connection of postgres.js hides a failed query's values, and refuses a cursor once closed",
      () =>
        Effect.gen(function* () {
          const url = yield* database
          const closed = yield* Latch.make()
          const raw = yield* postgresJs(`${url}?application_name=app`, { onclose: () => Effect.runSync(closed.open) })
          const sql = yield* promised(() => Outbox.driver(raw).reserve())
          const failureOf = (run) => promised(() => run().then(ignore, (error) => error))
          assert.notInclude(Object.keys(yield* failureOf(() => sql`select ${"secret"}, ${undefined}`)), "args")
          yield* promised(() => sql`select`)
          yield* terminate(yield* pgClient(url), "application_name = 'app'")
          yield* closed.await
          const error = yield* failureOf(async () => {
            for await (const _ of sql`select`.cursor());
          })
          assert.instanceOf(error, Error)
          sql.release()
        }).pipe(Effect.scoped)
    )

    it.effect("the layer runs on a subclass of Pool whose connect takes no callback", () =>
      withCache(() =>
        Effect.gen(function* () {
          class Own extends pg.Pool {
            async connect() {
              return super.connect()
            }
          }
          const url = yield* database
          const [pool, own] = [Outbox.driver(yield* pgPool(url)), new Own({ connectionString: url })]
          yield* Effect.addFinalizer(() => promised(() => own.end()))
          yield* migrate(pool)
          yield* startIdle({ driver: own })
          yield* fill(1)
          yield* promised(() => pool.query(rename(1)))
          assert.isFalse(yield* isCached(1))
        })
      )
    )

    it.effect("a shared pool works with a listener that replaces a client's query, and with another connect", () =>
      withCache((log) =>
        Effect.gen(function* () {
          const [url, seen] = [yield* database, []]
          yield* migrate(yield* pgPool(url))
          const pool = Outbox.driver(yield* pgPool(url, { max: 1 })).on("connect", (client) => {
            const { query } = client
            client.query = (text, ...rest) => {
              const result = query.call(client, `/* app */ ${text}`, ...rest)
              seen.push(text.slice(0, 8))
              return result?.then((one) => Object.assign(one, { length: one.rows.length }))
            }
          })
          yield* startIdle({ driver: pool })
          yield* fill(1, 2)
          yield* promised(() => pool.query("select 1"))
          assert.strictEqual(seen.at(-1), "select 1")
          yield* promised(() => libraries["a Pool of pg"].promises(pool).transaction((tx) => tx.run(rename(1))))

          const { connect } = pool
          pool.connect = async () => {
            const client = await connect()
            await client.query("set app.tenant = 'b'")
            return client
          }
          const { rows } = yield* promised(() =>
            pool.query(`${rename(2)} returning current_setting('app.tenant') as is`)
          )
          assert.deepStrictEqual(
            [rows, yield* isCached(1), yield* isCached(2), unawaited(log)],
            [[{ is: "b" }], false, false, []]
          )
        })
      )
    )

    it.effect("a client keeps a subclass's release and the members of a config, and loses a deleted patch", () =>
      Effect.gen(function* () {
        class Own extends pg.Pool {
          async connect() {
            const client = await super.connect()
            const { query, release } = client
            client.query = (config, ...rest) => query.call(client, config.text ? { ...config } : config, ...rest)
            client.release = function () {
              return this.query("select 'released' as is").finally(release)
            }
            return client
          }
        }
        const pool = Outbox.driver(new Own({ connectionString: yield* database }))
        yield* promised(async () => {
          const client = await pool.connect()
          client.query = assert.fail
          delete client.query
          const config = { text: "create temp table a as select 1; select 7", rowMode: "array" }
          assert.deepStrictEqual(await new Promise((done) => client.query(config, (_, [, { rows }]) => done(rows))), [
            [7]
          ])
          assert.deepStrictEqual((await client.release()).rows, [{ is: "released" }])
          await pool.end()
        })
      })
    )

    it.effect("a cursor of postgres.js can be left while a read is pending", () =>
      Effect.gen(function* () {
        const sql = Outbox.driver(yield* drivers["postgres.js"])
        // If postgres.js is ended while a new connection asks for its types, it leaves a rejection unhandled.
        yield* promised(() => sql`select 1`)
        const iterator = sql`select pg_sleep(3600)`.cursor()[Symbol.asyncIterator]()
        iterator.next().catch(ignore)
        assert.deepStrictEqual([yield* promised(() => iterator.return()), "throw" in iterator], [{ done: true }, false])
      }).pipe(Effect.scoped)
    )

    it.effect("an error of postgres.js has its caller's line", () =>
      withCache(() =>
        Effect.gen(function* () {
          const raw = yield* drivers["postgres.js"]
          const sql = Outbox.driver(raw)
          yield* migrate(raw)
          yield* startIdle({ driver: yield* secondPool(raw) })
          const callers = {
            reader: async () => await sql`select nothing`,
            writer: async () => await sql`delete from nothing`
          }
          for (const [name, call] of Object.entries(callers)) {
            assert.include(yield* promised(() => call().then(ignore, ({ stack }) => stack)), name)
          }
        })
      )
    )
  })
})
