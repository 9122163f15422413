/** `EXISTS` and `IN` narrow their tables also where PostgreSQL hashes them, as it does for these small tables. */
import { assert } from "@effect/vitest"
import * as Rewritten from "../../../src/tables/text/Rewritten.ts"
import { open, rename, suite } from "./support.ts"

/** The todo 1 is shared with the user 1, and the todo 2 with the user 2. */
const schema = `create table shares (todo int, who int, code varchar(9), state text); create index on shares (todo);
  create index on shares (who); create index on shares (code); create index on todos (author);
  insert into shares values (1, 1, 'Tea', 'open'), (2, 2, 'Jam', 'open');
  insert into shares select n, n, n, 'closed' from generate_series(100, 300) as n;
  insert into todos select n, n, 3 from generate_series(100, 300) as n; analyze;`

const tables = ["users", "todos", "shares"]

const flip = (todo: number) =>
  `update shares set state = case state when 'open' then 'closed' else 'open' end where todo = ${todo}`

const ofOpen = "from shares where state = 'open'"

suite("a join with the column of a subquery", (test) => {
  test("follows it into a page, and into each branch of a union", function* () {
    const t = yield* open(`${schema} alter table todos add due timestamptz`, tables)
    const both =
      "(select todo, who from shares union all select id, author from todos where author is not null) as both_"
    for (const [text, value] of [
      ["users join (select author from todos where org = $1 order by due limit 5) as page on id = page.author", 3],
      [`${both} join users on id = who where todo in ($1, 9)`, 1]
    ] as const)
      assert.isEmpty((yield* t.check(`select name from ${text}`, [value], rename(2), rename(1))).whole, text)
    yield* t.sql("update todos set author = 3 where id = 1")
    for (const id of [1, 3])
      yield* t.check(`select name from ${both} join users on id = who where todo = $1`, [1], rename(2), rename(id))
    // Only `=` is followed, so here the first branch must not stand for both.
    const same = `select (select name from users where id is not distinct from who) from ${both.replace(") as", " offset 0) as")} where todo = $1`
    for (const text of [
      same,
      `select name from ${both} left join users on id is not distinct from who where todo = $1`
    ])
      yield* t.check(text, [1], undefined, rename(3))
  })

  test("follows it into a subquery that gives one value", function* () {
    const t = yield* open(schema, tables)
    for (const test of [
      "id = (select who from shares where todo = $1)",
      "(select who from shares where todo = $1 order by state limit 1) = id"
    ]) {
      const text = `select name from users where ${test}`
      assert.isEmpty((yield* t.check(text, [1], `${rename(2)}; ${flip(2)}`, rename(1))).whole, text)
      yield* t.check(text, [1], undefined, "update shares set who = 2 where todo = 1", { defers: true })
      yield* t.sql("update shares set who = 1 where todo = 1")
    }
    const ofCode = "select state from shares where code = (select code from shares where todo = $1)"
    assert.isEmpty((yield* t.check(ofCode, [1], flip(2), "insert into shares values (9, 9, 'Tea')")).whole)
    for (const test of ["= (select who + 1", "= (select count(who) + 1", "<> (select who"])
      yield* t.check(`select name from users where id ${test} from shares where todo = $1)`, [1], undefined, rename(2))
  })

  test("does not take one of its columns for another that is cast, or is a string of another type", function* () {
    const t = yield* open(
      `${schema} alter table todos add label name default 'Tea', add padded char(5) default 'Tea'`,
      tables
    )
    const page = (columns: string) => `(select ${columns} from todos where org = $1 order by views limit 5) as page`
    yield* t.sql(
      "update todos set title = '1'; update shares set code = 'Tea' where todo = 1; alter table shares alter code type text"
    )
    for (const from of [
      `${page("label as one, title")} join shares on code = one`,
      `${page("title as one, org")} join shares on todo::text = one`,
      "(select padded as one, title from todos where org = $1 union all select title, title from todos where id = 9) as page join shares on code = one::text"
    ])
      yield* t.check(`select state, page.* from ${from}`, [3], undefined, flip(1))
  })
})

