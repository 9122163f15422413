/** Queries without options on wrapped drivers: their libraries, their transactions, and the state of their connections. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { drizzle } from "drizzle-orm/node-postgres"
import { Effect, Fiber, Logger } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { Kysely, PostgresDialect } from "kysely"
import * as LoadTiming from "../../../src/pgcache/read/LoadTiming.ts"
import { limits } from "../../../src/pgcache/read/Sources.ts"
import * as Planner from "../../../src/tables/derive/Planner.ts"
import { bare, isHit, lastStats } from "../../pgcache/bare.ts"
import { drivers, libraries, promised, secondPool } from "../../pgcache/libraries.ts"
import { serverLayer, users } from "../../pgcache/support.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { exec, pgPool } from "../driver/support.ts"

const ofAda = "select name from users where id = 1"

const other = "create schema b; create table b.users (id int, name text); insert into b.users values (1, 'Other')"

/** Runs a test with a driver, and with a layer on a second one. */
const on = (connect, body) => () =>
  Effect.gen(function* () {
    const raw = yield* connect
    yield* Effect.provide(
      Effect.gen(() => body(PgCache.driver(raw), raw)),
      PgCache.layer([users], { driver: yield* secondPool(raw) })
    )
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

const nameBy = (pool) => promised(async () => (await pool.query(ofAda)).rows[0]?.name)

/** A pool of one connection to the same database. */
const single = ({ options }) => Effect.map(pgPool(options.connectionString, { max: 1 }), PgCache.driver)

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query without options", (it) => {
    it.effect(
      "answers its caller while the plan waits for a connection, and is stored afterwards",
      on(drivers.pg, function* (_, raw) {
        const [{ longestDelay }, { wait }] = [LoadTiming.limits, Planner.limits]
        const setLimits = (longestDelay, wait) =>
          Effect.sync(() => [
            Object.assign(LoadTiming.limits, { longestDelay }),
            Object.assign(Planner.limits, { wait })
          ])
        yield* Effect.acquireRelease(setLimits(1, 3_600_000), () => setLimits(longestDelay, wait))
        const unwrapped = yield* pgPool(raw.options.connectionString, { max: 1 })
        const pool = PgCache.driver(unwrapped)
        let job: Promise<{ release(): void }> | undefined
        const read = bare(() =>
          promised(async () => {
            const { rows } = await pool.query(ofAda)
            job ??= unwrapped.connect()
            return rows
          })
        )()
        const first = yield* read
        assert.strictEqual(first.pop().name, "Ada")
        const second = yield* Effect.forkChild(read)
        yield* promised(async () => (await job).release())
        assert.deepStrictEqual(yield* Fiber.join(second), [{ name: "Ada" }])
        assert.include(yield* lastStats, { hits: 1, loads: 1 })
        yield* promised(() => raw.query("update users set name = 'Ann' where id = 1"))
        assert.deepStrictEqual(yield* read, [{ name: "Ann" }])
      })
    )

    it.effect(
      "gives each caller its own copy of a result of pg, with its intervals",
      on(libraries["Drizzle on pg"].connect, function* (pool) {
        const find = promised(() => pool.query("select name, interval '1 day' as pause from users where id = 1"))
        const read = bare(() => find)()
        for (const result of [yield* read, yield* read]) result.rows[0].pause.days = 2
        assert.isTrue(yield* isHit(read))
        const [{ fields, rowCount, rows }, fresh] = [yield* read, yield* find]
        assert.deepStrictEqual([fields, rowCount, rows], [fresh.fields, 1, fresh.rows])
        assert.strictEqual(rows[0].pause.toISO(), fresh.rows[0].pause.toISO())
      })
    )

    for (const [name, { connect, use }] of Object.entries(libraries)) {
      it.effect(
        `on ${name} has hits, also with its own transaction, and stores nothing of its caller's`,
        on(connect, function* (driver) {
          const db = use(driver)
          const find = Effect.map(db.run(ofAda), ([row]) => row.name)
          for (const body of [find, db.transaction(find), db.untracked(find)]) {
            const read = bare(() => body)()
            yield* Effect.all([
              db.run("update users set name = 'Ada' where id = 1"),
              read,
              db.run("update users set name = 'B' where id = 2")
            ])
            assert.isTrue(yield* isHit(read))
            assert.strictEqual(yield* Effect.andThen(db.run("update users set name = 'Ann' where id = 1"), read), "Ann")
          }
          // PGlite's only connection could not confirm.
          if (name.includes("PGlite")) return
          const read = bare(() => find)()
          const written = Effect.andThen(db.run("savepoint a"), db.run("update users set name = 'Nobody'"))
          const undone = db.untracked(Effect.tap(Effect.andThen(written, read), db.run("rollback to a")))
          assert.deepStrictEqual([yield* undone, yield* read], ["Nobody", "Ann"])
          assert.deepStrictEqual((yield* lastStats).notStored, { bypassed: 1 })
        })
      )
    }

    it.effect(
      "on postgres.js finds the rows of a template, and copies its result",
      on(drivers.postgresJs, function* (sql) {
        const read = bare(() => promised(() => sql`select ${sql("name")} from users where id in ${sql([1, 2])}`))()
        yield* Effect.all([read, promised(() => sql`update users set name = 'C' where id = 3`)])
        assert.deepStrictEqual([yield* isHit(read), (yield* read).count], [true, 2])
        yield* promised(() => sql`update users set name = 'B' where id = 2`)
        assert.isFalse(yield* isHit(read))
      })
    )

    it.effect(
      "has hits with a client as its argument",
      on(drivers.pg, function* (pool) {
        const query = bare((_client) => nameBy(pool))
        for (const client of [pool, drizzle({ client: pool }), new Kysely({ dialect: new PostgresDialect({ pool }) })])
          assert.isTrue(yield* Effect.andThen(query(client), isHit(query(client))))
      })
    )

    it.effect(
      "on postgres.js has hits with a savepoint, unless it waits for something unseen there",
      on(drivers.postgresJs, function* (sql, raw) {
        const nested = (body) => bare(() => promised(() => sql.begin((tx) => tx.savepoint(body))))()
        for (const body of [
          (tx) => tx.unsafe(ofAda),
          async (tx) => await tx.savepoint(async (tx) => tx.unsafe(ofAda))
        ]) {
          const read = nested(body)
          yield* Effect.andThen(
            promised(() => sql`update users set name = 'Ada' where id = 1`),
            read
          )
          assert.isTrue(yield* isHit(read))
          yield* promised(() => sql`update users set name = 'Ann' where id = 1`)
          assert.strictEqual((yield* read)[0].name, "Ann")
        }
        yield* nested(async (tx) => [await tx.unsafe(ofAda), await raw.unsafe(ofAda)].length)
        assert.deepStrictEqual((yield* lastStats).notStored, { unseen: 1 })
      })
    )

    it.effect(
      "is not stored if it also asks a pool that is not wrapped",
      on(drivers.pg, function* (pool, raw) {
        const ways = [
          promised(async () => [await pool.query(ofAda), await raw.query(ofAda)].length),
          promised(async () => [await raw.query(ofAda), await pool.query(ofAda)].length),
          Effect.all([nameBy(pool), nameBy(raw)], { concurrency: 2 })
        ]
        for (const body of ways) {
          yield* bare(() => body)()
          assert.deepStrictEqual((yield* lastStats).notStored, { unseen: 1 })
        }
      })
    )

    it.effect(
      "follows each change of a connection's state, and has hits again when that is undone",
      on(drivers.pg, function* (_, raw) {
        yield* promised(() =>
          exec(
            raw,
            `${other}; create function enter(text) returns text language sql as $$ select set_config('search_path', $1, false) $$;
            create procedure move(path text) language plpgsql as $$ begin execute format('set search_path = %I', path); end $$;
            create procedure relay() language plpgsql as $$ begin call public.move('b'); end $$`
          )
        )
        const changes = [
          ["set search_path = b", "reset search_path"],
          ["select set_config('search_path', 'b', false)", "discard all"],
          ["select enter('b')", "reset all"],
          ["call move('b')", "reset search_path"],
          ["call relay()"],
          ["do $$ begin set search_path = b; end $$", "reset search_path"],
          ["do $$ begin perform set_config('search_path', 'b', false); end $$"],
          ["do $$ begin perform enter('b'); end $$"],
          ["do $$ begin execute 'call move(''b'')'; end $$"],
          ["create temp table users as select 1 as id, 'Other' as name"],
          ["begin; update users set name = 'Other'", "rollback"]
        ]
        for (const [change, undo] of changes) {
          const pool = yield* single(raw)
          const read = bare(() => nameBy(pool))()
          yield* until(change, isHit(read))
          yield* promised(() => pool.query(change))
          assert.deepStrictEqual([yield* read, yield* isHit(read)], ["Other", false], change)
          if (undo === undefined) continue
          yield* promised(() => pool.query(undo))
          assert.deepStrictEqual([yield* read, yield* isHit(read)], ["Ada", true], undo)
        }
      })
    )

    it.effect(
      "keeps its hits after migrations and procedures that leave the session as it was",
      on(drivers.postgresJs, function* (sql) {
        const login =
          "function login(id text) returns text language sql as $f$ select set_config('role', id, false) $f$"
        const statements = [
          `create ${login}`,
          "create procedure tidy() language plpgsql as $$ begin set lock_timeout = 900; update users set name = name; end $$",
          PgCache.migration([users]),
          Outbox.migration([users]),
          `create or replace ${login}`,
          `do $$ begin create or replace ${login}; grant execute on function login(text) to public; end $$`,
          "do $$ begin set search_path = pg_catalog; create temp table old (id int); reset search_path; end $$",
          "call tidy()"
        ]
        // A new definition reaches the layer with the first plan after it.
        for (const [at, text] of [...statements, PgCache.migration([users])].entries()) {
          yield* promised(() => sql.unsafe(text))
          const read = bare(() => promised(() => sql.unsafe(`select name as name${at} from users where id = 1`)))()
          yield* until(text.slice(0, 80), isHit(read))
        }
      })
    )

    it.effect(
      "has hits with settings of the pool's own, but not with those of each checkout",
      on(drivers.pg, function* (_, raw) {
        yield* promised(() => exec(raw, other))
        const [constant, byTenant, tenant] = [yield* single(raw), yield* single(raw), { schema: "public" }]
        constant.on("connect", (client) => client.query("set time zone 'UTC'"))
        byTenant.on("acquire", (client) => client.query(`set search_path = ${tenant.schema}`))
        const [one, two] = [constant, byTenant].map((pool) => bare(() => nameBy(pool))())
        assert.deepStrictEqual([yield* one, yield* two, yield* isHit(one)], ["Ada", "Ada", true])
        tenant.schema = "b"
        assert.strictEqual(yield* two, "Other")
      })
    )

    it.effect("is not stored from another database, and ends when its pool has moved to one", () =>
      Effect.gen(function* () {
        const { interval } = limits
        yield* Effect.acquireRelease(
          Effect.sync(() => Object.assign(limits, { interval: 10 })),
          () => Effect.sync(() => Object.assign(limits, { interval }))
        )
        const elsewhere = yield* drivers.pg
        yield* promised(() => exec(elsewhere, "update users set name = 'Other'"))
        yield* on(drivers.pg, function* (_, raw) {
          const pool = yield* single(raw)
          const read = bare(() => nameBy(pool))()
          yield* until(isHit(read))
          pool.options.connectionString = elsewhere.options.connectionString
          yield* promised(async () => (await pool.connect()).release(true))
          yield* until(Effect.map(read, (name) => name === "Other"))
          assert.deepStrictEqual(
            [yield* isHit(read), Object.keys((yield* lastStats).notStored).at(-1)],
            [false, "elsewhere"]
          )
        })()
      }).pipe(Effect.scoped)
    )
  })
})
