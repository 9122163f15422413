/** A change of a declared table that fires no trigger counts from its commit, by the DDL markers and the catalog versions. */
import { assert } from "@effect/vitest"
import { Effect, Exit } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as PgBouncer from "../../support/pgBouncer.ts"
import { Server } from "../support.ts"
import { bare, createItems, items, log, migrate, passSecond, pool, sessionOn, suite, world } from "./world.ts"

const partitioned = `create table @ (id int, grp int, n int default 0) partition by list (id);
  create table @_one partition of @ for values in (1); create table @_two partition of @ for values in (2);
  insert into @ values (1, 1, 1), (2, 1, 2)`

const write = "update @ set n = 5"

/** In each text, `@` stands for a table of its own, and `#` for the name of that table's declaration. */
const ofTables = {
  "disabled triggers": `alter table @ disable trigger user; ${write}`,
  "a trigger that is disabled and enabled again": `alter table @ disable trigger "ghostdb_log_update_#"; ${write};
    alter table @ enable trigger "ghostdb_log_update_#"`,
  "a dropped trigger": `drop trigger "ghostdb_log_update_#" on @; ${write}`,
  "a table that is made anew": "drop table @; create table @ as select 1 as id, 1 as grp, 5 as n",
  "a rewritten column": "alter table @ alter n type int using n + 5",
  "a replaced column": "alter table @ drop n, add n int default 5",
  "two columns that swap their names": "alter table @ rename n to m; alter table @ rename id to n",
  "a swapped table": `create table @_new as select id, grp, 5 as n from @; alter table @ rename to @_old;
    alter table @_new rename to @`,
  "a new child": "create table @_child (like @); insert into @_child values (99, 1, 5); alter table @_child inherit @"
}

const ofPartitions = {
  "a detached partition": "alter table @ detach partition @_two",
  "a dropped partition": "drop table @_two",
  "a truncated partition": "truncate @_two",
  "a partition's disabled triggers": "alter table @_two disable trigger all; update @_two set n = 9",
  "an attached partition": `create table @_new (like @); insert into @_new values (3, 1, 4);
    alter table @ attach partition @_new for values in (3)`,
  "a partition that is detached, written and attached again": `alter table @ detach partition @_two;
    alter table @_two disable trigger all; update @_two set n = 9; alter table @ attach partition @_two for values in (2)`
}

/** Gives each change a table and a process. Gives the changes that the next read has missed. */
const missed = (create: string, changes: Readonly<Record<string, string>>) =>
  Effect.gen(function* () {
    const { process, sql } = yield* bare
    const cases = Object.entries(changes).map(([name, text], at) => {
      const table = PgCache.table(`t${at}`, { grp: "integer" })
      return { name, table, change: text.replaceAll("@", table.table).replaceAll("#", table.name) }
    })
    yield* sql(cases.map(({ table }) => create.replaceAll("@", table.table)).join(";"))
    yield* sql(PgCache.migration(cases.map(({ table }) => table)))
    const failed = yield* Effect.filter(cases, ({ change, table }) =>
      Effect.flatMap(process({ table }), (one) =>
        Effect.andThen(Effect.andThen(one.warm(1), sql(change)), Effect.map(Effect.exit(one.check(1)), Exit.isFailure))
      )
    )
    return failed.map(({ name }) => name)
  })

