/** A temporary table concerns only the queries that reach its name, and only until it is dropped. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Logger } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { Source } from "../../../src/tables/observe/Source.ts"
import * as SessionChanges from "../../../src/tables/text/SessionChanges.ts"
import * as Steps from "../../../src/tables/text/Steps.ts"
import { bare, inWorld, isHit, withSql } from "../../pgcache/bare.ts"
import { drivers, exec, promised, secondPool } from "../../pgcache/libraries.ts"
import { findName, serverLayer, users } from "../../pgcache/support.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { pgPool, postgresJs } from "../driver/support.ts"

it.each([
  ["create temp table a (id int)", "a"],
  ['CREATE /* it */ GLOBAL TEMPORARY TABLE IF NOT EXISTS "A b"(id int)', "a b"],
  ["create table pg_temp.a (id int)", "a"],
  ['create table "pg_temp"."a" (id int)', "a"],
  ["create or replace temp recursive view a (id) as select 1", "a"],
  ["select 1 into temp a", "a"],
  ["with b as (select 1) select * into pg_temp.a from b", "a"],
  ["create temp table a as select 'on commit drop'", "a"],
  ["create temp table a (id int) on commit drop", undefined],
  ["create table temp (temp int)", undefined],
  ["select 'into temp a', temp from b", undefined]
])("%s makes the temporary table %s", (text, name) => {
  assert.strictEqual(SessionChanges.of(text, []).changes[0]?.name, name)
})

describe("a pool whose server shows no temporary table", () => {
  /** Follows texts, and says whether a statement on `a` is refused after the server has been asked. */
  const isRefusedAfter = (source, ...texts) => {
    for (const [text, connection = source] of texts) source.follow(Steps.of(text), [], connection)
    source.refusalOf(["a"], source.version, false)
    return source.refusalOf(["a"], source.version, false) !== undefined
  }
  const make = () => new Source(Effect.succeed({ run: () => Effect.succeed([{ answer: "false" }]) }), () => 0, true)
  const [create, drop, one, other] = ["create temp table a ()", "drop table a", {}, {}]

  it("waits for the drop of each, since its transaction may be open", () => {
    for (const [first, second] of [[one, other], []]) {
      const source = make()
      assert.isTrue(isRefusedAfter(source, [create, first], [create, second], [drop, first], ["drop policy p on a"]))
      assert.isFalse(isRefusedAfter(source, [drop, second]))
      assert.isDefined(source.refusalOf(["a"], 0, false), "a statement from before")
    }
  })

  it("follows a table of a reserved connection back into the pool", () => {
    const source = make()
    source.follow(Steps.of(create), [], one)
    source.onReleased(one)
    assert.deepStrictEqual([isRefusedAfter(source), isRefusedAfter(source, [drop])], [true, false])
  })
})

const shadow = "create temp table users as select 1 as id, 'Other' as name"

/** Each gives a driver with one connection to the database of a pool of pg. */
const singles = {
  pg: (raw) => pgPool(raw.options.connectionString, { max: 1 }),
  "postgres.js": (raw) => postgresJs(raw.options.connectionString, { max: 1 })
}

const on = (name, body) =>
  Effect.gen(function* () {
    const raw = yield* drivers.pg
    const schema = `create table teams (id int primary key); ${PgCache.migration([users, "teams"])};
      create function first_name() returns text language plpgsql stable as 'begin return (select name from users where id = 1); end'`
    yield* promised(() => exec(raw, schema))
    const driver = PgCache.driver(yield* singles[name](raw))
    const send = (text) =>
      promised(async () => (name === "pg" ? (await driver.query(text)).rows : driver.unsafe(text))).pipe(
        Effect.map((rows) => rows?.[0]?.name)
      )
    const Cache = PgCache.layer([users, "teams"], { driver: yield* secondPool(raw) })
    yield* Effect.provide(
      Effect.gen(() => body(send, (text) => bare(() => send(text))(), driver)),
      Cache
    )
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

const ofAda = "select name from users where id = 1"

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a temporary table", (it) => {
    it.effect.each(Object.keys(singles))("concerns only the queries that reach its name, on %s", (name) =>
      on(name, function* (send, query) {
        const [direct, called, other] = [
          ofAda,
          "select first_name() as name",
          "select count(*) as total from teams"
        ].map(query)
        const rounds = [
          [[shadow], "drop table users"],
          [[shadow.replace("temp table ", "table pg_temp.")], "drop table if exists total, pg_temp.users cascade"],
          [[shadow.replace("users", "draft"), "alter table draft rename to users"], "alter table users rename to done"],
          [[shadow.replace("table", "view")], "discard temp"]
        ]
        for (const [texts, drop] of rounds) {
          for (const read of [direct, called, other]) yield* until(drop, isHit(read))
          // A function would go on with the plan that it has made for the lasting table.
          for (const text of ["create temp table if not exists total ()", ...texts, "discard plans"]) yield* send(text)
          assert.deepStrictEqual([yield* direct, yield* called, yield* isHit(other)], ["Other", "Other", true], drop)
          yield* send(drop)
          assert.deepStrictEqual([yield* direct, yield* called], ["Ada", "Ada"], drop)
        }
        yield* until(isHit(direct))
      })
    )

    it.effect("outlasts a drop that fails or is rolled back, and ends with its transaction or connection", () =>
      on("pg", function* (send, query, pool) {
        const read = query(ofAda)
        yield* until(isHit(read))
        yield* send(`${shadow}; create temp view of_users as table users`)
        for (const drop of ["drop table users", "begin; drop table users cascade; rollback"]) {
          // `pool.query` would close the connection after a failure.
          const client = yield* promised(() => pool.connect())
          yield* promised(() => client.query(drop).catch(() => {}))
          client.release()
          // The only connection answers in order, so the second read follows the server's answer.
          assert.deepStrictEqual([yield* read, yield* read, yield* isHit(read)], ["Other", "Other", false], drop)
        }
        yield* promised(async () => (await pool.connect()).release(true))
        yield* until("closed", isHit(read))
        yield* send(`begin; ${shadow}; rollback`)
        yield* until("rolled back", isHit(read))
      })
    )

    it.effect(
      "ends no hit of Effect's client, however many there are, and none lets it forget one that hides a table",
      () =>
        inWorld(function* () {
          const read = bare(findName)(1)
          // A client follows each statement that it compiles, so these need not be sent.
          const compile = (texts) =>
            withSql((sql) => Effect.sync(() => texts.map((text) => sql.unsafe(text).compile())))
          const imports = (from) => Array.from({ length: 10_100 }, (_, at) => `create temp table job_${from + at} ()`)
          yield* read
          yield* compile(imports(0))
          assert.isTrue(yield* isHit(read))
          yield* compile([shadow, ...imports(20_000)])
          assert.deepStrictEqual([yield* isHit(read), yield* isHit(read)], [false, false])
          yield* compile(["drop table users"])
          yield* until(isHit(read))
        })()
    )
  })
})
