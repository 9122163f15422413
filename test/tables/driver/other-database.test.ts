/** A layer says so if a wrapped pool writes to another database than its own. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Clock, Duration, Effect, Layer } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Writers from "../../../src/cache/transactions/Writers.ts"
import * as SilentProxy from "../../outbox/SilentProxy.ts"
import { becomesHealthy, metric, Server, serverLayer } from "../../outbox/support.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as PgBouncer from "../../support/pgBouncer.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { database, exec, migrate, pgPool, postgresJs, promised, withCache } from "./support.ts"
import { rename } from "./troubles.ts"

const rule = Outbox.rule({ name: "elsewhere", table: "items", columns: {}, tags: () => [] })

const migrated = Effect.tap(database, (url) =>
  Effect.scoped(
    Effect.flatMap(pgPool(url), (pool) =>
      Effect.andThen(
        migrate(pool),
        promised(() => pool.query(Outbox.migration([rule])))
      )
    )
  )
)

const writeUntil = (driver, condition: () => boolean) =>
  until(
    `${condition}`,
    promised(() => exec(driver, rename(1)).then(condition))
  )

/**
 * Starts a layer whose periods pass a hundred times faster, and counts its periodic checks and its finished searches.
 * Its clock stands still, so it repeats no warning.
 */
const start = (url: string) =>
  Effect.gen(function* () {
    const [real, own, counts] = [yield* Clock.Clock, yield* pgPool(url), { checks: 0, searches: 0 }]
    const searching = new Set()
    own.on("release", (_, client) => searching.delete(client) && counts.searches++)
    own.on("connect", (client) => {
      const { query } = client
      client.query = (text, ...rest) => {
        if (/as catalog_hash/.test(text)) counts.checks++
        if (/pg_stat_activity/.test(text)) searching.add(client)
        return query.call(client, text, ...rest)
      }
    })
    const clock = Clocks.make({
      wall: Date.now,
      monotonic: () => 0n,
      sleep: (time) => real.sleep(Duration.millis(Math.max(5, Duration.toMillis(time) / 100)))
    })
    yield* Effect.provideService(Layer.build(Outbox.layer([rule], { driver: own })), Clock.Clock, clock)
    /** Writes for longer than a warning takes. */
    const keepWriting = (driver) =>
      Effect.suspend(() => {
        const end = counts.checks + 6
        return writeUntil(driver, () => counts.checks >= end)
      })
    return { counts, keepWriting, own }
  })

const warningsIn = (log) => log.filter((line) => /another database/.test(line))

/** Runs a test as if no other test of this process had wrapped a driver. */
const alone = (test) =>
  withCache((log) =>
    Effect.suspend(() => {
      Writers.all.clear()
      return test(log)
    })
  )

