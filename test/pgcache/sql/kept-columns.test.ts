/** The note of a small update on a table by name says which columns it has kept, and never names one that has changed. */
import { assert, describe, it } from "@effect/vitest"
import type { PGlite } from "@electric-sql/pglite"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import * as KeptColumns from "../../../src/pgcache/sql/KeptColumns.ts"
import { drivers } from "../libraries.ts"
import { type Body, bare, log, sessionOn, suite } from "../log/world.ts"

type Sql = ReturnType<typeof sessionOn>

const listOf = (sql: Sql): Effect.Effect<KeptColumns.List, unknown> =>
  sql.value(KeptColumns.listIn("(select prosrc from pg_proc where proname ^@ 'ghostdb_log_note_t@')", "'t'::regclass"))

/** Creates and migrates the table `t`, and gives the check of what a write's note claims. */
const prepare = (sql: Sql, ddl: string) =>
  Effect.gen(function* () {
    yield* Effect.andThen(sql(ddl), sql(PgCache.migration(["t"])))
    /** `expected` has a text for each distinct claim: the columns that are not kept, or "all". */
    return (write: string, ...expected: ReadonlyArray<string>) =>
      Effect.gen(function* () {
        const [, , notes] = yield* Effect.all([sql(`delete from ${log}`), sql(write), sql(`select data from ${log}`)])
        const list = yield* listOf(sql)
        const claims = notes
          .flatMap(({ data }) => data)
          .map(KeptColumns.reader(list))
          .map((kept) => (kept === undefined ? "all" : list.actual.filter((name) => !kept.has(name)).join(" ")))
        assert.deepStrictEqual([...new Set(claims)].sort(), [...expected].sort(), write)
      })
  })

const plain = `create table t (id int primary key, a int, b text, c timestamptz);
  insert into t select n, n, 'b' from generate_series(1, 300) as n`

const versionOf = (sql: Sql) => Effect.map(sql.value("current_setting('server_version_num')"), Number)

/** A text of about so many bytes, which cannot be compressed. */
const noise = (bytes: number) => `(select string_agg(md5(n::text), '') from generate_series(1, ${bytes} / 32) as n)`