suite("the catalog versions", (test) => {
  test("show each change of a table, its columns and its triggers", function* () {
    assert.deepStrictEqual(yield* missed(createItems("@"), ofTables), [])
  })

  for (const isPooled of [false, true]) {
    test(
      `show a changed policy or right, which may hide rows${isPooled ? ", also behind PgBouncer" : ""}`,
      function* () {
        const { process, role, sql } = yield* world
        const [user, { port }] = [
          yield* role("reader"),
          isPooled ? yield* PgBouncer.before(yield* Server) : yield* Server
        ]
        const one = yield* process({ port })
        for (const change of [
          "alter table items enable row level security",
          "create policy own on items using (true)",
          "alter policy own on items using (grp = 2)",
          `grant select on items to ${user}; grant select (n) on items to public`,
          `revoke select on items from ${user}`,
          "revoke select (n) on items from public"
        ]) {
          yield* Effect.andThen(one.warm(1), sql(change))
          assert.isFalse(yield* one.isHit(1), change)
        }
      },
      !isPooled || PgBouncer.isInstalled
    )
  }

  test("show a replaced trigger function within a second", function* () {
    const { process, sql } = yield* world
    const one = yield* process()
    const replace = `create or replace function ghostdb_log."ghostdb_log_note_${items.name}"() returns trigger
      language plpgsql as 'begin return null; end'`
    yield* Effect.all([one.warm(1), sql(replace), sql.bump(1), passSecond, one.check(1)])
  })

  test("come with each confirmation while the function for tokens is missing, and one warning says so", function* () {
    const w = yield* world
    const [one, rewrite] = [yield* w.process(), w.sql("alter table items alter n type int using n + 1")]
    yield* Effect.all([w.sql(`drop function ${log}_watch`), one.warm(1), rewrite, one.warm(1), migrate(w), one.warm(1)])
    yield* Effect.andThen(rewrite, one.warm(1))
    assert.lengthOf(one.warnings(), 1)
    assert.match(one.warnings().join(), /reads the catalog.*run the SQL of PgCache.migration/)
  })

  test("show a change although the session has lost its prepared statements", function* () {
    const { database, port, process, sql } = yield* world
    const driver = yield* pool(port, database, { max: 1 })
    const one = yield* process({ driver })
    for (const reset of ["deallocate all", "discard all"]) {
      yield* Effect.all([one.warm(1), one.check(1), sessionOn(driver)(reset)])
      assert.isTrue(yield* one.isHit(1))
      yield* Effect.andThen(sql("alter table items alter n type int using n + 1"), one.check(1))
    }
    assert.deepStrictEqual(one.warnings(), [])
  })

  test("show each change of its partitions", function* () {
    assert.deepStrictEqual(yield* missed(partitioned, ofPartitions), [])
  })

  test("show a table that was swapped out and back", function* () {
    const { process, sql } = yield* world
    const one = yield* process()
    const swap =
      "alter table items rename to aside; alter table other rename to items; alter table aside rename to other"
    yield* sql("create table other as select id, grp, 5 as n from items")
    yield* Effect.all([one.read(2), sql(swap), one.read(1), sql(swap), one.check(1)])
  })

  test("show a log whose schema was renamed and got its name back", function* () {
    const { process, sql } = yield* world
    const one = yield* process()
    yield* Effect.all([one.warm(1), sql("alter schema ghostdb_log rename to aside"), sql.bump(1)])
    yield* Effect.all([sql("alter schema aside rename to ghostdb_log"), passSecond, one.check(1)])
  })

  test("stay the same through vacuums, analyses and other tables' changes", function* () {
    const { process, sql } = yield* world
    const one = yield* process()
    yield* Effect.all([one.warm(1), sql.bump(2), sql("vacuum (freeze, analyze)"), sql(createItems("other"))])
    yield* Effect.andThen(sql(PgCache.migration([PgCache.table("other")])), passSecond)
    assert.isTrue(yield* one.isHit(1))
  })

  test("are not needed for TRUNCATE, the role replica, RESET ALL or a renamed column", function* () {
    const { process, session, sql } = yield* world
    const one = yield* process()
    for (const text of [
      "set local session_replication_role = replica; update items set n = 4",
      "update items set n = 5 where grp = 2; reset all; update items set n = 5 where grp = 1",
      "alter table items rename grp to other; update items set n = 6; alter table items rename other to grp",
      "truncate items"
    ]) {
      const before = yield* sql.value(`select (select count(*) from ${log}) + last_value from ${log}_last_loss`)
      yield* Effect.all([one.warm(1), (yield* session())(text), one.check(1)])
      assert.notEqual(
        yield* sql.value(`select (select count(*) from ${log}) + last_value from ${log}_last_loss`),
        before
      )
    }
  })
})
