/** What is not stored, and that planning harms nobody. */
import { assert } from "@effect/vitest"
import { Effect, Latch } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Derive from "../../../src/tables/derive/Derive.ts"
import { Source } from "../../../src/tables/observe/Source.ts"
import type { Reason } from "../../../src/tables/Refusal.ts"
import { bare, pool } from "../../pgcache/log/world.ts"
import { until } from "../../support/until.ts"
import { withPlanning } from "../../support/withLimits.ts"
import { base, open, processOn, rename, suite, wholeOf } from "./support.ts"

const joined = "select name from todos join users on users.id = author where org = $1"

suite("refusals", (test) => {
  test("name what could change without a note, or has an effect", function* () {
    const t = yield* open(
      `create table plain (v int); create materialized view m as select * from users; create sequence s;
      create extension file_fdw; create server here foreign data wrapper file_fdw;
      create foreign table f (v text) server here options (filename '/dev/null');
      create extension tablefunc; create extension pgcrypto; create view activity as select pid from pg_stat_activity;
      create function plain_sum() returns int8 language plpgsql stable as 'begin return (select sum(v) from plain); end';
      create schema aside; create table aside.users (id int);
      create function aside_count() returns int8 language sql stable set search_path = aside as 'select count(*) from users';
      create function width() returns int8 language plpgsql stable as 'begin return (select count(*) from information_schema.columns); end';
      create function dynamic() returns int language plpgsql stable as $$ declare r int; begin execute 'select 1' into r; return r; end $$;
      create function tidy() returns int language plpgsql as 'begin analyze users; return 1; end';
      create function "Odd ""name"() returns int language sql as 'select 1';
      create function wrapped() returns int language plpgsql stable as 'begin return /* /* */ */ tidy(); end'`
    )
    const cases: ReadonlyArray<readonly [Reason, string, RegExp]> = [
      ["unlisted", "select v from plain", /public\.plain/],
      ["unlisted", "select plain_sum() from users", /public\.plain/],
      ["unlisted", "select aside_count()", /aside\.users/],
      ["untracked", "select name from m", /materialized view public\.m/],
      ["untracked", "select last_value from s", /sequence public\.s/],
      ["untracked", "select v from f", /foreign table f/],
      ["untracked", "select count(*) from pg_locks", /pg_locks/],
      ["untracked", "select count(*) from activity", /pg_stat_activity/],
      ["untracked", "select setting from pg_catalog.pg_settings", /pg_settings/],
      ["untracked", "select width() from users", /information schema/],
      ["untracked", "select id from users tablesample bernoulli (50)", /sample/],
      ["untracked", "select ctid, xmax from users", /ctid/],
      ["effect", "select nextval('s') from users", /nextval/],
      ["effect", "select crypt(name, gen_salt('md5')) from users", /gen_salt/],
      ["effect", "select random() from users", /random/],
      ["effect", "select pg_advisory_xact_lock(1) from users", /pg_advisory_xact_lock/],
      ["effect", "select pg_notify('c', title) from todos", /pg_notify/],
      ["volatile", "select tidy()", /tidy/],
      ["volatile", "select wrapped()", /tidy/],
      ["volatile", 'select public."Odd ""name" ()', /Odd "name/],
      ["opaque", "select dynamic()", /dynamic/],
      ["opaque", "select * from crosstab('select id, 1, name from users') as (id int, v text)", /crosstab/],
      ["unplanned", 'select U&"\\0074idy"()', /escapes/],
      ["writes", "with w as (update todos set views = views + 1) select 1", /writes/],
      ["writes", "select * into copied from users", /writes/],
      ["writes", "select 1; delete from todos where id = 9", /writes/],
      ["writes", "show work_mem", /no query/],
      ["locks", "select id from todos for update skip locked", /locks/],
      ["locks", "select * from (select id from todos for share) as t", /locks/]
    ]
    for (const [reason, text, message] of cases) {
      const { refusal } = yield* t.read(text)
      assert.strictEqual(refusal?.reason, reason, text)
      assert.match(refusal?.message ?? "", message, text)
    }
    const mixed = yield* t.read("select v from plain, users where id = 1")
    assert.deepStrictEqual([mixed.unlisted, mixed.rows.map(({ table }) => table)], [["public.plain"], ['"users"']])
    assert.strictEqual(yield* t.sql.value("select views from todos where id = 1"), 1, "planning has written nothing")
    const harmless = `select json_agg(u), to_char(1, '9'), 'nextval(1) into' as "for update" from users u; -- random()`
    assert.isUndefined((yield* t.read(harmless)).refusal)
  })

  test("leave the present time and ignored columns to the caller", function* () {
    const t = yield* open(
      `create view late as select now() as at from todos; alter table todos add twice int generated always as (views * 2) stored;
      create function since(text) returns timestamptz language sql stable as 'select $1::timestamptz';
      create function seen() returns int8 language plpgsql stable as 'begin return (select sum(views) from todos); end'`,
      ["users", PgCache.table("todos", { id: "integer" }, { ignoredColumns: ["views"] })]
    )
    for (const [text, ...values] of [
      ["select * from late"],
      ["select current_date from users"],
      ["select clock_timestamp() from users"],
      ["select 'now'::timestamptz from users"],
      ["select E'today'::date from users"],
      ["select '[2020-01-01,now)'::tstzrange from users"],
      ["select $1::timestamptz from users", "now"],
      ["select $1::tstzrange from users", "[now,)"],
      ["select since($1) from users", "now"],
      ["select title::timestamptz from todos where id = 9"],
      ["select id from todos where id = 9 and coalesce(btrim(title), '')::date > '2020-01-01'"],
      ["select (to_json(id) ->> 'at')::time from users"],
      ["with t as materialized (select title from todos where id = 9) select title::tstzrange from t"]
    ] as const) {
      const { refusal, time } = yield* t.read(text, values)
      assert.deepStrictEqual([refusal, typeof time], [undefined, "string"], text)
    }
    for (const time of [
      "to_timestamp(id) at time zone name",
      "date_trunc(name, to_timestamp(id))",
      "to_timestamp(id) + name::interval",
      "case when name = 'Ann' then to_timestamp(id) end"
    ])
      assert.isUndefined((yield* t.read(`select (${time})::date from users where id = 9`)).time, time)
    const timeOf = (value: (now: Date) => unknown) =>
      Effect.suspend(() => {
        const [finish, text] = [t.log.deriver.begin(), "select $1::text from users"]
        return Effect.map(
          finish([{ source: t.source, text, parameters: [value(new Date())], settings: [] }]),
          ({ time }) => time
        )
      })
    for (const value of [(now: Date) => now, (now: Date) => now.toISOString(), (now: Date) => Math.floor(+now / 1000)])
      assert.isDefined(yield* timeOf(value))
    for (const value of [() => new Date(0), () => "known", () => 7]) assert.isUndefined(yield* timeOf(value))

    for (const text of [
      "select * from todos",
      "select title from todos order by views",
      "select to_json(t) from todos t join users u on u.id = author",
      "select v from todos t, lateral (values (t.views), (t.org)) as x (v)",
      "select title from todos where views not in (select id from users)",
      "select sum(t.e) from todos t (a, b, c, d, e)",
      "select xmin from todos",
      "select seen()"
    ])
      assert.match((yield* t.read(text)).ignored ?? "", /^todos\.(?:views|xmin)$/, text)
    for (const text of ["select count(*) from todos", "select title, name from todos join users on users.id = author"])
      assert.isUndefined((yield* t.read(text)).ignored, text)
    yield* t.check("select twice from todos", [], undefined, "update todos set views = 1")
    if (t.version < 18) return
    yield* t.alter("alter table todos add thrice int generated always as (views * 3)")
    assert.strictEqual((yield* t.read("select id from todos where thrice = $1", [3])).ignored, "todos.views")
  })

  test("say that the migration is missing, or that a pool leads elsewhere", function* () {
    const [t, twin] = [yield* open(), yield* open()]
    const stray = yield* processOn(t, ["users", "todos"], twin.app)
    assert.strictEqual((yield* stray.read(joined, [3])).refusal?.reason, "elsewhere")
    const { isOnServer } = stray.log.deriver
    assert.deepStrictEqual([yield* isOnServer(stray.source), yield* isOnServer(t.source)], [false, true])

    yield* Effect.andThen(t.confirm, t.alter("drop function ghostdb_log.ghostdb_log_plan"))
    const before = t.calls.length
    assert.match((yield* t.read(joined, [3])).refusal?.message ?? "", /ghostdb_log_plan.*PgCache\.migration/)
    assert.strictEqual((yield* t.read("select random() from users")).refusal?.reason, "effect")
    assert.strictEqual((yield* t.read("select 1 from users for update")).refusal?.reason, "locks")
    assert.strictEqual(t.calls.length, before)
    yield* t.alter(PgCache.migration(["users", "todos"]))
    yield* t.check(joined, [3], rename(2), rename(1))
  })

  test("tell a function that changes its session from one that changes its transaction", function* () {
    const bodies = [
      ["perform set_config('search_path', lower($1), false)", true],
      ["reset role", true],
      ["if true then set role none; end if", true],
      ["execute 'set role ' || $1", true],
      ["perform f0($1)", true],
      ["perform set_config('app.user', lower($1), true)", false],
      ["set local role none", false],
      ["update users\nset name = $1", false]
    ] as const
    const functions = bodies.map(
      ([body], at) => `create function f${at}(text) returns void language plpgsql as $$ begin ${body}; end $$;`
    )
    const t = yield* Effect.tap(open(functions.join("")), ({ confirm }) => confirm)
    for (const [at, [body, isSetter]] of bodies.entries())
      assert.strictEqual(t.log.deriver.changesBy(`select f${at}($1)`).length > 0, isSetter, body)
  })
})

suite("planning", (test) => {
  test("happens once for a shape, also for many loads on one connection, and within its memory", function* () {
    yield* withPlanning({ bytes: 20_000 })
    const t = yield* open("", ["users", "todos"], { max: 1 })
    const read = (count: number) => {
      const ids = Array.from({ length: count }, (_, at) => at + 1)
      return t.read(`select name from users where id in (${ids.map((id) => `$${id}`).join(", ")})`, ids)
    }
    yield* Effect.forEach([1, 2, 3, 4, 5, 6, 7, 8], read, { concurrency: "unbounded" })
    assert.strictEqual(t.calls.length, 1)
    for (let at = 0; at < 20; at++) yield* t.read(`select name from users where id = ${at}`)
    yield* read(1)
    assert.strictEqual(t.calls.length, 22)
  })

  test("leaves a transaction in which it runs as it was, even if it fails", function* () {
    yield* withPlanning({ longPause: Infinity })
    const t = yield* open("", ["users", "todos"], { max: 1 })
    const state =
      "select current_setting('enable_hashjoin'), current_setting('transaction_read_only'), (select count(*) from pg_prepared_statements)"
    yield* Effect.forEach(["begin", rename(1)], (text) => t.fresh(text))
    yield* t.read(joined, [3])
    const statement = { source: t.source, text: "select nope from users", parameters: [], settings: [] }
    const before = t.calls.length
    for (let at = 0; at < 2; at++)
      assert.match((yield* t.log.deriver.begin()([statement])).refusal?.message ?? "", /"nope" does not exist/)
    assert.strictEqual(t.calls.length, before + 1, "a failure is remembered")
    assert.deepStrictEqual(yield* t.fresh(state), [["on", "off", "0"]])
    yield* t.fresh("commit")
    assert.strictEqual(yield* t.sql.value("select name from users where id = 1"), "Ann!")
  })

  test("does not wait for a lock that the statement did not need", function* () {
    yield* withPlanning({ shortPause: 0 })
    const t = yield* open(
      "create table k (key int primary key) partition by list (key); create table k1 partition of k for values in (1); create table k2 partition of k default",
      ["k"]
    )
    const [other, text] = [yield* t.session(), "select key from k where key = $1"]
    yield* Effect.all([t.confirm, t.confirm, other("begin; lock table k2")])
    const derive = Effect.suspend(() =>
      t.log.deriver.begin()([{ source: t.source, text, parameters: [1], settings: [] }])
    )
    assert.match((yield* derive).refusal?.message ?? "", /lock timeout/)
    yield* other("rollback")
    assert.isUndefined((yield* derive).refusal)
  })

  test("does not keep a load waiting for a connection, and serves a later one", function* () {
    const t = yield* open("", ["users", "todos"], { max: 1 })
    const derive = (text: string) =>
      Effect.suspend(() => t.log.deriver.begin()([{ source: t.source, text, parameters: [3], settings: [] }]))
    yield* Effect.andThen(t.confirm, derive(joined))
    yield* withPlanning({ wait: 1 })
    const held = yield* Effect.promise(() => t.app.connect())
    const withoutLookup = yield* derive(joined)
    assert.deepStrictEqual([withoutLookup.refusal, wholeOf(withoutLookup)], [undefined, ['"users"']])
    const late = yield* Effect.forEach(
      Array.from({ length: 20 }, (_, at) => at),
      (at) => derive(`${joined} and ${at} >= 0`)
    )
    assert.isTrue(late.every(({ refusal }) => refusal?.reason === "unplanned"))
    assert.isAtMost(t.app.waitingCount, 8)
    held.release()
    yield* until(Effect.map(derive(`${joined} and 0 >= 0`), ({ refusal }) => refusal === undefined))
  })

  test("does without a key lookup that waits for a connection, if the layer limits that", function* () {
    const [t, gate] = [yield* open("", undefined, { options: "-c jit=off" }), yield* Latch.make(true)]
    yield* Effect.andThen(t.confirm, withPlanning({ wait: 3_600_000 }))
    const run = (text: string, values: ReadonlyArray<unknown> = []) =>
      Effect.promise(async () => (await t.app.query(text, [...values])).rows)
    const source = new Source(Effect.as(gate.await, { run, abandon: () => "leave" as const }), () => 0, true)
    const deriver = Derive.make({
      tables: t.log.declarations.rules as Derive.Options["tables"],
      columnsOf: (table) => t.log.follower.catalog?.columnsOf(table),
      ask: (text, ...values) => Effect.orDie(t.source.run(text, values)),
      planFunction: "ghostdb_log.ghostdb_log_plan",
      queueTime: 0
    })
    const derive = Effect.suspend(() => deriver.begin()([{ source, text: joined, parameters: [3], settings: [] }]))
    assert.isEmpty(wholeOf(yield* Effect.andThen(deriver.refresh, derive)))
    assert.deepStrictEqual(wholeOf(yield* Effect.andThen(gate.close, derive)), ['"users"'])
  })

  test("sends no key lookup that gets its connection after its deadline", function* () {
    const sent: Array<string> = []
    const run = (text: string) => Effect.sync(() => sent.push(text)).pipe(Effect.as([]))
    const source = new Source(Effect.succeed({ run, abandon: () => "leave" as const }), () => 0, true)
    yield* Effect.flip(source.run("late", [], 0))
    yield* source.run("timely", [])
    assert.deepStrictEqual(sent, ["timely"])
  })

  test("does without a key lookup that the role may not run", function* () {
    const t = yield* open(
      `create view titles as ${joined.replace("name", "org, name").replace(/ where.*/, "")}; grant select on titles to public`
    )
    const settings = [["role", yield* t.role("reader")]] as const
    for (let at = 0; at < 2; at++)
      yield* t.check("select name from titles where org = $1", [3], undefined, rename(1), { settings })
    assert.strictEqual(t.calls.length, 2, "a plan, and one key lookup")
  })

  test("lets confirmations pass a lock behind a view, and goes on after it", function* () {
    const t = yield* open("create table plain (v int); create view over_plain as select v from plain")
    const other = yield* t.session()
    yield* other("begin; lock table plain")
    assert.match((yield* t.read(joined, [3])).refusal?.message ?? "", /cannot read the catalog.*lock timeout/)
    yield* Effect.andThen(other("rollback"), t.log.deriver.refresh)
    yield* t.check(joined, [3], rename(2), rename(1))
  })

  test("is refused, while confirmations go on, if the layer may not read the catalog", function* () {
    const w = yield* bare
    const user = yield* w.role("layer")
    yield* w.sql(`${base} ${PgCache.migration(["users"])}; revoke select on pg_cast from public;
      grant execute on all functions in schema ghostdb_log to ${user}`)
    const process = yield* processOn(w, ["users"], yield* pool(w.port, w.database), {
      driver: yield* pool(w.port, w.database, { user })
    })
    assert.match(
      (yield* process.read("select name from users")).refusal?.message ?? "",
      /cannot read the catalog.*pg_cast/
    )
  })
})
