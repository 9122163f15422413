/** All equalities of a scan count together, and the most selective one leads. */

import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { tablesOf } from "../../../src/pgcache/Options.ts"
import * as Derive from "../../../src/tables/derive/Derive.ts"
import { bare } from "../../pgcache/log/world.ts"
import { open, processOn, suite } from "./support.ts"

const people = `create table people (id serial primary key, org int, login text, status text, note text default '', unique (org, login));
  create index on people (status);
  insert into people (org, login, status)
    select org, 'p' || n, case n when 9 then 'banned' else 'active' end from generate_series(1, 30) as org, generate_series(1, 40) as n order by 1, n;
  create table posts (id int primary key, org int, author int); create index on posts (org);
  insert into posts select n, 1 + (n - 1) / 40, n from generate_series(1, 1200) as n;`

const tables = ["people", "posts", "users"]

const change = (rows: string) => `update people set note = note || '!' where ${rows}`

suite("the equalities of a scan", (test) => {
  test("count together", function* () {
    const t = yield* open(`${people} analyze`, tables)
    const others = ["org = 1 and login = 'p3'", "org = 3 and login = 'p1'", "org = 1 and login = 'p9'"].map(change)
    for (const [where, ...values] of [
      ["org = $1 and login = $2", 1, "p1"],
      ["org in ($1, $2) and login = any ($3)", 1, 2, ["p1", "p2"]],
      ["org = $1 and login in ('p1', 'p9') and status = 'active'", 1],
      ["(org = $1 and login = $2) or (org = 3 and login = 'p3')", 1, "p1"],
      ["(org = $1 or org = 2) and (login = $2 or id = 2)", 1, "p1"]
    ] as const)
      yield* t.check(`select note from people where ${where}`, values, others.join(";"), change("id = 1"))
  })

  test("let a constant lead, and not a null, since the outbox goes by the first alone", function* () {
    const t = yield* open(people, tables)
    for (const where of ["org = 1 and status is null", "status is null and org = 1"]) {
      const { tags } = yield* t.read(`select note from people where ${where}`)
      assert.isNotEmpty(tags)
      assert.isEmpty(
        tags.filter((tag) => tag.endsWith("=\\N")),
        where
      )
    }
  })

  test("stand in for one whose value has an unusual spelling", function* () {
    const t = yield* open(people, tables)
    yield* t.check("select note from people where id = $1 and org = $2", ["01", 1], change("id = 41"), change("id = 1"))
  })

  for (const statistics of ["analyze", ""]) {
    test(`let the join lead, and not a status or the tenant${statistics && ", by the statistics"}`, function* () {
      const t = yield* open(people + statistics, tables)
      const joined = "select note from posts join people on people.id = author where posts.id = $1 and"
      for (const defers of [true, false]) {
        for (const [where, ...values] of [["status = 'active'"], ["status = $2", "active"], ["people.org = $2", 1]])
          yield* t.check(`${joined} ${where}`, [1, ...values], change("id = 2"), change("id = 1"), { defers })
      }
      const text = `${joined} status = 'active'`
      yield* t.check(text, [9], change("id = 2"), "update people set status = 'active' where id = 9", { defers: true })
    })
  }

  test("spare a key lookup while the other rows are quiet, and where they name a key", function* () {
    const t = yield* open(`${people} analyze`, tables)
    const lookups = () => t.calls.filter(([, statement]) => statement === "{}").length
    const text = "select note from posts join people on people.id = author where posts.id = $1 and people.org = $2"
    const read = yield* t.read(text, [1, 1], { defers: true })
    yield* t.sql(change("id = 41"))
    assert.isTrue(yield* read.isKept)
    yield* t.check(`${text} and login = $3`, [1, 1, "p1"], change("id = 2"), change("id = 1"))
    assert.strictEqual(lookups(), 0)
  })

  test("stand in for a join that has too many rows", function* () {
    const t = yield* open(`${people} update posts set org = 1`, tables)
    const text =
      "select max(note) from posts join people on people.id = author where posts.org = $1 and status = 'banned'"
    for (const defers of [true, false]) yield* t.check(text, [1], change("id = 1"), change("id = 9"), { defers })
  })

  test("cost no key lookup that something else can replace, if each load looks keys up", function* () {
    const t = yield* open(`${people} analyze`, tables)
    const make: typeof Derive.make = (options) => Derive.make({ ...options, looksUpEachLoad: true })
    const { calls, read } = yield* processOn(t, tablesOf(tables), t.app, { make })
    const texts = [
      "select note from posts join people on people.id = author where posts.id = $1 and status = 'active'",
      "select exists (select from users where id = author) from posts where org = $1",
      "select author in (select id from users) from posts where org = $1"
    ]
    const counts = yield* Effect.forEach(texts, (text) => {
      const before = calls.length
      return Effect.map(read(text, [1]), () => calls.length - before)
    })
    // Before version 14, a plan also has the `exists` without a hash, and only a key lookup narrows that.
    const version = yield* Effect.flatMap(bare, ({ sql }) => sql.value("current_setting('server_version_num')"))
    assert.deepStrictEqual(counts, [1, Number(version) < 140_000 ? 2 : 1, 1], "a plan for each")
  })
})
