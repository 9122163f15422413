/** The log's triggers note each write, and never change what the application's SQL does. */
import { assert } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import { until } from "../../support/until.ts"
import { bare, createItems, items, log, suite, type World, world } from "../log/world.ts"

/** The data of the notes that some statements leave, in one transaction. */
const notesOf = ({ sql }: World, text: string) =>
  Effect.map(
    Effect.all([sql(`delete from ${log}`), sql(text), sql(`select data from ${log} order by ctid`)]),
    ([, , rows]) => rows.map(({ data }) => data)
  )

/** The groups in those notes. */
const groupsOf = (w: World, text: string) =>
  Effect.map(notesOf(w, text), (notes) => [...new Set(notes.flat().map(({ grp }) => Number(grp)))].sort())

const lastLoss = ({ sql }: World) => sql.value(`select last_value from ${log}_last_loss`)

const partitioned = `drop table items; create table items (grp int, n int default 0) partition by range (grp);
  create table low partition of items for values from (minvalue) to (3); create table high partition of items default;
  insert into items values (1)`

suite("the log's triggers", (test) => {
  test("note inserts, updates, deletes, upserts and TRUNCATE, and nothing that is undone or changes no row", function* () {
    const w = yield* world
    yield* w.sql("create unique index on items (grp)")
    for (const [text, notes] of [
      ["insert into items (grp) values (10)", [{ grp: "10" }]],
      ["update items set n = 1 where grp = 1", [{ grp: "1" }]],
      ["update items set grp = null where grp = 2", [[{ grp: null }, { grp: "2" }]]],
      ["delete from items where grp = 3", [{ grp: "3" }]],
      ["insert into items (grp) values (4) on conflict (grp) do update set n = 1", [{ grp: "4" }]],
      ["update items set n = 1 where false; delete from items where false", []],
      ["begin; update items set n = 2; rollback", []],
      [
        "begin; savepoint a; delete from items where grp = 5; rollback to a; delete from items where grp = 6; commit",
        [{ grp: "6" }]
      ],
      ["truncate items", [null]]
    ] as const)
      assert.deepStrictEqual(yield* notesOf(w, text), [...notes], text)
  })

  test("note the writes of a role without any right on the log, in the role replica too", function* () {
    const w = yield* world
    const writer = yield* w.role("writer")
    yield* w.sql(`grant select, update on items to ${writer}; revoke usage on schema ghostdb_log from public`)
    const write = `set local role ${writer}; update items set n = 1 where grp < 3`
    assert.deepStrictEqual(yield* groupsOf(w, write), [1, 2])
    assert.deepStrictEqual(yield* groupsOf(w, `set local session_replication_role = replica; ${write}`), [1, 2])
  })

  test("cannot be switched off by a writer's setting", function* () {
    const { process, session } = yield* world
    const [one, writer] = [yield* process(), yield* session()]
    for (const state of ["lost", "written", "other"])
      yield* Effect.all([one.warm(1), writer(`set ghostdb.noted_log = '${state}'`), writer.bump(1), one.check(1)])
  })

  test("sum a large statement up in one note", function* () {
    const w = yield* world
    const insert = (grp: string) => `insert into items (grp) select ${grp} from generate_series(1, 3000) as g`
    assert.deepStrictEqual(yield* groupsOf(w, insert("g % 2")), [0, 1])
    assert.deepStrictEqual(yield* notesOf(w, insert("g")), [[{ grp: true }]])
    assert.deepStrictEqual(yield* notesOf(w, "update items set n = 1"), [[{ grp: true }]])
    assert.deepStrictEqual(yield* notesOf(w, "delete from items"), [[{ grp: true }]])
  })

  test("cover partitions, also later ones, and rows that move between them", function* () {
    const w = yield* bare
    yield* Effect.andThen(w.sql(partitioned), w.sql(PgCache.migration([items])))
    const hasMerge = Number(yield* w.sql.value("current_setting('server_version_num')")) >= 150_000
    const merge = "merge into items using (values (1)) as given (id) on grp = id when matched then update set grp = 4"
    for (const move of ["update items set grp = 4", ...(hasMerge ? [merge] : [])]) {
      assert.deepStrictEqual(yield* groupsOf(w, move), [1, 4], move)
      assert.deepStrictEqual(yield* groupsOf(w, "delete from high; insert into low values (1)"), [1, 4])
    }
    yield* w.sql("create table later partition of items for values from (7) to (9)")
    assert.deepStrictEqual(yield* groupsOf(w, "insert into later values (7); insert into items values (8)"), [7, 8])
    assert.deepStrictEqual(yield* notesOf(w, "truncate low"), [null])
  })

  test("note only the digest of a secret, and no update of ignored columns", function* () {
    const w = yield* bare
    yield* w.sql("create table sessions (token text, seen int, role text)")
    yield* w.sql(PgCache.migration([PgCache.table("sessions", { token: "secret" }, { ignoredColumns: ["seen"] })]))
    const digest = [{ "sha256(token)": "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" }]
    assert.deepStrictEqual(yield* notesOf(w, "insert into sessions values ('abc')"), digest)
    assert.deepStrictEqual(yield* notesOf(w, "update sessions set seen = 1"), [])
    assert.deepStrictEqual(yield* notesOf(w, "update sessions set seen = 2, role = 'admin'"), digest)
    const many = yield* notesOf(w, "insert into sessions select 'abc' from generate_series(1, 2000)")
    assert.deepStrictEqual(many, [digest])
  })

  test("take any name as it is, whatever the session does to strings", function* () {
    const { process, sql } = yield* bare
    for (const odd of [`a"b'c`, "%s %1$L %", "$ghostdb$ $ghostdb_$ $$ $1", "back\\slash\n-- ü;"]) {
      const [quoted, home] = [pg.escapeIdentifier(odd), `log ${odd}`]
      const table = PgCache.table(odd, { grp: "integer", [odd]: "text" }, { schema: odd, ignoredColumns: [`${odd}!`] })
      yield* sql(`create schema ${quoted}; create table ${quoted}.${quoted}
        (grp int, n int, ${quoted} text, ${pg.escapeIdentifier(`${odd}!`)} int) partition by list (grp);
        create table ${quoted}.rest partition of ${quoted}.${quoted} default`)
      yield* Effect.andThen(
        sql("set standard_conforming_strings = off"),
        sql(PgCache.migration([table], { schema: home }))
      )
      yield* sql("reset standard_conforming_strings")
      const one = yield* process({ table: table as never, schema: home })
      yield* Effect.all([one.warm(1), one.warm(2), sql(`insert into ${quoted}.${quoted} values (1, 5)`), one.check(1)])
      assert.deepStrictEqual([yield* one.isHit(2), one.warnings()], [true, []], odd)
      yield* sql(`insert into ${quoted}.${quoted} select 1, 1 from generate_series(1, 1100)`)
      assert.deepStrictEqual([yield* one.isHit(1), yield* one.isHit(2)], [false, true], odd)
      yield* sql(PgCache.removal(table, { schema: home }))
      assert.strictEqual(yield* sql.count("pg_proc where proname ^@ 'ghostdb'"), 0)
    }
  })

  test("fail no write if the log is dropped, renamed or damaged, but record a loss and warn once", function* () {
    const w = yield* world
    const writer = yield* w.session()
    for (const damage of [
      `drop table ${log}`,
      `alter table ${log} rename to aside`,
      `alter table ${log} drop data`,
      `alter table ${log} add more int not null`,
      `alter table ${log} add check (false)`,
      `drop sequence ${log}_last_prune`,
      `drop function ${log}_write`,
      `alter function ${log}_write rename to aside`
    ]) {
      const before = yield* lastLoss(w)
      yield* writer(`begin; ${damage}; update items set n = 1; update items set n = n + 1`)
      assert.strictEqual(yield* writer.value("select sum(n)::int from items"), 18, damage)
      yield* writer("rollback")
      assert.notEqual(yield* lastLoss(w), before, damage)
      assert.match(writer.notices.splice(0).join("\n"), /^GhostDB PgCache: a change of public.items is not logged: .*$/)
    }
    yield* writer(
      `drop table ${log}; drop sequence ${log}_last_loss; update items set n = 1; update items set n = n + 1`
    )
    assert.strictEqual(yield* w.sql.value("select sum(n)::int from items"), 18)
  })

  test("note the whole table, and no loss, while a noted column is gone", function* () {
    const w = yield* bare
    const tables = ["items", "parts"]
    yield* w.sql(
      `create table parts (grp int, n int) partition by range (grp); create index on items (n); create index on parts (n)`
    )
    const declared = tables.map((name) => PgCache.table(name, { n: "integer" }))
    yield* w.sql(PgCache.migration([...declared, ...tables]))
    yield* w.sql("create table later partition of parts for values from (7) to (9)")
    const [writer, before] = [yield* w.session(), yield* lastLoss(w)]
    for (const [table, target] of [
      ["items", "items"],
      ["parts", "parts"],
      ["parts", "later"]
    ]) {
      const writes = [
        `insert into ${target} (grp) values (7)`,
        `update ${target} set grp = 8 where grp = 7`,
        `delete from ${target} where grp = 8`
      ]
      for (const ddl of ["rename n to other", "drop n"]) {
        yield* writer(
          `${writes.join(";")}; begin; delete from ${log}; alter table ${table} ${ddl}; ${writes.join(";")}`
        )
        const notes = yield* writer(`select data, count(*) >= 6 as "ofEach" from ${log} group by data`)
        assert.deepStrictEqual(notes, [{ data: null, ofEach: true }], `${target}: ${ddl}`)
        yield* writer("rollback")
      }
    }
    assert.deepStrictEqual([yield* lastLoss(w), writer.notices], [before, []])
  })

  test("give a table by name the digests of its rows, however many they are", function* () {
    const w = yield* bare
    yield* Effect.andThen(w.sql("create index on items (grp)"), w.sql(PgCache.migration(["items"])))
    const [one, none] = [{ "digest(grp)": "6b86b273ff34fce1" }, { "digest(grp)": null }]
    for (const count of [1, 2, 1000, 1001, 3000]) {
      const notes = yield* notesOf(
        w,
        `insert into items (grp) select nullif(g % 2, 0) from generate_series(1, ${count}) as g`
      )
      assert.sameDeepMembers(notes.flat(), count === 1 ? [one] : [one, none], `${count} rows`)
    }
    const insert = "insert into items (grp) select generate_series(1, 1001)"
    assert.deepStrictEqual(yield* notesOf(w, insert), [[{ "digest(grp)": true }]])
    assert.deepStrictEqual(yield* notesOf(w, `drop function ${log}_summary; ${insert}`), [null])
    const update = `drop function ${log}_compare; update items set n = 1 where id = 1`
    assert.deepStrictEqual(yield* notesOf(w, update), [one])
  })

  test("wait for a locked log once in a transaction, and leave the writer's settings and lastval alone", function* () {
    const w = yield* world
    const [locker, writer] = [yield* w.session(), yield* w.session()]
    const insert = "insert into items (grp) values (1);"
    const own = writer.value(
      "concat_ws(' ', lastval(), current_setting('lock_timeout'), current_setting('search_path'))"
    )
    yield* writer(`set lock_timeout = '1h'; set search_path = public; begin; ${insert.repeat(2)}`)
    assert.strictEqual(yield* own, "11 1h public")
    yield* Effect.all([writer("commit"), locker(`begin; lock ${log}`), writer(`begin; ${insert.repeat(20)}`)])
    assert.strictEqual(yield* own, "31 1h public")
    yield* writer("commit")
    assert.lengthOf(writer.notices, 1)
  })

  test("record a further loss after a savepoint has undone the first", function* () {
    const { process, session } = yield* world
    const [one, locker, writer] = [yield* process(), yield* session(), yield* session()]
    yield* Effect.all([
      locker(`begin; lock ${log}`),
      writer("begin; savepoint a"),
      writer.bump(2),
      writer("rollback to a")
    ])
    yield* Effect.all([writer.bump(1), locker("rollback"), one.warm(1), writer("commit"), one.check(1)])
    assert.lengthOf(writer.notices, 2)
  })

  test("take one subtransaction for a transaction, however many notes it has", function* () {
    const w = yield* world
    const writes = `${"update items set n = n + 1 where grp < 3;".repeat(70)}
      ${"insert into items (grp) select 9 from generate_series(1, 1001);".repeat(2)} truncate items`
    // A subscriber may undo the flag after each row.
    const replicated = `set local session_replication_role = replica;
      ${"insert into items (grp) values (1); reset ghostdb.noted_log;".repeat(70)}`
    for (const text of [writes, replicated]) {
      assert.isAtLeast((yield* notesOf(w, text)).length, 70)
      assert.strictEqual(yield* w.sql.count(`(select distinct xmin::text from ${log}) as writers`), 2)
    }
  })

  test("make no serializable writers conflict, and record no loss for one that is doomed anyway", function* () {
    const w = yield* world
    const [first, second, before] = [yield* w.session(), yield* w.session(), yield* lastLoss(w)]
    const [begin, insert] = ["begin isolation level serializable", "insert into items (grp) values (1)"]
    for (const text of [begin, insert, insert, "commit"]) yield* Effect.andThen(first(text), second(text))
    yield* w.sql(createItems("other"))
    yield* Effect.forEach([first, second], (on) => on(`${begin}; select * from other`))
    yield* Effect.all([first("update other set n = 1 where grp = 1"), second("update other set n = 1 where grp = 2")])
    // The second is doomed between its write and its trigger.
    yield* first("select pg_advisory_xact_lock(1)")
    const held = `with written as (${insert} returning 1) select pg_advisory_xact_lock(1) from written`
    const doomed = yield* Effect.forkChild(Effect.flip(second(held)))
    yield* until(Effect.map(w.sql.count("pg_stat_activity where wait_event = 'advisory'"), Boolean))
    yield* first("commit")
    assert.strictEqual((yield* Fiber.join(doomed)).code, "40001")
    assert.deepStrictEqual([yield* lastLoss(w), yield* w.sql.count(log), second.notices], [before, 4, []])
  })

  test("allow PREPARE TRANSACTION, whose notes count from its commit", function* () {
    const { process, sql } = yield* world
    const one = yield* process()
    yield* Effect.all([
      one.warm(1),
      one.warm(2),
      sql("begin"),
      sql.bump(1),
      sql("prepare transaction 'late'"),
      sql.bump(3)
    ])
    assert.isTrue(yield* one.isHit(1))
    yield* Effect.andThen(sql("commit prepared 'late'"), one.check(1))
    assert.isTrue(yield* one.isHit(2))
  })

  test("add nothing to a publication of all tables", function* () {
    const { sql } = yield* world
    yield* sql("create publication everything for all tables")
    assert.deepStrictEqual(yield* sql("select tablename from pg_publication_tables"), [{ tablename: "items" }])
  })
})
