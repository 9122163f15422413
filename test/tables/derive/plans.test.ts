/** For how long a plan is kept: through any change that it does not depend on, and no longer. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as CatalogVersion from "../../../src/tables/catalog/CatalogVersion.ts"
import { pool } from "../../pgcache/log/world.ts"
import { until } from "../../support/until.ts"
import { withPlanning } from "../../support/withLimits.ts"
import { open, processOn, rename, suite } from "./support.ts"

const byId = "select name from users where id = $1"

const range = (length: number) => Array.from({ length }, (_, at) => at)

suite("a plan", (test) => {
  test("needs no new catalog after a job that changes no definition", function* () {
    const t = yield* open(`create type mood as enum ('ok');
      create function next_id() returns int language sql immutable as 'select 1';
      create table staging (id int primary key default next_id() check (id >= next_id()), line text, mood mood, n serial);
      create materialized view sums as select 1 as n; create unique index on sums (n)`)
    const before = yield* t.sql.value(CatalogVersion.version)
    for (const job of [
      "truncate staging",
      "truncate staging restart identity",
      "refresh materialized view sums",
      "refresh materialized view concurrently sums",
      "vacuum full staging",
      "cluster staging using staging_pkey",
      "reindex table staging",
      "analyze",
      "alter table staging set (fillfactor = 50)",
      "create index on staging (line)",
      "create temp table batch (like staging including all)",
      "create temp view recent as select * from users"
    ]) {
      yield* t.sql(job)
      assert.strictEqual(yield* t.sql.value(CatalogVersion.version), before, job)
    }
  })

  test("is watched by a prepared statement, which still sees each change", function* () {
    const t = yield* open("create view people as select name from users")
    const driver = yield* pool(t.port, t.database, { max: 1 })
    const { confirm, log, read } = yield* processOn(t, ["users", "todos"], t.app, { driver })
    const { isKept } = yield* read("select name from people")
    yield* Effect.replicateEffect(Effect.andThen(confirm, log.deriver.refresh), 8)
    // The layer's DDL marker of all definitions reads that catalog too, once a second has passed.
    const prepared = yield* Effect.promise(() =>
      driver.query("select from pg_prepared_statements where statement ~ 'pg_enum' and statement !~ 'as marker'")
    )
    assert.strictEqual(prepared.rowCount, 1)
    yield* Effect.andThen(t.sql("create or replace view people as select '' as name"), log.deriver.refresh)
    assert.isFalse(yield* isKept)
  })

  test("outlasts the changes of what its statement does not reach", function* () {
    const t = yield* open()
    yield* t.read(byId, [1])
    for (const change of [
      "create table other (id int primary key)",
      "alter table other add v int",
      "create view titles as select title from todos",
      "create function twice(int) returns int language sql stable as 'select 2 * $1'",
      "create domain zip as varchar(5)",
      "create schema aside",
      "drop table other",
      "truncate todos",
      "vacuum full todos",
      "alter table todos add done bool",
      `create index on todos (title); ${PgCache.migration(["users", "todos"])}`
    ]) {
      yield* t.alter(change)
      yield* t.check(byId, [1], rename(2), rename(1))
      assert.lengthOf(t.calls, 1, change)
    }
  })

  test("is made again after each change of what it does reach", function* () {
    const t = yield* open(`create schema first; create type pair as (a int, b int); create table plain (a int, b int);
      alter table users add pair pair, add plain plain[];
      create function same(int) returns int language sql immutable as 'select $1';
      create view people as select id, name from users`)
    const text = "select name, lower(name) from people where id = same($1)"
    yield* t.read(text, [1])
    for (const change of [
      "alter table users add age int",
      "alter table users rename age to years",
      "alter table users drop years",
      "create unique index by_name on users (name)",
      "drop index by_name",
      "alter table users enable row level security",
      "create policy anyone on users using (true)",
      "create table admins () inherits (users)",
      "create or replace view people as select id + 0 as id, name from users",
      "create or replace function same(int) returns int language sql immutable as 'select $1 + 0'",
      "create function lower(int) returns int language sql stable as 'select 1'",
      "create table first.people (id int)",
      "alter type pair add attribute c int",
      "alter table plain add c int",
      "create extension citext"
    ]) {
      const before = t.calls.length
      yield* t.alter(change)
      yield* t.read(text, [1])
      assert.isAbove(t.calls.length, before, change)
    }
  })

  test("is made again when the triggers note a further column", function* () {
    const [t, byName] = [yield* open(), "select id from users where name = $1"]
    yield* t.alter("create index on users (name)")
    assert.isNotEmpty((yield* t.read(byName, ["Ann"])).whole)
    yield* t.alter(PgCache.migration(["users", "todos"]))
    yield* until(Effect.map(t.read(byName, ["Ann"]), ({ whole }) => whole.length === 0))
  })

  test("is charged with what is kept of it, and not with what PostgreSQL has printed", function* () {
    yield* withPlanning({ bytes: 100_000 })
    const t = yield* open(`alter table users ${range(100).map((at) => `add some_column_${at} text`)}`)
    const text = (at: number) =>
      `select * from users a join users b using (id) where id = $1 order by a.some_column_${at}`
    for (const at of [...range(20), ...range(20)]) yield* t.read(text(at), [1])
    assert.lengthOf(t.calls, 20)
  })

  for (const [kind, create] of Object.entries({
    partitions: (at: number) => `create table part_${at} partition of events for values in (${at})`,
    children: (at: number) => `create table part_${at} (like events including indexes) inherits (events)`
  })) {
    test(`has one scan for all ${kind} of a table`, function* () {
      yield* withPlanning({ bytes: 30_000 })
      const t = yield* open(
        `create table events (day int, who int, v int) ${kind === "partitions" ? "partition by list (day)" : ""};
        create index on events (who); ${range(40).map(create).join(";")};
        insert into part_0 values (0, 1, 0), (0, 2, 0); insert into part_39 values (39, 1, 0), (39, 2, 0)`,
        ["users", "todos", "events"]
      )
      const bump = (table: string, who: number) => `update ${table} set v = v + 1 where who = ${who}`
      for (const [text, rows] of [
        ["select sum(v) from events where who = $1", 1],
        ["select sum(v) from events where who = $1 or who = 7", 2],
        ["select sum(v) from users join events on who = id where id = $1", 2]
      ] as const) {
        const before = t.calls.length
        for (const table of ["part_0", "part_39"]) {
          const isJoin = text.includes("join")
          const read = yield* t.check(text, [1], isJoin ? undefined : bump(table, 2), bump(table, 1))
          assert.lengthOf(read.rows, rows, text)
        }
        assert.lengthOf(t.calls, before + 1, text)
      }
    })
  }

  test("is found for a parameter of a domain that forbids null", function* () {
    const t =
      yield* open(`create domain required as text not null; create domain checked as int check (value is not null);
      create domain list as int[] not null; create function echo(required) returns text language sql immutable as 'select $1'`)
    for (const [output, value] of [
      ["$2::required", "a"],
      ["$2::checked", 7],
      ["$2::list", [7]],
      ["echo($2)", "a"]
    ] as const)
      yield* t.check(`select name, ${output} from users where id = $1`, [1, value], rename(2), rename(1))
  })

  test("serves the statements that differ only in their comments", function* () {
    const t = yield* open()
    yield* Effect.forEach(range(3), (at) =>
      t.check(`/* span='${at}' */ ${byId} -- request ${at}`, [1], rename(2), rename(1))
    )
    assert.lengthOf(t.calls, 1)
  })
})