describe.skipIf(!Postgres.isInstalled)("a wrapped pool on another database than the layer's", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("gives a warning after one write, gets no query, and lowers healthy until it has moved", () =>
      alone((log) =>
        Effect.gen(function* () {
          const [right, wrong, sent] = [yield* migrated, yield* migrated, []]
          const raw = (yield* pgPool(wrong, { max: 1 })).on("connect", (client) => {
            const { query } = client
            client.query = (...parts) => sent.push(parts[0]) && query.apply(client, parts)
          })
          const pool = Outbox.driver(raw)
          yield* start(right)
          yield* promised(() => pool.query(rename(1)))
          yield* until(Effect.sync(() => warningsIn(log).length > 0))
          yield* becomesHealthy("elsewhere", false)
          assert.deepStrictEqual(sent, [rename(1)])

          raw.options.connectionString = right
          yield* promised(() => pool.connect().then((client) => client.release(true)))
          yield* Effect.andThen(
            promised(() => pool.query("select")),
            becomesHealthy("elsewhere")
          )
        })
      )
    )

    it.effect("gives a warning if the layer has moved, and the pool has stayed", () =>
      alone((log) =>
        Effect.gen(function* () {
          const [url, copy] = [yield* migrated, yield* migrated]
          const pool = Outbox.driver(yield* pgPool(url, { max: 1 }))
          const { counts, keepWriting, own } = yield* start(url)
          yield* writeUntil(pool, () => counts.searches > 0)
          yield* keepWriting(pool)
          assert.deepStrictEqual([counts.searches, warningsIn(log)], [1, []])
          Object.assign(own.options, { connectionString: copy, maxUses: 1 })
          yield* writeUntil(pool, () => warningsIn(log).length > 0)
        })
      )
    )

    it.effect(
      "gives a warning if each transaction first calls a function, and if its id is that of the layer's backend",
      () =>
        alone((log) =>
          Effect.gen(function* () {
            const [right, wrong] = [yield* migrated, yield* migrated]
            const create = "create function one() returns int language sql as 'select 1'"
            for (const url of [right, wrong])
              yield* Effect.flatMap(pgPool(url), (pool) => promised(() => pool.query(create)))
            const { own } = yield* start(right)
            const [{ pid }] = (yield* promised(() => own.query("select pg_backend_pid() as pid"))).rows
            const raw = (yield* pgPool(wrong)).on("connect", (client) => Object.assign(client, { processID: pid }))
            yield* promised(() => Outbox.driver(raw).query(`begin; select one(); ${rename(1)}; commit`))
            yield* until(Effect.sync(() => warningsIn(log).length > 0))
          })
        )
    )

    const others = {
      "a pool on the layer's database": (url) =>
        Effect.tap(pgPool(url), (pool) => promised(() => Outbox.driver(pool).query("select"))),
      "a pool that has not connected": (url) => Effect.map(pgPool(url), Outbox.driver),
      "another driver": (url) => Effect.map(postgresJs(url), Outbox.driver)
    }
    for (const [name, other] of Object.entries(others)) {
      it.effect(`gives a warning, but does not lower healthy beside ${name}`, () =>
        alone((log) =>
          Effect.gen(function* () {
            const right = yield* migrated
            const pool = Outbox.driver(yield* pgPool(yield* migrated))
            yield* other(right)
            const { keepWriting } = yield* start(right)
            yield* writeUntil(pool, () => warningsIn(log).length > 0)
            yield* keepWriting(pool)
            assert.deepStrictEqual([warningsIn(log).length, yield* metric("healthy", "elsewhere")], [1, 1])
          })
        )
      )
    }

    it.effect("gives none if it only reads, as from a replica, even by a function that may write", () =>
      alone((log) =>
        Effect.gen(function* () {
          const right = yield* migrated
          const [primary, replica] = [
            Outbox.driver(yield* pgPool(right)),
            Outbox.driver(yield* pgPool(yield* migrated))
          ]
          const create = "create function one() returns int language sql as 'select 1'"
          for (const url of [right, replica.options.connectionString])
            yield* Effect.flatMap(pgPool(url), (pool) => promised(() => pool.query(create)))
          const { keepWriting } = yield* start(right)
          yield* Effect.andThen(
            promised(() => replica.query("select one()")),
            keepWriting(primary)
          )
          assert.isEmpty(warningsIn(log))
        })
      )
    )

    it.effect("gives none if another layer has its database, by whatever address", () =>
      alone((log) =>
        Effect.gen(function* () {
          const [one, other] = [yield* migrated, yield* migrated]
          const proxy = yield* SilentProxy.before({ url: other, port: (yield* Server).port })
          const pool = Outbox.driver(yield* pgPool(proxy.server.url))
          // The layers start in turn, since with such short periods one could warn before the other has searched.
          const ofOther = yield* start(other)
          yield* writeUntil(pool, () => ofOther.counts.searches > 0)
          const ofOne = yield* start(one)
          yield* writeUntil(pool, () => ofOne.counts.searches > 2)
          assert.deepStrictEqual([warningsIn(log), yield* metric("healthy", "elsewhere")], [[], 1])
        })
      )
    )

    it.effect("gives none for a pool that replaces each connection, nor for postgres.js", () =>
      alone((log) =>
        Effect.gen(function* () {
          const right = yield* migrated
          const { keepWriting } = yield* start(right)
          yield* keepWriting(Outbox.driver(yield* pgPool(right, { maxUses: 1 })))
          yield* keepWriting(Outbox.driver(yield* postgresJs(yield* migrated)))
          assert.isEmpty(warningsIn(log))
        })
      )
    )

    it.effect("gives none if its user names a pooler's tenant, as for Supavisor, which counts its ids up", () =>
      alone((log) =>
        Effect.gen(function* () {
          const right = yield* migrated
          yield* Effect.flatMap(pgPool(right), (pool) =>
            promised(() => pool.query('create user "app.tenant" superuser'))
          )
          const raw = yield* pgPool(right.replace("postgres@", "app.tenant@"))
          const pool = Outbox.driver(raw.on("connect", (client) => Object.assign(client, { processID: 1 })))
          yield* (yield* start(right)).keepWriting(pool)
          assert.isEmpty(warningsIn(log))
        })
      )
    )

    for (const [who, pid] of [
      ["the application", undefined],
      ["both", undefined],
      ["both", 4242]
    ]) {
      it.effect.skipIf(!PgBouncer.isInstalled)(
        `gives none with PgBouncer before ${who}${pid ? ", whatever ids it makes up" : ""}`,
        () =>
          alone((log) =>
            Effect.gen(function* () {
              const [direct, server] = [yield* migrated, yield* Server]
              const url = direct.replace(`:${server.port}/`, `:${(yield* PgBouncer.before(server)).port}/`)
              // One id in a thousand that PgBouncer makes up could be a process's.
              const raw = (yield* pgPool(url)).on("connect", (client) =>
                Object.assign(client, { processID: pid ?? client.processID | (2 ** 30) })
              )
              const pool = Outbox.driver(raw)
              yield* (yield* start(who === "both" ? url : direct)).keepWriting(pool)
              assert.isEmpty(warningsIn(log))
            })
          )
      )
    }
  })
})
