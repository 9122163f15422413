/** Which rows a statement depends on: each case outlasts a write of other rows, if it can, and ends with one of its own. */
import { assert } from "@effect/vitest"
import * as PgCache from "effect-ghostdb/PgCache"
import { open, rename, suite } from "./support.ts"

const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

suite("derived rows", (test) => {
  test("come from parameters and constants in their plain spelling, and are the whole table otherwise", function* () {
    const t = yield* open()
    const narrowed: ReadonlyArray<readonly [string, ...Array<unknown>]> = [
      ["id = $1", 1],
      ["id = $1", "1"],
      ["$1 = id", 1n],
      ["id = 1"],
      ["id = '1'::bigint"],
      ["id in (1, 9)"],
      ["id in ($1)", 1],
      ["id in ($1, $2, $3)", 8, 9, 1],
      ["id in ($2, $1)", 1, 9],
      ["id = $1 or id = $2", 9, 1],
      ["id = $1 or id is null", 1],
      ["id is not distinct from $1", 1],
      ["$1 is not distinct from id", 1],
      ["id is not distinct from 1"],
      ["id::text = $1", 1],
      ["id = any($1)", [1, null]],
      ["id = $1 and name <> ') OR (' -- $2", 1]
    ]
    for (const [where, ...values] of narrowed)
      assert.isEmpty((yield* t.check(`select name from users where ${where}`, values, rename(2), rename(1))).whole)
    const whole: typeof narrowed = [
      ...["01", " 1", "+1"].map((value) => ["id = $1", value] as const),
      ["id = $1::numeric", "1.0"],
      ["id in ($1::float8, $2::float8)", 1, 2.5],
      ["id = any($1)", [[1], [9]]],
      ["id = any($1)", "{1}"],
      ["id = any($1)", Array.from({ length: 1001 }, (_, at) => at)],
      ["id = $1 or name like 'A%'", 9],
      ["id not in ($1, $2)", 2, 3],
      ["id is distinct from $1", 2],
      ["not (id is not distinct from $1)", 2],
      ["id + 0 = $1", 1]
    ]
    for (const [where, ...values] of whole) {
      const read = yield* t.check(`select name from users where ${where}`, values, undefined, rename(1))
      assert.deepStrictEqual(read.whole, ['"users"'], where)
    }
    yield* t.check(
      "select id from todos where org is not distinct from $1",
      [null],
      "insert into todos values (6, 1)",
      "insert into todos values (9)"
    )
    yield* t.check(
      "select id from todos where org is not distinct from $1",
      [3],
      "insert into todos values (10)",
      "insert into todos values (11, 3)"
    )
    yield* t.check(
      "select a.id, (select count(*) from todos b where b.org is not distinct from a.org) from todos a where id = $1",
      [9],
      "insert into todos values (12, 3)",
      "insert into todos values (13)"
    )
    yield* t.check(
      "select id from todos where org is null",
      [],
      "insert into todos values (7, 1)",
      "insert into todos values (8)"
    )
    yield* t.check("select name from users where id = $1", [9], rename(1), "insert into users values (9)")
  })

  test("go by a column only if its equal values have equal texts", function* () {
    const cases = [
      ["uuid", uuid, "$1", uuid.toUpperCase(), true],
      ["uuid", uuid, "$1", uuid.replaceAll("-", ""), false],
      ["uuid", uuid, "$1", `{${uuid}}`, false],
      ["varchar(9)", "ä'\"\\", "$1", "ä'\"\\", true],
      ["varchar(9)", "a", "any($1)", ["a"], true],
      ["email", "a", "$1", "a", true],
      ["mood", "sad", "$1", "sad", true],
      ["bigint", "9007199254740993", "$1", "9007199254740993", true],
      ["citext", "Ann", "$1", "ANN", false],
      ["char(5)", "ab", "$1", "ab ", false],
      ["numeric", "1.0", "$1", "1", false],
      ["varchar", "ab ", "$1::char(5)", "ab", false],
      ["varchar", "ab ", "'ab'::char(5) and $1", true, false],
      ["varchar", "ab", "$1::varchar(2)", "abc", false],
      ["text", "7", "$1::int::text", "07", false],
      ["text", "7", "any(array[$1::int, $1]::text[])", "07", false]
    ] as const
    const tables = cases.map(([type, stored], at) => {
      const value = `'${stored.replaceAll("'", "''")}'`
      return `create table k${at} (key ${type} unique, v int); insert into k${at} values (${value}, 1), (null, 1);`
    })
    const types = "create extension citext; create domain email as text; create type mood as enum ('sad');"
    const t = yield* open(
      types + tables.join(""),
      cases.map((_, at) => `k${at}`)
    )
    for (const [at, [type, , operand, value, isNarrowed]] of cases.entries()) {
      const write = (rows: string) => `update k${at} set v = 2 where key is ${rows}`
      const text = `select v from k${at} where key = ${operand}`
      const read = yield* t.check(text, [value], isNarrowed ? write("null") : undefined, write("not null"))
      assert.strictEqual(read.whole.length === 0, isNarrowed, `${type} = ${operand}`)
    }
    yield* t.sql("insert into k14 values ('08', 1)")
    yield* t.check("select v from k14 where key::int = $1", [8], undefined, "update k14 set v = 3 where key = '08'")
  })

  test("do not trust an equality that a collation or an operator of the user's has changed", function* () {
    const t = yield* open(
      `create table k (key text unique, v int); insert into k values ('Ann', 1);
      create function same(text, text) returns bool language plpgsql immutable as 'begin return texteq(lower($1), lower($2)); end';
      create schema own`,
      ["k"]
    )
    const bump = "update k set v = v + 1"
    const icu = "create collation loose (provider = icu, locale = '@colStrength=secondary', deterministic = false)"
    // Some builds of PostgreSQL lack ICU, and have no such collations.
    if ((yield* t.sql.count("pg_collation where collname ~ '-x-icu$'")) > 0) {
      yield* t.alter(icu)
      yield* t.check("select v from k where key = $1 collate loose", ["ANN"], undefined, bump)
      yield* t.alter("alter table k alter key type text collate loose")
      yield* t.check("select v from k where key = $1", ["ANN"], undefined, bump)
      yield* t.alter(`alter table k alter key type text collate "default"`)
    }
    yield* t.alter("create operator own.= (leftarg = text, rightarg = text, function = same)")
    const settings = [["search_path", "own, pg_catalog, public"]] as const
    yield* t.check("select v from k where key = $1", ["ANN"], undefined, bump, { settings })
  })

  test("follow joins and subqueries, by the result or by a key lookup", function* () {
    const t = yield* open("create view titles as select org, title, name from todos join users on users.id = author")
    for (const hasOutput of [true, false]) {
      for (const text of [
        "select name from todos join users on users.id = author where org = $1",
        "select author, name from todos left join users on users.id = author where org = $1 order by todos.id limit 5",
        "select author, (select name from users where id = author) from todos where org = $1",
        "select name from users where id in (select author from todos where org = $1)",
        "select name from users where exists (select from todos where author = users.id and org = $1)",
        `select author, one.data from todos left join lateral (select json_build_array(name) as data
          from (select * from users where id = author limit 1) as u) as one on true where org = $1 limit 9`,
        "select name from titles where org = $1",
        "select name from todos join users on users.id = author where author in ($1, 1)"
      ]) {
        const read = yield* t.check(text, [3], `${rename(2)}; update todos set title = 'x' where id = 2`, rename(1), {
          hasOutput
        })
        assert.isEmpty(read.whole, text)
      }
    }
    const page = "select author, name from todos left join users on users.id = author order by todos.id limit 1"
    const before = t.calls.length
    assert.deepStrictEqual((yield* t.check(page, [], rename(2), rename(1))).whole, ['"todos"'])
    assert.strictEqual(t.calls.length, before + 1, "a plan, and no key lookup")
  })

  test("take no values from the result for a join that has a say in its rows", function* () {
    const t = yield* open("alter table todos drop constraint todos_author_fkey; create index on users (name)")
    const from = "select author, u.name from todos left join users u on u.id = author"
    const flip = "update users set name = case name when 'Bob' then 'Abe' else 'Bob' end where id = 2"
    for (const rest of [
      "order by u.name limit 1",
      "where u.name is distinct from 'Bob' order by 1",
      "where coalesce(u.name, '') not in (select name from users where id = 3 union all select 'Bob') order by 1"
    ])
      yield* t.check(`${from} ${rest}`, [], undefined, flip)
    yield* t.sql(
      "insert into todos values (3, 3, 9); alter table todos add foreign key (author) references users not valid"
    )
    const inner = "select author from todos join users on users.id = author order by todos.id limit 5"
    yield* t.check(inner, [], undefined, "insert into users values (9)")
  })

  test("do not take a parameter in one branch of a union for the column of another", function* () {
    const t = yield* open()
    const text = `select u.x from (select $1::int as x from todos union all select author from todos) as u
      where (select max(name) from users where id = u.x) = 'Bob'`
    yield* t.check(text, [3], undefined, rename(2))
  })

  test("look keys up only by an index, and only up to a limit", function* () {
    const t = yield* open(
      "insert into todos select n, 5, 1 from generate_series(10, 1100) as n; insert into todos values (2000, 5, 3)",
      ["users", PgCache.table("todos", { org: "integer", title: "text" })]
    )
    const text = "select max(name) from todos join users on users.id = author where"
    assert.deepStrictEqual((yield* t.check(`${text} org = $1`, [5], undefined, rename(3))).whole, ['"users"'])
    const before = t.calls.length
    assert.deepStrictEqual((yield* t.check(`${text} title = $1`, ["Tea"], undefined, rename(1))).whole, ['"users"'])
    assert.strictEqual(t.calls.length, before + 1, "a plan, and no key lookup")
  })

  test("cover partitions, children, and the tables that functions name", function* () {
    const t = yield* open(
      `create table parts (key int primary key, v int) partition by list (key);
      create table part1 partition of parts for values in (1); create table rest partition of parts default;
      create table parent (key int primary key, v int); create table child () inherits (parent);
      insert into parts values (1, 1), (2, 1); insert into child values (1, 1), (2, 1);
      create schema auth; create table auth.users (id int);
      create function label(int) returns text language sql stable as 'select name from users where id = $1';
      create function outer_label(int) returns text language plpgsql stable as 'begin return label($1); end';
      create function liar(int) returns text language plpgsql immutable as 'begin return label($1); end';
      create function first_org() returns int language plpgsql immutable as 'begin return (select min(v) + 2 from parent); end';
      create function author_name(todos) returns text language plpgsql stable as 'begin return label($1.author); end';
      create function step(text, int) returns text language plpgsql stable as 'begin return label($2); end';
      create aggregate last_label(int) (sfunc = step, stype = text);
      create operator @@@ (rightarg = int, function = outer_label)`,
      ["users", "todos", "parts", "parent"]
    )
    for (const table of ["parts", "parent"]) {
      const bump = (key: number) => `update ${table} set v = v + 1 where key = ${key}`
      yield* t.check(`select v from ${table} where key = $1`, [2], bump(1), bump(2))
    }
    for (const call of [
      "outer_label(author)",
      "liar(author)",
      "liar(1)",
      "@@@ author",
      "t.author_name",
      "last_label(author)"
    ]) {
      const read = yield* t.check(`select ${call} from todos t where org = $1`, [3], undefined, rename(1))
      assert.include(read.whole, '"users"', call)
    }
    // The plan keeps the function's first result.
    const folded = "select title from todos where org = first_org()"
    yield* t.check(folded, [], undefined, "update parent set v = 1")
    yield* t.check(folded, [], undefined, "update todos set title = 'Ale' where org = 3")
  })

  test("have the tables of policies, under the load's own role and settings", function* () {
    const t = yield* open(
      `create table members (who int, org int, primary key (who, org)); insert into members values (1, 3), (2, 4);
      create schema other; create table other.users (id int primary key, name text); insert into other.users values (1, 'Other');
      alter table todos enable row level security; alter table users enable row level security;
      create policy own on todos using (org in (select org from members where who = current_setting('app.user')::int));
      create policy everybody on users using (true); grant select on users, todos, members to public`,
      ["users", "todos", "members", "other.users"]
    )
    const role = yield* t.role("reader")
    const as = (user: number) => ({
      settings: [
        ["role", role],
        ["app.user", String(user)]
      ] as const
    })
    const joined = "select name from todos join users on users.id = author where org = $1"
    // A policy would hide rows from a key lookup, but not from the tables' owner.
    assert.deepStrictEqual((yield* t.check(joined, [3], undefined, rename(1), as(1))).whole, ['"users"'])
    yield* t.check(joined, [3], rename(2), rename(1))
    const [move, leave] = ["update members set org = org + 10 where who =", "delete from members where who ="]
    assert.isTrue(
      (yield* t.check("select title from todos", [], `insert into members values (2, 9)`, `${move} 1`, as(1)))
        .readsSettings
    )
    yield* t.check("select title from todos", [], `${leave} 1`, `${leave} 2`, as(2))
    const settings = [["search_path", "other"]] as const
    yield* t.check("select name from users where id = 1", [], rename(1), "update other.users set name = 'x'", {
      settings
    })
  })

  test("come from the declaration whose ignored columns the statement does not read", function* () {
    const counted = PgCache.table("todos", { id: "integer" }, { ignoredColumns: ["views"] })
    const t = yield* open("", ["todos", counted])
    const count = "update todos set views = views + 1 where id = 1"
    yield* t.check("select title from todos where id = $1", [1], count, "update todos set title = 'x' where id = 1")
    yield* t.check("select views from todos where id = $1", [1], "update todos set title = 'y' where id = 2", count)
  })

  test("end with a definition that they rely on, and with no other", function* () {
    const t = yield* open(
      `create view names as select id, name from users;
      create function label(int) returns text language sql stable as 'select name from users where id = $1';
      create type mood as enum ('sad'); create table moods (m mood); insert into moods values ('sad');
      create type spot as (x int); alter table moods add at spot default row(1);
      create domain small as int;
      create table parts (key int) partition by list (key); create table part1 (key int); insert into part1 values (1);
      create text search configuration mine (copy = english); grant select on users, todos to public;
      create policy p on users using (exists (select from todos where author = users.id))`,
      ["users", "todos", "moods", "parts"]
    )
    const role = yield* t.role("reader")
    const other = (at: number) =>
      `create table t${at} (id int primary key); create view v${at} as select 1; create role ${role}_${at};
      create schema s${at}; create function f${at}() returns int language sql as 'select 1'`
    const cases = [
      [
        "select name from names where id = 1",
        "create or replace view names as select id, upper(name) as name from users"
      ],
      [
        "select label(1)",
        "create or replace function label(int) returns text language sql stable as 'select min(title) from todos'"
      ],
      ["select m::text from moods", "alter type mood rename value 'sad' to 'blue'"],
      ["select to_json(at)::text from moods", "alter type spot rename attribute x to y"],
      ["select at::text from moods", "alter type spot add attribute z int"],
      [
        "select to_tsvector('mine', title || 's')::text from todos",
        "alter text search configuration mine alter mapping for asciiword with simple"
      ],
      ["select key from parts", "alter table parts attach partition part1 default"],
      ["select * from todos", "alter table todos add note int"],
      ["select count(*) from users", "alter table users enable row level security", role]
    ] as const
    for (const [at, [text, change, user = "postgres"]] of cases.entries()) {
      const settings = [["role", user]] as const
      const read = yield* t.read(text, [], { settings })
      yield* t.alter(other(at))
      assert.isTrue(yield* read.isKept, text)
      assert.isDefined(t.log.follower.epochOf(read.tags), text)
      yield* t.alter(change)
      assert.notDeepEqual(yield* t.fresh(text, [], settings), read.result, text)
      assert.isFalse(yield* read.isKept, text)
      assert.isUndefined(t.log.follower.epochOf(read.tags), `another process does not take ${text}`)
      yield* t.sql(PgCache.migration(["parts"]))
    }
    const cast = yield* t.read("select id::small from users")
    yield* t.alter("alter domain small add check (value < 0)")
    assert.isFalse(yield* cast.isKept)
    yield* t.check("select label(1)", [], rename(3), "update todos set title = 'Ale'")
    yield* t.check("select count(*) from users", [], undefined, "delete from todos", { settings: [["role", role]] })
  })

  test("are refused once if a definition is newer than the load", function* () {
    const t = yield* open()
    yield* t.confirm
    const finish = t.log.deriver.begin()
    yield* t.sql(
      "create function label(int) returns text language plpgsql stable as 'begin return (select name from users where id = $1); end'"
    )
    const text = "select label(author) from todos where id = 1"
    const { refusal } = yield* finish([{ source: t.source, text, parameters: [], settings: [] }])
    assert.strictEqual(refusal?.reason, "changed")
    yield* t.check(text, [], undefined, rename(1))
  })
})
