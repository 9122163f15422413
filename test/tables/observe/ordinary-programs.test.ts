/** Ordinary habits of programs on pg. With a query around them, each gives what it gives without one. */
// @ts-nocheck: These tests call several libraries by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Logger } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { CompiledQuery, Kysely, PostgresDialect } from "kysely"
import pg from "pg"
import Cursor from "pg-cursor"
import { bare, isHit, lastStats } from "../../pgcache/bare.ts"
import { drivers, promised, secondPool } from "../../pgcache/libraries.ts"
import { serverLayer, users } from "../../pgcache/support.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { exec, pgPool } from "../driver/support.ts"

const ofAda = "select name from users where id = 1"

const other = "create schema b; create table b.users (id int, name text); insert into b.users values (1, 'Other')"

const rename = "update users set name = name || '!'"

const todos = "create table todos (id int primary key, author int); insert into todos values (1, 1);"

/** The test gets a function that runs SQL, and one that makes a wrapped pool of one connection. */
const on = (body) => () =>
  Effect.gen(function* () {
    const raw = yield* drivers.pg
    const poolWith = (options) =>
      Effect.map(pgPool(raw.options.connectionString, { max: 1, ...options }), PgCache.driver)
    yield* promised(() => exec(raw, todos + PgCache.migration(["todos"])))
    yield* Effect.provide(
      Effect.gen(() => body((text) => promised(() => exec(raw, text)), poolWith)),
      PgCache.layer([users, "todos"], { driver: yield* secondPool(raw) })
    )
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

const parsing = (oid, parse) => ({
  types: { getTypeParser: (one, format) => (one === oid ? parse : pg.types.getTypeParser(one, format)) }
})

const rowsBy = (pool, ...query) => pool.query(...query).then(({ rows }) => rows)

/** Each has a load on a pool, and the options of that pool. */
const loads = {
  "a parser that gives a Map": [(pool) => rowsBy(pool, ofAda), parsing(25, (text) => new Map([[text, 1]]))],
  "a parser that gives an instance": [
    (pool) => rowsBy(pool, ofAda).then(([{ name }]) => name),
    parsing(25, (text) => new URLSearchParams({ text }))
  ],
  "a parser that changes a join's key": [
    (pool) => rowsBy(pool, "select author, name from todos left join users on users.id = author"),
    parsing(23, (text) => Number(text) + 1)
  ],
  "both modes of rows": [
    async (pool) => [await rowsBy(pool, ofAda), await rowsBy(pool, { text: ofAda, rowMode: "array" })]
  ],
  "two statements in one text": [async (pool) => (await pool.query(`select 1; ${ofAda}`)).map(({ rows }) => rows)],
  "a prepared statement by its name alone": [
    async (pool) => {
      await pool.query({ name: "one", text: "select name from users where id = $1", values: [9] })
      return rowsBy(pool, { name: "one", values: [1] })
    }
  ],
  callbacks: [
    (pool) =>
      new Promise((resolve) =>
        pool.connect((_, client, done) => client.query(ofAda, (_, { rows }) => resolve([rows, done()])))
      )
  ],
  "a cursor beside a statement": [
    async (pool) => {
      const client = await pool.connect()
      await client.query("select from todos")
      const rows = await client.query(new Cursor(ofAda)).read(9)
      client.release()
      return rows
    }
  ],
  "a list that changes after it was sent": [
    async (pool) => {
      const ids = [1]
      const rows = await rowsBy(pool, "select name from users where id = any($1)", [ids])
      ids[0] = 9
      return rows
    }
  ]
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query on a wrapped pool", (it) => {
    it.effect(
      "gives what its function gives, before and after a write",
      on(function* (run, poolWith) {
        for (const [habit, [load, options]] of Object.entries(loads)) {
          const pool = yield* poolWith(options)
          const fresh = promised(() => load(pool))
          const read = bare(() => fresh)()
          const compare = Effect.zipWith(read, fresh, (got, expected) => assert.deepStrictEqual(got, expected, habit))
          yield* Effect.all([compare, compare, run(`${rename} where id = 1`), compare])
        }
      })
    )

    it.effect(
      "fails with the driver's own error, and asks the server each time if it reads no table",
      on(function* (_, poolWith) {
        const pool = yield* poolWith()
        const query = bare((text) => Effect.tryPromise({ try: () => rowsBy(pool, text), catch: (error) => error }))
        const error = yield* Effect.flip(query("select 1 / (id - 1) from users"))
        assert.deepStrictEqual([error instanceof pg.DatabaseError, error.code], [true, "22012"])
        yield* Effect.replicateEffect(query("select 1"), 3)
        assert.deepInclude(yield* lastStats, { hits: 0, notStored: { failed: 1, no_statement: 3 } })
      })
    )

    it.effect(
      "tells pools apart that differ in their options",
      on(function* (run, poolWith) {
        yield* run(other)
        const query = bare((pool) => promised(() => rowsBy(pool, ofAda)))
        const pools = [yield* poolWith(), yield* poolWith({ options: "-c search_path=b" })]
        const names = yield* Effect.forEach([...pools, ...pools], query)
        assert.strictEqual(names.map(([{ name }]) => name).join(), "Ada,Other,Ada,Other")
      })
    )

    it.effect(
      "follows a session's role, its formats, and the settings that policies and operators read",
      on(function* (run, poolWith) {
        const role = `reader_${crypto.randomUUID().slice(0, 8)}`
        yield* run(`create extension pg_trgm; create role ${role}; grant select on users to ${role};
          alter table users enable row level security; create policy own on users using (id = current_setting('app.id')::int)`)
        const cases = [
          ["select name from users", `set role ${role}`, "-c app.id=1"],
          ["select name from users", "set app.id = 2", `-c app.id=1 -c role=${role}`],
          ["select (date '2020-01-02' + id)::text from users", "set datestyle = german"],
          ["select name from users where name % 'Adam'", "select set_limit(0.99)"]
        ]
        for (const [text, change, options] of cases) {
          const pool = yield* poolWith({ options })
          const fresh = promised(() => rowsBy(pool, text))
          const read = bare(() => fresh)()
          const before = yield* Effect.andThen(until(change, isHit(read)), read)
          yield* promised(() => pool.query(change))
          assert.notDeepEqual(yield* fresh, before, change)
          assert.deepStrictEqual(yield* read, yield* fresh, change)
        }
      })
    )

    it.effect(
      "has hits with Kysely's set-up of each connection, but not with that of each checkout",
      on(function* (run, poolWith) {
        yield* run(other)
        const state = { schema: "public", connections: 0 }
        const readBy = (pool, hooks) => {
          const db = new Kysely({ dialect: new PostgresDialect({ pool, ...hooks }) })
          return bare(() => promised(() => db.selectFrom("users").select("name").where("id", "=", 1).execute()))()
        }
        const constant = readBy(yield* poolWith(), { onCreateConnection: async () => void state.connections++ })
        const byTenant = readBy(yield* poolWith(), {
          onReserveConnection: (one) => one.executeQuery(CompiledQuery.raw(`set search_path = ${state.schema}`))
        })
        yield* Effect.all([until(isHit(constant)), byTenant, byTenant])
        state.schema = "b"
        assert.deepStrictEqual([yield* byTenant, state.connections], [[{ name: "Other" }], 1])
      })
    )

    it.effect(
      "follows a join after a new column has moved those of the result, and after a child that came before its parent",
      on(function* (run, poolWith) {
        const pool = yield* poolWith()
        const text =
          "select a.*, b.author as by, name from todos a join todos b using (id) left join users u on u.id = b.author"
        const read = bare(() =>
          promised(async () => (await rowsBy(pool, `${text} order by a.id`)).map(({ name }) => name))
        )()
        const after = (...writes) =>
          Effect.andThen(until(isHit(read)), Effect.andThen(Effect.forEach(writes, run), read))
        yield* after("alter table todos add note int, add foreign key (author) references users initially deferred")
        assert.deepStrictEqual(yield* after(rename), ["Ada!"])
        yield* after("begin; set local session_replication_role = replica; insert into todos values (2, 9); commit")
        assert.deepStrictEqual(yield* after("insert into users values (9, 'Ivy')"), ["Ada!", "Ivy"])
      })
    )

    it.effect(
      "keeps its result if the connection is lost on which it is planned",
      on(function* (run, poolWith) {
        const pool = yield* poolWith({ application_name: "planned" })
        const kill = "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'planned'"
        yield* until(isHit(bare(() => promised(() => rowsBy(pool, "select from todos")))()))
        yield* run(`create function fatal() returns int language plpgsql immutable as $$ begin
          if current_setting('enable_hashjoin') = 'off' then ${kill.replace("select", "perform")}; perform pg_sleep(60); end if;
          return 1; end $$`)
        const read = bare(() => promised(() => rowsBy(pool, "select name from users where id = fatal()")))()
        assert.deepStrictEqual(
          [yield* read, yield* promised(() => rowsBy(pool, ofAda))],
          [[{ name: "Ada" }], [{ name: "Ada" }]]
        )
      })
    )
  })
})
