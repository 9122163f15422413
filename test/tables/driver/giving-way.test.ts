/** A waiting writer gives way if the layer's queries stall, and if a silent cache would leave a transaction idle. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { Server, serverLayer } from "../../outbox/support.ts"
import { setLimits } from "../../outbox/timeLimits.ts"
import * as PgBouncer from "../../support/pgBouncer.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import {
  database,
  exec,
  fill,
  isCached,
  libraries,
  migrate,
  pgPool,
  promised,
  secondPool,
  startIdle,
  withCache
} from "./support.ts"
import { brief, gaveWay, hang, isStillWaiting, lockNotes, pools, rename, startGated } from "./troubles.ts"

/** Checks a connection out of a pool of pg or postgres.js, until the scope closes. */
const checkOut = (pool) =>
  Effect.acquireRelease(
    promised(() => pool.reserve?.() ?? pool.connect()),
    (one) => Effect.sync(() => one.release())
  )

/** The ways in which the layer's queries get no answer, until the scope closes. */
const stalls = {
  "gets no connection": (own) => Effect.all([checkOut(own), checkOut(own)]),
  "waits for a lock": (own) => Effect.acquireRelease(lockNotes(own.options.connectionString), ({ unlock }) => unlock)
}

describe.skipIf(!Postgres.isInstalled)("a waiting writer", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [name, open] of Object.entries(pools)) {
      for (const [how, stall] of Object.entries(stalls)) {
        it.effect(`${name}: waits for a layer that ${how} until a caller needs its connection`, () =>
          withCache((log) =>
            Effect.gen(function* () {
              const url = yield* database
              const [raw, own] = [yield* open(url, { max: 1 }), yield* pgPool(url)]
              const db = libraries[name].Kysely(Outbox.driver(raw))
              yield* Effect.all([migrate(raw), startIdle({ driver: own })])
              yield* Effect.gen(function* () {
                yield* setLimits({ stall: brief })
                yield* stall(own)
                const writer = yield* Effect.forkChild(promised(() => db.run("delete from items where false")))
                assert.isTrue(yield* isStillWaiting(writer))
                yield* Effect.all([promised(() => db.run("select")), Fiber.join(writer), gaveWay(log)])
              }).pipe(Effect.scoped)
              assert.match(log.join(), /the layer's queries get no answer/)

              // Once the layer has an answer, writers wait again.
              yield* Effect.all([until(Effect.isSuccess(Outbox.awaitApplied)), fill(1)])
              yield* promised(() => Promise.all([db.run(rename(1)), db.run("select")]))
              assert.isFalse(yield* isCached(1))
            })
          )
        )
      }

      const nested = {
        "a statement of the pool": (driver) => exec(driver, rename(2)),
        "a statement of Kysely": (driver) => libraries[name].Kysely(driver).run(rename(2)),
        "a transaction": (driver) => libraries[name].Drizzle(driver).transaction((tx) => tx.run(rename(2)))
      }
      for (const outer of ["Drizzle", "Kysely"]) {
        for (const [what, write] of Object.entries(nested)) {
          it.effect(`${name}: ${what} inside a transaction of ${outer} gives way to a silent cache`, () =>
            withCache((log) =>
              Effect.gen(function* () {
                const raw = yield* open(yield* database, { max: 3 })
                const driver = Outbox.driver(raw)
                yield* migrate(raw)
                yield* Effect.andThen(startGated(yield* secondPool(raw)), hang)
                yield* promised(() => libraries[name][outer](driver).transaction(() => write(driver)))
                yield* gaveWay(log)
                assert.match(log.join(), /a transaction/)
              })
            )
          )
        }
      }

      it.effect(`${name}: goes on waiting for a silent cache beside a checkout that is in no transaction`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const raw = yield* open(yield* database, { max: 4 })
            const driver = Outbox.driver(raw)
            yield* migrate(raw)
            yield* Effect.andThen(startGated(yield* secondPool(raw)), hang)
            const other = yield* checkOut(driver)
            yield* promised(async () => {
              await exec(other, "begin")
              await exec(other, "rollback")
              await exec(other, "begin isolation level none").catch(String)
            })
            const writers = Object.values(nested).map((write) => write(driver))
            assert.isTrue(yield* isStillWaiting(yield* Effect.forkChild(promised(() => Promise.race(writers)))))
          })
        )
      )

      it.effect(`${name}: goes on waiting inside a transaction while the cache answers`, () =>
        withCache(() =>
          Effect.gen(function* () {
            yield* setLimits({ cache: brief })
            const raw = yield* open(yield* database)
            const db = libraries[name].Drizzle(Outbox.driver(raw))
            yield* migrate(raw)
            const { answers } = yield* startGated(yield* secondPool(raw))
            const writer = yield* Effect.forkChild(promised(() => db.transaction(() => db.run(rename(2)))))
            assert.isTrue(yield* isStillWaiting(writer))
            yield* Effect.andThen(answers.open, Fiber.join(writer))
          })
        )
      )
    }

    it.effect("waits for only one query of a layer whose pool times out", () =>
      withCache(() =>
        Effect.gen(function* () {
          const url = yield* database
          const [pool, own] = [yield* pgPool(url), yield* pgPool(url)]
          yield* Effect.all([migrate(pool), startIdle({ driver: own })])
          let attempts = 0
          own.connect = (callback) => void callback(new Error("timeout exceeded", { cause: attempts++ }))
          // A failed write waits like any other, and no query about its stuck records follows.
          yield* Effect.flip(Effect.tryPromise(() => Outbox.driver(pool).query("insert into owners values (1)")))
          // A query that fails is sent once more.
          assert.strictEqual(attempts, 2)
        })
      )
    )

    it.effect.skipIf(!PgBouncer.isInstalled)("gives way behind a PgBouncer whose sessions the application has", () =>
      withCache((log) =>
        Effect.gen(function* () {
          yield* setLimits({ stall: brief })
          const direct = yield* database
          const [server, admin] = [yield* Server, yield* pgPool(direct)]
          const { port } = yield* PgBouncer.before(server, "session")
          const url = direct.replace(`:${server.port}/`, `:${port}/`)
          const [raw, own] = [yield* pgPool(url, { max: 3 }), yield* pgPool(url, { maxUses: 1 })]
          const db = libraries["a Pool of pg"].Drizzle(Outbox.driver(raw))
          yield* Effect.all([migrate(admin), startIdle({ driver: own }), fill(1)])
          yield* Effect.gen(function* () {
            const all = yield* Effect.replicateEffect(checkOut(raw), 3)
            yield* promised(() => Promise.all(all.map((client) => client.query("select"))))
          }).pipe(Effect.scoped)

          const writers = Promise.all([1, 2, 3].map((id) => db.transaction((tx) => tx.run(rename(id)))))
          yield* Effect.andThen(
            promised(() => db.transaction((tx) => tx.run("select"))),
            gaveWay(log)
          )
          yield* promised(() => raw.connect().then((client) => client.release(true)))
          yield* Effect.all([promised(() => writers), until(Effect.isSuccess(Outbox.awaitApplied))])
          assert.isFalse(yield* isCached(1))
        })
      )
    )
  })
})