const cases: Readonly<Record<string, (sql: Sql) => ReturnType<Body>>> = {
  *"an update of one row or of several, however it is written"(sql) {
    const changes = yield* prepare(sql, plain)
    yield* changes("update t set a = 0 where id = 1", "a")
    yield* changes("update t set a = a, b = 'b' where id = 1", "")
    yield* changes("update t set b = null, c = now() where id = 1", "b c")
    yield* changes("update t set b = '' where id = 1", "b")
    yield* changes("update t set id = 0 where id = 1", "id")
    yield* changes("update t set c = now() where id between 2 and 101", "c")
    yield* changes(
      "update t set a = case id when 9 then 0 else a end, b = case id when 5 then '' else b end where id < 20",
      "a b"
    )
    yield* changes("update t set a = 5 - a where id in (2, 3)", "a")
    yield* changes("with one as (update t set a = 0 where id = 30) update t set b = '' where id = 31", "a b")
    yield* changes("insert into t values (40, 0) on conflict (id) do update set a = excluded.a", "a")
    yield* changes("insert into t values (41, 0), (42, 0), (400, 0) on conflict (id) do update set a = 0", "a", "all")
    if ((yield* versionOf(sql)) >= 150_000)
      yield* changes("merge into t using (values (50)) as s (key) on id = key when matched then update set a = 0", "a")
  },

  *"any other write keeps none"(sql) {
    const changes = yield* prepare(sql, plain)
    for (const write of [
      "update t set a = 0 where id <= 101",
      "insert into t values (0)",
      "delete from t",
      "truncate t"
    ])
      yield* changes(write, "all")
  },

  *"what a trigger or a cascade changes counts"(sql) {
    const changes = yield* prepare(
      sql,
      `${plain}; alter table t add foreign key (a) references t on update cascade;
      create function stamp() returns trigger language plpgsql as 'begin new.c := clock_timestamp(); return new; end';
      create trigger stamp before update on t for each row execute function stamp()`
    )
    yield* changes("update t set b = '' where id = 1", "b c")
    yield* changes("update t set id = 0 where id = 1", "id a c")
  },

  *"values are compared by their bytes, whatever their type and the writer's settings"(sql) {
    const pairs = {
      json: [`{"a": 1}`, `{"a":1}`],
      jsonb: ["1.0", "1.00"],
      numeric: ["1.0", "1.00"],
      float8: ["0.1", "0.10000000000000002"],
      float4: ["0", "-0"],
      interval: ["1 day", "24 hours"],
      bpchar: ["a", "a "],
      point: ["(1,2)", "(2,1)"],
      "int[]": ["{1}", "[0:0]={1}"],
      "json[]": ["{1}", "{2}"],
      pair: ["(,)", "(,1)"],
      positive: ["1", "2"],
      name: ["a", "A"]
    }
    const types = Object.keys(pairs)
    const changes = yield* prepare(
      sql,
      `create type pair as (x int, y json); create domain positive as int not null check (value > 0);
      create table t (id int primary key, ${types.map((type) => `"${type}" ${type}`)});
      insert into t values (1, ${Object.values(pairs).map(([one]) => `'${one}'`)}); set extra_float_digits = -5`
    )
    for (const [type, [, other]] of Object.entries(pairs)) yield* changes(`update t set "${type}" = '${other}'`, type)
    yield* changes("update t set pair = null", "pair")
  },

  *"a table may have hundreds of columns, with any names, and no key"(sql) {
    const odd = [
      "note",
      "kept",
      "changes",
      "new",
      "old",
      "found",
      "tg_op",
      "into",
      "loop",
      "old_rows",
      `a"b'c\\`,
      "%s\n$1;"
    ]
    const names = [...odd, ...Array.from({ length: 400 }, (_, at) => `c${at}`)]
    const changes = yield* prepare(
      sql,
      `create table t (${names.map((name, at) => `${pg.escapeIdentifier(name)} ${at % 2 ? "text" : "int"}`)});
      insert into t (c0) select generate_series(1, 10)`
    )
    for (const name of [...odd, "c31", "c64", "c399"])
      yield* changes(`update t set ${pg.escapeIdentifier(name)} = 1 where c0 = 1`, name)
    yield* changes("update t set c398 = 1", "c398")
    yield* sql("create index on t (note, kept, changes, new, old, found, loop)")
    yield* Effect.andThen(sql(PgCache.migration(["t"])), changes("update t set note = 2 where c0 = 1", "note"))
  },

  *"a large value counts as changed, and the rest of its row does not"(sql) {
    const changes = yield* prepare(sql, `${plain}; update t set b = ${noise(100_000)} where id < 3`)
    yield* changes("update t set a = 0 where id = 1", "a b")
    yield* changes("update t set c = now() where id < 4", "b c")
    yield* changes("update t set b = null where id = 1", "b")
    yield* changes(`update t set b = ${noise(100_000)} where id = 1`, "b")
    yield* changes(`update t set b = ${noise(1000)} where id = 1`, "b")
    yield* changes("update t set a = 1 where id = 1", "a")
  },

  *"a stored generated column is compared, and a virtual one never counts as kept"(sql) {
    const changes = yield* prepare(sql, `${plain}; alter table t add d int generated always as (a / 10) stored`)
    yield* changes("update t set a = 2 where id = 1", "a")
    yield* changes("update t set a = 20 where id = 1", "a d")
    if ((yield* versionOf(sql)) < 180_000) return
    yield* sql("alter table t drop b, add b int generated always as (a * 2) virtual")
    yield* changes("update t set a = a + 1 where id = 1", "all")
    yield* Effect.andThen(sql(PgCache.migration(["t"])), changes("update t set a = a + 1 where id = 1", "a"))
    assert.notInclude((yield* listOf(sql)).listed, "b")
  },

  *"DDL needs no migration, and costs only the columns that are new"(sql) {
    const changes = yield* prepare(sql, plain)
    const after = (ddl: string, set: string, expected: string) =>
      Effect.andThen(sql(`alter table t ${ddl}`), changes(`update t set ${set} where id = 1`, expected))
    yield* changes("update t set a = 0 where id = 1", "a")
    yield* after("add d int default 7", "a = 1", "a d")
    yield* after("drop a", "b = ''", "b d")
    yield* after("rename b to e", "c = now()", "e c d")
    yield* after("rename d to b", "c = null", "e c")
    yield* after("add a json default '1'", "a = '2'", "e a")
    yield* changes("update t set b = null where id = 2", "e b")
    yield* after("alter b type numeric", "b = 7.0", "e b")
    yield* Effect.andThen(sql(PgCache.migration(["t"])), changes("update t set c = now() where id = 1", "c"))
  },

  *"partitions may order their columns differently, and a row that moves keeps none"(sql) {
    const changes = yield* prepare(
      sql,
      `create table t (id int, k int, a int, b text) partition by list (k);
      create table one (b text, gone int, a int, k int, id int); alter table one drop gone; alter table t attach partition one for values in (1);
      create table two partition of t for values in (2) partition by range ((id / 10));
      create table low partition of two for values from (0) to (1); create table high partition of two default;
      create index on t (id); insert into t values (1, 1, 0, ''), (2, 2, 0, ''), (3, 2, 0, ${noise(100_000)})`
    )
    yield* sql("create table later (a int, id int, b text, k int); insert into later values (0, 4, '', 3)")
    yield* sql("alter table t attach partition later for values in (3)")
    for (const table of ["t", "one", "two", "low", "later"]) {
      yield* changes(`update ${table} set a = a + 1 where id <> 3`, "a")
      yield* changes(`update ${table} set b = b || 'x' where id <> 3`, "b")
    }
    yield* changes("update t set a = 9 where id = 3", "a b")
    yield* changes("update t set k = 2 where id = 1", "all")
    yield* changes("update t set id = 20 where id = 2", "all")
    yield* sql(`create function swallow() returns trigger language plpgsql as 'begin return null; end';
      create trigger swallow before insert on one for each row execute function swallow()`)
    // Before version 15, each row has a note of its own.
    const ofOther = (yield* versionOf(sql)) < 150_000 ? [""] : []
    yield* changes("update t set k = case id when 1 then 1 else k end where id in (1, 20)", "all", ...ofOther)
  },

  *"a child's rows are compared in the columns of the parent"(sql) {
    const changes = yield* prepare(
      sql,
      `${plain}; create table child (own int, b text, c timestamptz, a int, id int not null); alter table child inherit t;
      insert into child (id) values (500)`
    )
    yield* changes("update t set a = 0 where id in (1, 500)", "a")
    yield* changes("update child set b = '', own = 1", "b")
    yield* Effect.andThen(
      sql("alter table t drop c; alter table child drop c"),
      changes("update child set a = 1", "all")
    )
  }
}

