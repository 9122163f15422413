/** The hook before, beside and after a layer, and the layer on a driver in trouble. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.

import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Exit, Fiber, Layer, Scope } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import { connect, Server, serverLayer } from "../../outbox/support.ts"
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
  startIdle,
  unawaited,
  withCache
} from "./support.ts"

const rename = (id: number) => `update items set name = 'new' where id = ${id}`

const notesOn = (pool) => promised(async () => (await pool.query("select from ghostdb.ghostdb_outbox")).rows.length)

it("Outbox.driver and the layer's option refuse what is no driver, and say what to give them", () => {
  const refused: ReadonlyArray<readonly [unknown, RegExp]> = [
    [undefined, /Pool or Client of pg.*not undefined/],
    ["postgres://localhost", /Pool or Client of pg/],
    [Promise.resolve(), /await it/],
    [{ query() {}, connect() {} }, /Pool or Client of pg/],
    [{ transaction() {}, select() {} }, /not a library's object. Pass the library's driver/],
    [Object.assign(() => {}, { unsafe() {}, withTransaction() {} }), /Transactions.track/]
  ]
  for (const [driver, message] of refused) {
    assert.throws(() => Outbox.driver(driver as never), message)
    assert.throws(() => Outbox.layer([items], { driver: driver as never }), message)
  }
})

describe.skipIf(!Postgres.isInstalled)("Outbox.driver", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect(
      "without a layer nothing waits and the records stay, and a commit waits for a layer that has started meanwhile",
      () =>
        withCache((log) =>
          Effect.gen(function* () {
            const pool = Outbox.driver(yield* drivers["a Pool of pg"])
            yield* migrate(pool)
            const before = yield* notesOn(pool)
            yield* promised(() => pool.query(rename(1)))
            assert.strictEqual(yield* notesOn(pool), before + 1)

            const client = yield* promised(() => pool.connect())
            yield* promised(() => client.query(`begin; ${rename(2)}`))
            const scope = yield* Scope.make()
            yield* Scope.provide(startIdle({ driver: pool }), scope)
            yield* fill(2)
            yield* promised(() => client.query("commit").finally(() => client.release()))
            assert.deepStrictEqual([yield* isCached(2), yield* notesOn(pool)], [false, 0])

            yield* Scope.close(scope, Exit.void)
            yield* promised(() => pool.query(rename(3)))
            assert.deepStrictEqual([yield* notesOn(pool), unawaited(log)], [1, []])
          })
        )
    )

    it.effect("a caller who gets no connection gets the driver's reason", () =>
      Effect.gen(function* () {
        const missing = (yield* Server).url.replace(/postgres$/, "missing")
        const [pool, sql] = [Outbox.driver(yield* pgPool(missing)), Outbox.driver(yield* postgresJs(missing))]
        const byCallback = (driver) =>
          new Promise((resolve, reject) => driver.connect((error) => (error ? reject(error) : resolve())))
        const calls = {
          "a pool's query": () => pool.query(rename(1)),
          "a pool's promise": () => pool.connect(),
          "a pool's callback": () => byCallback(pool),
          "a client's promise": () => Outbox.driver(new pg.Client(missing)).connect(),
          "a client's callback": () => byCallback(Outbox.driver(new pg.Client(missing))),
          unsafe: () => sql.unsafe(rename(1)),
          begin: () => sql.begin(ignore),
          reserve: () => sql.reserve()
        }
        for (const [name, call] of Object.entries(calls))
          assert.match(yield* promised(() => call().then(() => "no error", String)), /"missing" does not exist/, name)
      }).pipe(Effect.scoped)
    )

    it.effect("writes wait for a layer that runs on an SQL client of Effect", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const pool = Outbox.driver(yield* pgPool(url))
          yield* migrate(pool)
          const sql = yield* connect(yield* Server, url.split("/").at(-1)!)
          yield* Effect.provideService(startIdle({}), SqlClient.SqlClient, sql)
          yield* fill(1)
          yield* promised(() => pool.query(rename(1)))
          assert.isFalse(yield* isCached(1))
        })
      )
    )

    it.effect("the layer fails with the driver's reason, or for a missing migration", () =>
      withCache(() =>
        Effect.gen(function* () {
          const start = (driver) => Effect.flip(Layer.build(Outbox.layer([items], { driver })))
          const missing = (yield* Server).url.replace(/postgres$/, "missing")
          const subclassed = Object.assign(yield* pgPool(missing), {
            connect() {
              return pg.Pool.prototype.connect.call(this)
            }
          })
          const sql = yield* postgresJs(missing)
          for (const driver of [yield* pgPool(missing), subclassed, sql]) {
            const error = yield* start(driver)
            assert.instanceOf(error, Outbox.DriverError)
            assert.match(error.message, /database "missing" does not exist/)
          }
          assert.strictEqual((yield* start(yield* drivers["a Pool of pg"]))._tag, "NotMigrated")
        })
      )
    )

    for (const name of ["a Client of pg", "PGlite"] as const) {
      it.effect(`on ${name}, the layer never ends a transaction of the user's, with or without the hook`, () =>
        withCache((log) =>
          Effect.gen(function* () {
            const raw = yield* drivers[name]
            const driver = Outbox.driver(raw)
            yield* migrate(driver)
            yield* startIdle({ driver })

            yield* promised(() => exec(driver, `begin; ${rename(1)}`))
            const waiting = yield* Effect.forkChild(Outbox.awaitApplied)
            yield* promised(() => exec(driver, "select pg_sleep(0.02)").then(() => exec(driver, "rollback")))
            yield* Fiber.join(waiting)
            assert.isEmpty(unawaited(log))

            yield* promised(() => exec(raw, "begin").then(() => exec(raw, `select pg_sleep(0.01); ${rename(2)}`)))
            assert.strictEqual((yield* Effect.flip(Outbox.awaitApplied))._tag, "NotApplied")
            assert.match(log.join(), /transaction that has not begun through Outbox.driver/)
            yield* promised(() => exec(raw, "rollback"))
            const { rows } = yield* promised(() => raw.query("select from items where name = 'new'"))
            assert.strictEqual(rows.length, 0)
          })
        )
      )
    }

    for (const [name, open] of Object.entries({ "a Pool of pg": pgPool, "postgres.js": postgresJs })) {
      it.effect(`on ${name}, the layer goes on after the server has ended a connection in the midst of its query`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const url = yield* database
            const [driver, other] = [Outbox.driver(yield* open(url)), yield* pgClient(url)]
            yield* migrate(driver)
            yield* startIdle({ driver })
            const admin = yield* pgClient(url)
            for (const id of [1, 2, 3]) {
              yield* fill(id)
              yield* promised(() => other.query(`${rename(id)}; commit; begin; lock ghostdb.ghostdb_outbox`))
              const waiting = yield* Effect.forkChild(Outbox.awaitApplied)
              const end =
                "select pg_terminate_backend(pid) from pg_stat_activity where wait_event_type = 'Lock' and datname = current_database()"
              yield* until(promised(async () => (await admin.query(end)).rows.length > 0))
              yield* promised(() => other.query("rollback"))
              yield* Fiber.join(waiting)
              yield* promised(() => libraries[name].Drizzle(driver).transaction((tx) => tx.run(rename(id))))
              assert.isFalse(yield* isCached(id))
            }
          })
        )
      )
    }

    for (const [name, open] of Object.entries({ "a Pool of pg": pgPool, "postgres.js": postgresJs })) {
      it.effect(`on ${name} with one connection, the layer leaves a plain BEGIN to its sender`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const driver = Outbox.driver(yield* open(yield* database, { max: 1 }))
            yield* migrate(driver)
            yield* startIdle({ driver })
            yield* fill(1, 2)
            for (const [id, end] of [
              [1, "rollback"],
              [2, "commit"]
            ] as const) {
              yield* promised(() => exec(driver, "begin").then(() => exec(driver, rename(id))))
              const waiting = yield* Effect.forkChild(Outbox.awaitApplied)
              yield* promised(() => exec(driver, "select pg_sleep(0.05)").then(() => exec(driver, end)))
              yield* Fiber.await(waiting)
            }
            const rows = yield* promised(() =>
              libraries[name].Drizzle(driver).run("select id from items where name = 'new'")
            )
            assert.deepStrictEqual([rows, yield* isCached(1), yield* isCached(2)], [[{ id: 2 }], true, false])
          })
        )
      )
    }

    it.effect("a statement waits while the layer has the connection, and then runs in its caller's context", () =>
      withCache(() =>
        Effect.gen(function* () {
          const raw = yield* drivers["a Client of pg"]
          const driver = Outbox.driver(raw)
          yield* migrate(driver)
          yield* startIdle({ driver })
          const [request, { query }, sent] = [new AsyncLocalStorage(), raw, []]
          let held: Promise<unknown> | undefined
          const spied = (text, ...rest) => {
            const isFirst = sent.push(text === "select 1" ? request.getStore() : "outbox") === 1
            if (isFirst) held = request.run("request", () => driver.query("select 1"))
            return query.call(raw, text, ...rest)
          }
          class Spied extends pg.Client {}
          Object.setPrototypeOf(raw, Object.assign(Spied.prototype, { query: spied }))
          yield* Outbox.awaitApplied
          yield* promised(() => held)
          request.disable()
          assert.deepStrictEqual(sent.slice(0, 3), ["outbox", "outbox", "request"])
        })
      )
    )

    it.effect("the layer does not commit a transaction that was left open in the pool", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const pool = Outbox.driver(yield* pgPool(url, { max: 1 }))
          yield* migrate(pool)
          yield* startIdle({ driver: pool })
          const client = yield* promised(() => pool.connect())
          yield* promised(() => client.query(`begin; ${rename(1)}`).finally(() => client.release()))
          assert.strictEqual((yield* Effect.flip(Outbox.awaitApplied))._tag, "NotApplied")
          const other = yield* pgClient(url)
          assert.isEmpty((yield* promised(() => other.query("select from items where name = 'new'"))).rows)
        })
      )
    )

    it.effect("the layer can be the first to use a connection of postgres.js, which fetches no types", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          yield* migrate(yield* pgPool(url))
          const sql = Outbox.driver(yield* postgresJs(url, { fetch_types: false, max: 2, max_pipeline: 1 }))
          yield* startIdle({ driver: sql })
          yield* fill(1)
          yield* promised(() => sql.unsafe(rename(1)))
          assert.isFalse(yield* isCached(1))
        })
      )
    )

    it.effect("a commit whose connection breaks gives the driver's error, and has invalidated if it took effect", () =>
      withCache(() =>
        Effect.gen(function* () {
          const pool = Outbox.driver(yield* pgPool(yield* database, { max: 1 }))
          yield* migrate(pool)
          yield* startIdle({ driver: pool })
          yield* fill(1)
          const error = yield* promised(async () => {
            const client = (await pool.connect()).on("error", ignore)
            await client.query(`begin; ${rename(1)}`)
            const failure = await client.query("commit; select pg_terminate_backend(pg_backend_pid())").catch((e) => e)
            client.release(true)
            return failure
          })
          assert.instanceOf(error, pg.DatabaseError)
          assert.isFalse(yield* isCached(1))
        })
      )
    )

    it.effect("a layer on a driver applies a record again when a replica has it", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const pool = Outbox.driver(yield* pgPool(url))
          yield* migrate(pool)
          const { port } = yield* Postgres.replicaOf(yield* Server)
          const replica = yield* postgresJs(url.replace(/:\d+\//, `:${port}/`))
          yield* Layer.build(Outbox.layer([items, owners], { driver: pool, replicas: [replica] }))
          yield* Outbox.awaitApplied
          yield* promised(() => replica`select pg_wal_replay_pause()`)
          yield* promised(() => pool.query(rename(1)))
          yield* fill(1)
          assert.isAbove(yield* notesOn(pool), 0)
          yield* promised(() => replica`select pg_wal_replay_resume()`)
          yield* Outbox.awaitApplied
          assert.isFalse(yield* isCached(1))
        })
      )
    )
  })
})
