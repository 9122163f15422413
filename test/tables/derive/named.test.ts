/** A table that is given by its name alone. */
import { assert, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { log } from "../../pgcache/log/world.ts"
import { open, rename, suite } from "./support.ts"

it("a table's name must be one that PostgreSQL takes", () => {
  for (const name of ["", "public.", ".users", "x".repeat(64)])
    expect(() => PgCache.migration([name])).toThrow("is a name of 1 to 63 bytes")
})

suite("a table by its name", (test) => {
  test("has digests of its keys and indexed columns in the log, and no value", function* () {
    const t = yield* open(
      `create schema "A b"; create table "A b"."Sessions" (token text primary key, pin bigint, "Device %s" uuid, "it's" text unique,
        owner int references users, note text, at date unique, unique (pin, "Device %s"));
      create index on "A b"."Sessions" (lower(note)); create table bare (v int)`,
      ["A b.Sessions", "bare"]
    )
    const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
    const insert = (rows: string) =>
      t.sql(
        `insert into "A b"."Sessions" select 'secret' || n, 7312345678901 + n, '${uuid}', 'secret' || n, 1, 'secret' from ${rows} as n`
      )
    yield* insert("generate_series(0, 0)")
    const digest = yield* t.sql.value("left(encode(sha256('secret0'), 'hex'), 16)")
    const note = yield* t.sql.value(`select data from ${log}`)
    assert.sameMembers(
      Object.keys(note),
      ["token", "pin", "Device %s", "owner"].map((name) => `digest(${name})`)
    )
    assert.strictEqual(note["digest(token)"], digest)

    const text = `select note from "A b"."Sessions" where token = $1`
    const write = (token: string) => `update "A b"."Sessions" set note = note || '!' where token ${token}`
    yield* insert("generate_series(1, 1100)")
    const { tags } = yield* t.check(text, ["secret1"], write("= 'secret2'"), write("= 'secret1'"))
    yield* t.check(text, ["secret1"], undefined, write("is not null"))
    assert.notMatch(
      `${tags} ${yield* t.sql.value(`select json_agg(data)::text from ${log}`)}`,
      /secret|731234567|a0eebc99/
    )
    yield* t.check("select v from bare", [], undefined, "insert into bare values (1)")
    yield* t.check("select v from bare", [], undefined, "truncate bare")
  })

  test("gains and loses columns with the next migration, which otherwise changes nothing", function* () {
    const t = yield* open()
    const migrate = t.alter(PgCache.migration(["users", "todos"]))
    const byName = Effect.map(t.read("select id from users where name = $1", ["Cy"]), ({ whole }) => whole)
    const read = yield* t.read("select name from users where id = 1")
    const writer = yield* t.session()
    yield* Effect.all([writer(`begin; ${rename(2)}`), migrate, writer("commit")])
    assert.isTrue(yield* read.isKept)

    yield* t.alter("create index on users (name)")
    assert.deepStrictEqual(yield* byName, ['"users"'])
    yield* migrate
    yield* Effect.repeat(byName, { until: (whole) => whole.length === 0 })
    yield* t.check("select id from users where name = $1", ["Cy"], rename(1), rename(3))

    yield* t.sql("alter table todos drop org")
    yield* t.confirm
    assert.match((yield* t.log.setupError) ?? "", /"todos" are missing, disabled or out of date/)
    yield* t.sql(PgCache.migration(["users", "todos"]))
    yield* Effect.repeat(t.confirm, { until: () => Effect.map(t.log.setupError, (found) => found === undefined) })
    yield* t.check("select title from todos where id = $1", [1], "delete from todos where id = 2", "delete from todos")
  })

  test("runs beside a declaration of the same table, and is removed by its name", function* () {
    const declared = PgCache.table("users")
    const t = yield* open("", ["users", declared])
    yield* t.sql(rename(1))
    assert.strictEqual(yield* t.sql.count(log), 2)
    yield* t.sql(PgCache.removal("users"))
    yield* t.sql(rename(1))
    assert.strictEqual(yield* t.sql.count(log), 3)
    yield* t.sql(PgCache.removal(declared.name))
    assert.isNull(yield* t.sql.value("to_regnamespace('ghostdb_log')"))
  })
})
