/** What a plan does not print leaves no old value: a collation, a cast to a domain, and a table that it leaves out. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { bare } from "../../pgcache/log/world.ts"
import { open, suite } from "./support.ts"

const collated = `create collation any_case (provider = icu, locale = '@colStrength=secondary', deterministic = false);
  create domain caseless as text collate any_case; create domain nested as caseless;
  create type contact as (email text collate any_case);
  create table people (email text collate any_case primary key, slug text unique, aliases caseless[], card contact);
  create table orders (id serial primary key, email text, org int); create index on orders (email); create index on orders (org);
  insert into people values ('Ann@x', 'ann', '{Ann@x}', row('Ann@x')); insert into orders (email, org) values ('ann@x', 1);
  create view emails as select email, 'order' as kind from orders union all select email, 'person' from people;
  create function everybody() returns setof people language sql stable as 'select * from people';
  create function spelled(given int, out email nested, out n int) language plpgsql immutable as 'begin email := ''Ann@x''; end';`

const order = (email: string, org = 1) => `insert into orders (email, org) values ('${email}', ${org})`

/** Some builds of PostgreSQL lack ICU, and have no such collations. */
const lacksIcu = Effect.flatMap(bare, ({ sql }) =>
  Effect.map(sql.count("pg_collation where collname ~ '-x-icu$'"), (count) => count === 0)
)

suite("a collation that ignores case", (test) => {
  test("counts wherever a comparison gets it from", function* () {
    if (yield* lacksIcu) return
    const t = yield* open(collated, ["people", "orders"])
    for (const rest of [
      "orders o join people p on p.email = o.email where p.email = $1",
      "orders join people using (email) where people.email = $1",
      "orders natural join people where people.email = $1",
      "orders o join people p (mail) on mail = o.email where mail = $1",
      "orders where email in (select email from people where email = $1)",
      "emails where email = $1",
      "emails where email = $1 and kind = 'order'",
      "emails where email = any (array[$1, 'nobody'])",
      "(select email from orders union all select 'x'::caseless) as both_ where email = $1",
      "orders o, people p where o.email = p.aliases[1] and p.aliases[1] = $1",
      "orders o, people p where o.email = (p.card).email and (p.card).email = $1",
      "orders o join everybody() p on p.email = o.email where p.email = $1",
      "orders where email = $1::text::caseless",
      "orders where email = cast($1::text as public.nested)",
      "orders where email::caseless = $1::text",
      "orders where email = any (array[$1::text]::caseless[])",
      "orders o, spelled(1) s where o.email = s.email and s.email = $1",
      `orders o, json_to_record('{"e": "ann@x"}') as r (e caseless) where o.email = r.e and r.e = $1`,
      `orders o, json_populate_record(null::contact, '{"email": "ann@x"}') r where o.email = r.email and r.email = $1`
    ])
      yield* t.check(`select count(*) from ${rest}`, ["ann@x"], undefined, order("ANN@x"))
  })

  test("leaves the other comparisons of its database narrowed", function* () {
    if (yield* lacksIcu) return
    const t = yield* open(collated, ["people", "orders"])
    yield* t.check("select count(*) from orders where email = $1", ["ann@x"], order("ANN@x"), order("ann@x"))
    yield* t.check(
      "select count(*) from orders where org = $1 and email = 'ann@x'::caseless",
      [1],
      order("ann@x", 2),
      order("ANN@x")
    )
    const [other, own] = [
      "insert into people values ('Bob@x', 'bob')",
      "update people set email = 'A@x' where slug = 'ann'"
    ]
    yield* t.check("select email from people where slug = $1", ["ann"], other, own)
  })

  test("counts as soon as a domain with it is created", function* () {
    if (yield* lacksIcu) return
    const t = yield* open(collated, ["people", "orders"])
    yield* t.read("select from orders")
    yield* t.alter("create domain late as nested")
    yield* t.check("select count(*) from orders where email = $1::text::late", ["ann@x"], undefined, order("ANN@x"))
  })
})

const cutting = `create domain zip as varchar(5); create domain nested as zip; create domain amount as int; create domain label as text;
  create type address as (code zip);
  create table rates (code zip primary key, zip zip unique, long text unique, price int);
  insert into rates values ('12345', '12345', '12345-6789', 0), ('99999', '99999', '99999', 0);
  create function cut(text) returns zip language sql immutable as 'select $1::zip';
  create function pass(zip) returns text language sql immutable as 'select $1::text';
  create view short as select long::zip as code, price from rates;`

const raise = (code: string) => `update rates set price = price + 1 where code = '${code}'`

