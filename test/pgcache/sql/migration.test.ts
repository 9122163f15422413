/** The migration can run at each start, on a busy database and beside others, and the removal undoes it. */
import { assert, expect, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { until } from "../../support/until.ts"
import { bare, createItems, items, log, migrate, passSecond, suite, type World, world } from "../log/world.ts"

/** The objects that users have made, each with the transaction that has last changed it. */
const objects = ({ sql }: World) =>
  sql(`select relname::text as name, xmin::text from pg_class where oid >= 16384 and relnamespace <> 'pg_toast'::regnamespace
    union all select proname, xmin::text from pg_proc where oid >= 16384
    union all select tgname, xmin::text from pg_trigger
    union all select nspname, xmin::text from pg_namespace where oid >= 16384 order by 1, 2`)

const names = (w: World) => Effect.map(objects(w), (rows) => rows.map(({ name }) => name))

const parts = PgCache.table("parts", { grp: "integer" }, { ignoredColumns: ["n"] })

const createParts = `create table parts (grp int, n int) partition by list (grp);
  create table rest partition of parts default`

it("migration.sql is the statement of PgCache.migration", () =>
  expect(`${PgCache.migration([PgCache.table("todos", { org_id: "integer" })])};\n`).toMatchFileSnapshot(
    "../../../src/pgcache/sql/migration.sql"
  ))

suite("the log's migration", (test) => {
  test("replaces the functions of an earlier format, and none of a later one", function* () {
    const { sql } = yield* bare
    const migrate = sql(PgCache.migration([items, "items"]))
    const functions = "pg_proc where prosrc ~ 'GhostDB format'"
    const sources = sql(`select prosrc from ${functions} order by proname`)
    const renumber = (format: number) =>
      Effect.flatMap(sql(`select pg_get_functiondef(oid) as text from ${functions}`), (rows) =>
        sql(rows.map(({ text }) => text.replace(/format \d+/, `format ${format}`).replaceAll("1001", "1002")).join(";"))
      )
    const installed = yield* Effect.andThen(migrate, sources)
    assert.lengthOf(installed, 7)
    assert.deepStrictEqual(
      yield* Effect.all([renumber(1), migrate], { discard: true }).pipe(Effect.andThen(sources)),
      installed
    )
    const later = yield* Effect.andThen(renumber(100), sources)
    yield* sql("create index on items (n)")
    assert.deepStrictEqual(yield* Effect.andThen(migrate, sources), later)
  })

  test("names each object ghostdb_, and the removal leaves none of them", function* () {
    const w = yield* bare
    const before = yield* Effect.andThen(w.sql(createParts), names(w))
    yield* w.sql(PgCache.migration([items, parts]))
    const made = (yield* names(w)).filter((name) => !before.includes(name))
    assert.isAbove(made.length, 15)
    assert.deepStrictEqual(
      made.filter((name) => !name.startsWith("ghostdb_")),
      []
    )
    const one = yield* w.process()
    yield* Effect.all([one.warm(1), w.sql(PgCache.removal(parts.name)), passSecond])
    assert.isTrue(yield* one.isHit(1))
    yield* Effect.repeat(w.sql(PgCache.removal([items, parts])), { times: 1 })
    assert.deepStrictEqual(yield* names(w), before)
    yield* Effect.all([w.sql.bump(1), one.check(1), migrate(w), one.warm(1)])
  })

  test("changes nothing in a second run, which waits for no writer and drops no entry", function* () {
    const w = yield* bare
    const run = w.sql(PgCache.migration([items, parts]))
    yield* Effect.andThen(w.sql(createParts), run)
    const [one, writer, before] = [yield* w.process(), yield* w.session(), yield* objects(w)]
    yield* Effect.all([one.warm(1), writer("begin; insert into parts values (1)"), writer.bump(2), run, passSecond])
    assert.deepStrictEqual([yield* objects(w), yield* one.isHit(1)], [before, true])
  })

  test("runs in several sessions at once, at each isolation level", function* () {
    const w = yield* bare
    yield* w.sql(createParts)
    const sessions = yield* Effect.replicateEffect(w.session(), 3)
    for (const level of ["read committed", "repeatable read", "serializable"]) {
      yield* Effect.forEach(sessions, (on) => on(`set default_transaction_isolation = '${level}'`))
      for (const text of [PgCache.removal([items, parts]), PgCache.migration([items, parts])])
        yield* Effect.forEach(sessions, (on) => on(text), { concurrency: "unbounded" })
      const one = yield* w.process()
      yield* Effect.all([one.warm(1), w.sql.bump(1), one.check(1)])
      assert.deepStrictEqual([one.warnings(), sessions.flatMap(({ notices }) => notices)], [[], []], level)
    }
  })

  test("is part of its caller's transaction, whose writes it notes, and whose settings it leaves", function* () {
    const w = yield* bare
    const before = yield* names(w)
    yield* Effect.all([w.sql("begin"), migrate(w), w.sql("rollback")])
    assert.deepStrictEqual(yield* names(w), before)
    yield* Effect.all([w.sql("begin; set local lock_timeout = '1h'"), migrate(w), w.sql.bump(1)])
    assert.strictEqual(yield* w.sql.value("current_setting('lock_timeout')"), "1h")
    yield* w.sql("commit")
    assert.strictEqual(yield* w.sql.count(log), 1)
    yield* (yield* w.process()).warm(1)
  })

  test("lets other writers pass while it waits for a busy table, and so does the removal", function* () {
    const w = yield* bare
    const [long, migrator] = [yield* w.session(), yield* w.session()]
    for (const text of [PgCache.migration([items]), PgCache.removal(items)]) {
      yield* Effect.andThen(long("begin"), long.bump(1))
      const running = yield* Effect.forkChild(migrator(text))
      yield* until(Effect.map(w.sql.count("pg_stat_activity where wait_event in ('relation', 'PgSleep')"), Boolean))
      yield* Effect.all([w.sql.bump(2), w.sql.bump(2), long("commit"), Fiber.join(running)])
      assert.strictEqual(yield* w.sql.count("pg_trigger"), text.includes("create trigger") ? 5 : 0)
    }
  })

  test("changes nothing for a wrong name, and says what to write", function* () {
    const w = yield* bare
    const before = yield* names(w)
    for (const [table, message] of [
      [PgCache.table("Items"), /PgCache: a declaration names the table "Items", which does not exist/],
      [PgCache.table("items", {}, { schema: "other" }), /the table "other"."items", which does not exist/],
      [PgCache.table("items", { Grp: "integer" }), /the column "Grp", which the table "items" lacks.*: "grp"/],
      [PgCache.table("items", {}, { ignoredColumns: ["seen"] }), /names the column "seen"/]
    ] as const) {
      assert.match((yield* Effect.flip(w.sql(PgCache.migration([items, table])))).message, message)
      assert.deepStrictEqual(yield* names(w), before)
    }
  })

  test("mends a log that has lost any of its parts", function* () {
    const w = yield* world
    const one = yield* w.process()
    for (const damage of [
      `drop table ${log}`,
      `alter table ${log} rename to aside`,
      `drop table ${log}_pruned`,
      `drop sequence ${log}_last_loss`,
      `drop sequence ${log}_last_prune`,
      `drop function ${log}_confirm, ${log}_prune`,
      "drop schema ghostdb_log cascade"
    ]) {
      yield* Effect.all([one.warm(1), w.sql(damage), w.sql.bump(1), migrate(w), w.sql(`select ${log}_prune()`)])
      yield* Effect.all([one.warm(1), w.sql.bump(2)])
      assert.isTrue(yield* one.isHit(1), damage)
    }
  })

  test("keeps two logs and the outbox apart on one table", function* () {
    const w = yield* world
    yield* Effect.andThen(w.sql(PgCache.migration([items], { schema: "public" })), w.sql(Outbox.migration([items])))
    yield* w.sql("delete from ghostdb.ghostdb_outbox")
    const [usual, other] = [yield* w.process(), yield* w.process({ schema: "public" })]
    yield* Effect.all([usual.warm(1), other.warm(1), w.sql.bump(1), usual.warm(1), other.warm(1)])
    const counts = Effect.forEach(["public.ghostdb_log", "ghostdb.ghostdb_outbox"], w.sql.count)
    assert.deepStrictEqual([yield* w.sql.count(log), yield* counts], [1, [1, 1]])
    yield* Effect.all([w.sql(PgCache.removal(items)), w.sql.bump(1), other.warm(1)])
    assert.deepStrictEqual(yield* counts, [2, 2])
    yield* w.sql(PgCache.removal(items, { schema: "public" }))
    assert.isFalse((yield* names(w)).some((name) => name.startsWith("ghostdb_log")))
  })

  test("lets two programs declare one table differently", function* () {
    const w = yield* world
    const others = [
      PgCache.table("items", { grp: "integer", id: "integer" }),
      PgCache.table("items", { grp: "integer" }, { ignoredColumns: ["id"] })
    ]
    const first = yield* Effect.tap(w.process({ isShared: true }), ({ warm }) => warm(1))
    yield* Effect.forEach(others, (table) => w.sql(PgCache.migration([table])))
    const rest = yield* Effect.forEach(others, (table) => w.process({ table, isShared: true }))
    yield* passSecond
    assert.isTrue(yield* first.isHit(1))
    for (const one of [first, ...rest]) {
      yield* Effect.all([one.warm(1), one.warm(2), w.sql.bump(1), one.check(1)])
      assert.isTrue(yield* one.isHit(2))
    }
    yield* Effect.all([w.sql(PgCache.removal(items)), w.sql.bump(1), Effect.forEach(rest, (one) => one.warm(1))])
    yield* Effect.andThen(passSecond, first.check(1))
  })

  test("lets one program declare a table twice, and an ignored column then spares its readers", function* () {
    const w = yield* world
    const sparing = PgCache.table("items", { grp: "integer" }, { ignoredColumns: ["id"] })
    const other = PgCache.table("items", { grp: "integer" }, { ignoredColumns: [] })
    const tables = [items, sparing, other]
    yield* w.sql(PgCache.migration(tables))
    const [first, second, ...rest] = yield* Effect.forEach([sparing, sparing, items, other], (table) =>
      w.process({ table, tables, isShared: table === sparing })
    )
    const [all, sums] = [
      [first!, ...rest],
      [first!.read(1), GhostDB.awaitIdle]
    ]
    yield* Effect.all([...sums, ...all.map((one) => one.warm(1)), w.sql("update items set id = 99 where grp = 1")])
    assert.deepStrictEqual(yield* Effect.forEach([...all, second!], (one) => one.isHit(1)), [true, false, false, true])
    yield* Effect.andThen(
      w.sql.bump(1),
      Effect.forEach([...all, second!], (one) => one.check(1))
    )
  })

  test("keeps vacuums from locking the table of the long notes", function* () {
    const { sql } = yield* world
    const options = `select reloptions from pg_class where oid = (select reltoastrelid from pg_class where oid = '${log}'::regclass)`
    assert.deepStrictEqual(yield* sql.value(options), ["vacuum_truncate=false"])
  })

  test("needs only the table's owner, and refuses one whose triggers could not use the log", function* () {
    const w = yield* bare
    const [owner, second] = [yield* w.role("owner"), yield* w.role("second")]
    const [table, asOwner, asSecond] = [
      PgCache.table("other", { grp: "integer" }),
      yield* w.session(owner),
      yield* w.session(second)
    ]
    yield* w.sql(`${createItems("other")}; alter table other owner to ${second}; alter table items owner to ${owner};
      grant create on database ${w.database} to ${owner}`)
    yield* asOwner(PgCache.migration([items]))
    yield* (yield* w.process({ user: owner })).warm(1)
    yield* asOwner(`grant create on schema ghostdb_log to ${second}; grant select, insert on ${log} to ${second}`)
    const { message } = yield* Effect.flip(asSecond(PgCache.migration([table])))
    assert.match(message, /PgCache: the triggers would run as .*_second, which may not write to the log/)
    yield* asOwner(`grant select, update on all sequences in schema ghostdb_log to ${second}`)
    yield* asSecond(PgCache.migration([table]))
    const one = yield* w.process({ table })
    yield* Effect.all([one.warm(1), one.warm(2), asSecond("update other set n = 1 where grp = 1"), one.check(1)])
    assert.deepStrictEqual([yield* one.isHit(2), asSecond.notices], [true, []])
  })
})