suite("the kept columns of an update", (test) => {
  for (const [name, body] of Object.entries(cases))
    test(name, function* () {
      const { sql } = yield* bare
      yield* Effect.gen(() => body(sql)) as Effect.Effect<void>
    })

  test("are found without reading a large value", function* () {
    const { sql } = yield* bare
    const changes = yield* prepare(
      sql,
      `${plain}; update t set b = ${noise(100_000)} where id < 3; create table child () inherits (t); create table u (like t including all);
      insert into u table t`
    )
    yield* sql(PgCache.migration(["u"]))
    const scans = `select sum(pg_stat_get_xact_numscans(indexrelid))::int from pg_index join pg_class on reltoastrelid = indrelid
      where relname in ('t', 'u')`
    const before = yield* Effect.andThen(sql("begin"), sql.value(scans))
    for (const rows of ["id = 1", "id < 3"])
      for (const table of ["t", "u"]) yield* sql(`update ${table} set a = a + 1 where ${rows}`)
    yield* changes("update t set a = 0 where id = 1", "a b")
    assert.strictEqual(yield* sql.value(scans), before)
    assert.isAbove(yield* Effect.andThen(sql("select md5(b) from u where id = 1"), sql.value(scans)), before)
  })

  test("are not taken from the note of another list", function* () {
    const list = { id: "0123abcd", listed: ["a", "b"], actual: ["a", "b"], keys: [] }
    const keptBy = KeptColumns.reader(list)
    assert.deepStrictEqual(keptBy({ "": "0123abcd 01" }), new Set(["b"]))
    assert.isUndefined(keptBy({ "": "ffffffff 01" }))
    const { sql } = yield* bare
    const id = Effect.map(listOf(sql), ({ id }) => id)
    const before = yield* Effect.andThen(prepare(sql, plain), id)
    yield* sql("alter table t drop a, add a int")
    assert.notEqual(yield* Effect.andThen(sql(PgCache.migration(["t"])), id), before)
  })
})

describe("the kept columns of an update on PGlite", () => {
  it.live("are the same", () =>
    Effect.gen(function* () {
      const db = (yield* drivers.PGlite) as unknown as PGlite
      const sql = sessionOn({ query: (text) => db.exec(text) })
      for (const body of Object.values(cases)) {
        yield* Effect.gen(() => body(sql)) as Effect.Effect<void>
        yield* sql("drop schema public, ghostdb_log cascade; create schema public")
      }
    })
  )
})