suite("a cast to a domain", (test) => {
  test("counts although the plan shows another", function* () {
    const t = yield* open(cutting, ["rates"])
    for (const [rest, value] of [
      ["rates where code = $1::text::zip", "12345-6789"],
      ["rates where code = $1::text::public.nested", "12345-6789"],
      ["rates where code = cast($1::text as zip)", "12345-6789"],
      ["rates where code = zip($1::text)", "12345-6789"],
      ["rates where code in ($1::text::zip, 'other')", "12345-6789"],
      ["rates where code = any ($1::text[]::zip[])", ["12345-6789"]],
      ["rates where code is not distinct from $1::text::zip", "12345-6789"],
      ["rates where code = (row($1::text)::address).code", "12345-6789"],
      ["rates where code = cut($1)", "12345-6789"],
      ["rates where code = pass($1::text)", "12345  "],
      ["rates where code = $1::text::amount::text", "012345"],
      ["rates where long::zip = $1", "12345"],
      ["short where code = $1", "12345"]
    ] as const)
      yield* t.check(`select price from ${rest}`, [value], undefined, raise("12345"))
  })

  test("is told from a column of that domain or of its name, and from a cast that changes nothing", function* () {
    const t = yield* open(cutting, ["rates"])
    for (const where of ["code = $1", "zip = $1", "rates.zip = $1", "code = $1::text::label"])
      yield* t.check(`select price, zip from rates where ${where}`, ["12345"], raise("99999"), raise("12345"))
  })

  test("ends its results when the domain is replaced", function* () {
    const t = yield* open("create domain initials as varchar(1)")
    const read = yield* t.read("select name::initials from users where id = 1")
    assert.isTrue(yield* read.isKept)
    yield* t.alter("drop domain initials; create domain initials as varchar(2)")
    assert.isFalse(yield* read.isKept)
  })
})

const profiles = `create table profiles (owner int not null, code int not null constraint one_code unique, kind int);
  create unique index one_owner on profiles (owner); create unique index one_kind on profiles (kind);
  insert into profiles values (1, 1, 1);
  create view cards as select id, name, kind from users left join profiles on owner = id;`

suite("a table that a plan leaves out", (test) => {
  const cases = [
    ["select name from users left join profiles on owner = id where id = 1", "drop index one_owner", "(1, 2, 2)"],
    ["select name from cards where id = 1", "drop index one_owner", "(1, 2, 2)"],
    [
      "select name from users left join profiles on code = id",
      "alter table profiles drop constraint one_code",
      "(2, 1, 2)"
    ],
    [
      "select name from users where exists (select from profiles where code is null)",
      "alter table profiles alter code drop not null",
      "(2, null, 2)"
    ],
    [
      "select p.owner from profiles p left join profiles q on q.kind = p.code where p.owner = 1",
      "drop index one_kind",
      "(2, 2, 1)"
    ],
    [
      "select p.owner from profiles p join profiles q using (code) where p.owner = 1",
      "alter table profiles drop constraint one_code",
      "(2, 1, 2)"
    ]
  ] as const

  for (const tables of [["users", "profiles"], ["users"]]) {
    test(`matters again without its constraint, on a layer for ${tables}`, function* () {
      for (const [text, change, row] of cases) {
        const t = yield* open(profiles, tables)
        const read = yield* t.read(text)
        // Without the definitions, the outbox needs the whole table. The plan keeps a self-join, and before
        // version 17 the test for null.
        const whole = [...read.whole, ...read.omitted.map(({ table }) => table)]
        if (tables.length > 1 && (text.includes("is null") ? t.version >= 17 : !text.includes("using")))
          assert.include(whole, '"profiles"', text)
        yield* t.alter(`${change}; insert into profiles values ${row}`)
        assert.notDeepEqual(yield* t.fresh(text), read.result, text)
        assert.isFalse(yield* read.isKept, text)
      }
    })
  }

  test("moves a page when its join begins to repeat an earlier row", function* () {
    const t = yield* open(profiles, ["users", "profiles"])
    const text = "select id, kind from users left join profiles on owner = id order by id limit 1 offset 1"
    const read = yield* t.read(text)
    yield* t.alter("drop index one_owner; insert into profiles values (1, 2, 2)")
    assert.notDeepEqual(yield* t.fresh(text), read.result)
    assert.isFalse(yield* read.isKept)
  })

  test("costs no hit while its constraint stays", function* () {
    const t = yield* open(profiles, ["users", "profiles"])
    const read = yield* t.read("select name from cards where id = 1")
    yield* t.alter("update profiles set kind = 7; create index on profiles (kind, code); reindex table profiles")
    assert.isTrue(yield* read.isKept)
  })

  test("is told from a column, an alias and a partitioned table", function* () {
    const schema = `alter table users add todos int; create table parts (id int) partition by hash (id);
      create table part partition of parts for values with (modulus 1, remainder 0)`
    const t = yield* open(schema, ["users", "todos", "parts"])
    for (const text of [
      "select id, todos from users where todos in (1, todos) order by id, todos",
      "select todos.name from users as todos, public.users where todos.id = users.id",
      "select users.id, todos.id from (users left join todos on todos.author = users.id), parts"
    ])
      assert.isEmpty((yield* t.read(text)).omitted, text)
  })
})
