/** The migration and the removal drop the triggers that a table has kept, and none that a layer can still use. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { bare, createItems, items, log, suite, type World } from "../log/world.ts"

/** For each table with triggers: the beginnings of the names of their declarations. */
const placed = ({ sql }: World) =>
  Effect.map(
    sql(`select tgrelid::regclass::text as name, array_agg(distinct split_part(substr(proname, 18), '@', 1)) as declared
      from pg_trigger join pg_proc on pg_proc.oid = tgfoid where proname ^@ 'ghostdb_log_note_' group by 1`),
    (rows) => Object.fromEntries(rows.map(({ declared, name }) => [name, declared]))
  )

const functions = ({ sql }: World) => sql.count("pg_proc where proname ^@ 'ghostdb_log_note_'")

const keyed = (name: string) => `create table ${name} (id int primary key, nick text unique)`

const partitioned = `create table events (id int primary key, nick text) partition by range (id);
  create table early partition of events for values from (0) to (10) partition by range (id);
  create table earliest partition of early default; create table late partition of events default`

const long = "subscription_activation_rules"

interface Case {
  readonly create: string
  readonly before: string
  readonly change: string
  readonly after?: string
  /** The tables that have triggers in the end. */
  readonly left: ReadonlyArray<string>
  /** Whether only a table by name is found. */
  readonly needsName?: boolean
}

const cases: Readonly<Record<string, Case>> = {
  "a renamed table": {
    create: keyed("users"),
    before: "users",
    change: "alter table users rename to accounts",
    after: "accounts",
    left: ["accounts"]
  },
  "a renamed table behind a view of its old name": {
    create: keyed("users"),
    before: "users",
    change: "alter table users rename to users_v2; create view users as table users_v2",
    after: "users_v2",
    left: ["users_v2"]
  },
  "a renamed table with an unusual name": {
    create: keyed('"Bestellübersicht 🛒"'),
    before: "Bestellübersicht 🛒",
    change: 'alter table "Bestellübersicht 🛒" rename to "Übersicht 🛒 %s"',
    after: "Übersicht 🛒 %s",
    left: ['"Übersicht 🛒 %s"']
  },
  "a renamed table whose long name begins as before": {
    create: keyed(long),
    before: long,
    change: `alter table ${long} rename to ${long}_v2`,
    after: `${long}_v2`,
    left: [`${long}_v2`],
    needsName: true
  },
  "a table that has moved to another schema": {
    create: `create schema one; create schema two; ${keyed("one.users")}`,
    before: "one.users",
    change: "alter table one.users set schema two",
    after: "two.users",
    left: ["two.users"],
    needsName: true
  },
  "a swapped table": {
    create: keyed(long),
    before: long,
    change: `alter table ${long} rename to ${long}_old; create table ${long} (like ${long}_old including all)`,
    left: [long]
  },
  "a detached partition": {
    create: partitioned,
    before: "events",
    change: "alter table events detach partition early",
    left: ["events", "late"]
  },
  "a renamed table and its detached partition": {
    create: partitioned,
    before: "events",
    change: "alter table events detach partition late; alter table events rename to history",
    after: "history",
    left: ["earliest", "early", "history"]
  },
  "a child that no longer inherits": {
    create: `${keyed("users")}; create table guests () inherits (users)`,
    before: "users",
    change: "alter table guests no inherit users",
    left: ["users"]
  }
}

const byColumns = (name: string) => {
  const [table = "", schema] = name.split(".").reverse()
  return PgCache.table(table, { nick: "text" }, { schema })
}