suite("a subquery that PostgreSQL would hash", (test) => {
  test("depends only on the rows that its test can match", function* () {
    const t = yield* open(schema, tables)
    for (const test of [
      `exists (select 1 ${ofOpen} and todo = todos.id)`,
      `not exists (select ${ofOpen} and todo = todos.id and who = author)`,
      `exists /* ) */ (select ')' ${ofOpen} and todo = todos.id limit 1)`,
      `id in (select todo ${ofOpen})`,
      `id not in (select distinct todo ${ofOpen})`,
      `id = any (select todo ${ofOpen})`,
      `id = any (array(select todo ${ofOpen}))`,
      `title in (select code ${ofOpen})`
    ]) {
      for (const text of [
        `select id, title, author, ${test} from todos where id = $1`,
        `select ${test} from todos where org = $1 + 2 and author = $1`,
        `select id from todos where author = $1 and (views = 9 or ${test})`
      ])
        assert.isEmpty((yield* t.check(text, [1], flip(2), flip(1))).whole, text)
    }
  })

  test("narrows the table around it under an OR", function* () {
    const t = yield* open(schema, tables)
    const retitle = (id: number) => `update todos set title = title || '!' where id = ${id}`
    for (const test of [
      "exists (select from shares where todo = todos.id and who = $1)",
      "id in (select todo from shares where who = $1)",
      "id = any (array(select todo from shares where who = $1))"
    ]) {
      const text = `select id, title from todos where org = 9 or ${test}`
      assert.isEmpty((yield* t.check(text, [1], `${retitle(2)}; ${flip(2)}`, retitle(1))).whole, text)
      yield* t.check(text, [1], undefined, "update shares set who = 1 where todo = 2", { defers: true })
      yield* t.sql("update shares set who = 2 where todo = 2")
    }
  })

  test("depends on nulls where they change the answer of IN", function* () {
    const t = yield* open(`${schema} insert into todos values (5, 7, null)`, tables)
    for (const hasOutput of [true, false]) {
      const text = `select author, author in (select who ${ofOpen} and code like 'N%') from todos where org = $1`
      yield* t.check(text, [3], flip(2), "insert into shares values (9, null, 'N', 'open')", { hasOutput })
      yield* t.sql("delete from shares where todo = 9")
      // Null is in no empty list, and may be in any other.
      yield* t.check(text, [7], undefined, "insert into shares values (9, 9, 'N', 'open')", { hasOutput })
      yield* t.sql("delete from shares where todo = 9")
    }
  })

  test("is narrowed in a view and in a policy, where the plan prints its test", function* () {
    const t = yield* open(
      `${schema} create view flagged as select id, exists (select ${ofOpen} and todo = todos.id) from todos;
      alter table todos enable row level security; grant select on todos, shares to public;
      create policy shared on todos using (exists (select ${ofOpen} and todo = todos.id))`,
      tables
    )
    const other = t.version < 14 || t.version >= 17 ? flip(2) : undefined
    yield* t.check("select * from flagged where id = $1", [1], other, flip(1))
    const settings = [["role", yield* t.role("reader")]] as const
    yield* t.check("select title from todos where id = $1", [1], other, flip(1), { settings })
  })

  test("costs a second plan only where the first hides its test, and keeps the first if that fails", function* () {
    const t = yield* open(schema, tables)
    const plansOf = function* (text: string) {
      const before = t.calls.length
      yield* t.check(`select id, author, ${text} from todos where id = $1`, [1], undefined, flip(1), { defers: true })
      return t.calls.slice(before).filter(([, statement]) => statement !== "{}").length
    }
    assert.strictEqual(yield* plansOf(`(select count(*) ${ofOpen} and todo = todos.id)`), 1)
    const hides = t.version >= 14 && t.version < 17
    assert.strictEqual(yield* plansOf(`exists (select ${ofOpen} and todo = todos.id)`), hides ? 2 : 1)
    assert.strictEqual(yield* plansOf(`(id, author) in (select todo, who ${ofOpen})`), t.version < 17 ? 2 : 1)
  })

  test("costs no second plan for an IN beside a subquery that gives one value, where plans print tests", function* () {
    const t = yield* open(schema, tables)
    const mine = "select todo from shares where who = $1 union all select id from todos where org = $1"
    const text = `select title from todos where org in (3, 4) and id in (${mine})
      and (select name from users where id = author) <> 'Cy'`
    const retitle = (id: number) => `update todos set title = title || '!' where id = ${id}`
    const other = t.version >= 17 ? retitle(2) : undefined
    yield* t.check(text, [1], other, retitle(1))
    assert.lengthOf(
      t.calls.filter(([, statement]) => statement !== "{}"),
      t.version >= 17 ? 1 : 2
    )
  })

  test("makes no column count as read because another scan reads it, where plans print tests", function* () {
    const t = yield* open(schema, tables)
    for (const test of [
      `todo in (select id from todos where views = 0)`,
      `(todo, who) in (select id, author from todos where views = 0)`,
      `(todo, 0) = (select id, views from todos where id = todo)`,
      `state in ('a', 'b') or (select views from todos where id = todo) = 0`
    ]) {
      const text = `select todo from shares where who = $1 and (state = 'x' or ${test})`
      const other = t.version >= 17 ? "update shares set code = code || '!' where todo = 1" : undefined
      const named = `${text} and exists (select from shares s where s.code <> '' and s.todo = 2)`
      yield* t.check(named, [1], other, "update shares set todo = 100000 where todo = 1")
      yield* t.sql("update shares set todo = 1, code = 'Tea' where todo = 100000")
    }
  })

  test("makes no column count as read if it gates a whole scan", function* () {
    const t = yield* open(schema, tables)
    const text = "select title from todos where id = $1 and exists (select from users where name = 'Ann')"
    yield* t.check(text, [1], "update todos set views = 1 where id = 1", "update todos set title = 'Pie' where id = 1")
  })

  test("is not rewritten inside a string, a name or a comment, nor is a list or a union", function* () {
    const t = yield* open()
    const text = `select 'in (select' as "exists (" /* in (select */ from users where id in (1, 2) union all (select 'a')`
    assert.deepStrictEqual(Rewritten.withPrintedTests(text), { text, hasIn: false })
    assert.isUndefined((yield* t.read(`${text} order by 1 -- exists (`)).refusal)
  })
})