suite("leftover triggers", (test) => {
  for (const [title, { before, after = before, change, create, left, needsName }] of Object.entries(cases)) {
    test(`of ${title} go with the migration, and with the removal`, function* () {
      for (const declare of needsName ? [String] : [String, byColumns]) {
        const w = yield* bare
        const prepare = Effect.forEach(["begin", create, PgCache.migration([declare(before)]), change], w.sql)
        yield* Effect.andThen(prepare, w.sql(PgCache.removal([declare(after)])))
        assert.deepStrictEqual([yield* placed(w), yield* w.sql.value(`to_regclass('${log}')`)], [{}, null])
        yield* Effect.all([w.sql("rollback"), prepare, w.sql("commit"), w.sql(PgCache.migration([declare(after)]))])
        const found = yield* placed(w)
        assert.sameMembers(Object.keys(found), [...left])
        assert.strictEqual(yield* functions(w), 1)
      }
    })
  }

  test("leave no trigger that misses a column which the renamed table has lost", function* () {
    const w = yield* bare
    const writer = yield* w.session()
    yield* Effect.forEach(
      [
        `${keyed("users")}; insert into users values (1)`,
        PgCache.migration([items, "users"]),
        "alter table users rename to accounts; alter table accounts drop nick",
        PgCache.migration([items, "accounts"])
      ],
      w.sql
    )
    const one = yield* w.process()
    yield* Effect.andThen(one.warm(1), writer("update accounts set id = 2"))
    assert.deepStrictEqual([yield* one.isHit(1), yield* w.sql.count(log), writer.notices], [true, 1, []])
  })

  test("on a table that stays locked do not fail the migration, and go with the next", function* () {
    const w = yield* bare
    const [dump, run] = [yield* w.session(), w.sql(PgCache.migration(["events"]))]
    yield* Effect.all([w.sql(partitioned), run, w.sql("alter table events detach partition late")])
    yield* Effect.andThen(dump("begin; table late"), run)
    assert.containsAllKeys(yield* placed(w), ["late"])
    yield* Effect.andThen(dump("commit"), run)
    assert.hasAllKeys(yield* placed(w), ["events", "early", "earliest"])
  })

  test("are not those that another program or release can use", function* () {
    const w = yield* bare
    const odd = ["a-b c", "𝒳é", `${long}_ü`]
    yield* w.sql(`${partitioned}; ${keyed(long)}; ${odd.map((name) => keyed(`"${name}"`)).join(";")};
      create schema one; create schema "t w o"; ${createItems("one.items")}; ${createItems('"t w o".items')}`)
    const theirs = [
      ...["items", "public.items", "one.items", "t w o.items", "events", "early", long, ...odd],
      ...[items, PgCache.table("items", {}, { cache: "eu" }), PgCache.table(long, {}, { cache: "eu" })],
      ...odd.map((name) => PgCache.table(name, {}, { cache: "eu" }))
    ]
    yield* w.sql(PgCache.migration(theirs))
    // Each tenant has a schema, and finds its own table under one name.
    for (const path of ["one", '"t w o"'])
      yield* Effect.forEach([`set search_path = ${path}`, PgCache.migration(["items"]), "reset search_path"], w.sql)
    const triggers = w.sql("select oid from pg_trigger order by 1")
    const before = yield* triggers
    const ours = ["items", "one.items", "earliest", long, ...odd].map((name) => {
      const { schema, table } = byColumns(name)
      return PgCache.table(table, { id: "integer" }, { schema })
    })
    yield* Effect.forEach([PgCache.migration(theirs), PgCache.migration(ours), PgCache.removal(ours)], w.sql)
    assert.deepStrictEqual(yield* triggers, before)
  })

  test("stay on a table that does not concern the list, or that the role does not own", function* () {
    const w = yield* bare
    const owner = yield* w.role("owner")
    const asOwner = yield* w.session(owner)
    yield* w.sql(`grant create on database ${w.database} to ${owner}; grant create on schema public to ${owner}`)
    yield* Effect.forEach([keyed("users"), keyed("other"), PgCache.migration(["users", "other"])], asOwner)
    yield* asOwner(`alter table other rename to aside; alter table users rename to old; ${keyed("users")}`)
    yield* Effect.andThen(w.sql("alter table old owner to postgres"), asOwner(PgCache.migration(["users"])))
    assert.deepStrictEqual(yield* placed(w), { aside: ["other"], old: ["users"], users: ["users"] })
  })
})
