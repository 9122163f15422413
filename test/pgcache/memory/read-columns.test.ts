/** An update ends only the entries that have read a column which it has changed. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { bare, isHit, withSql } from "../bare.ts"
import { isolated, run, serverLayer, start } from "../support.ts"

const schema = `create table people (id int primary key, name text, mail text, seen int default 0, secret bool default false,
    loud text generated always as (upper(name)) stored);
  create table posts (id int primary key, author int references people, title text, seen int default 0);
  create table events (id int, kind int, seen int default 0) partition by list (kind);
  create table events_1 partition of events for values in (1);
  create table events_2 partition of events for values in (2);
  insert into people values (1, 'Ann', 'a'), (2, 'Bob', 'b'), (3, 'Cy', 'c');
  insert into posts values (1, 1, 'Tea'), (2, 2, 'Jam');
  insert into events values (1, 1), (2, 2);
  create view public_people as select id, name from people where not secret;
  create function mail_of(int) returns text language plpgsql stable as 'begin return (select mail from people where id = $1); end';
  create function label(people) returns text language plpgsql stable as 'begin return to_jsonb($1) ->> ''mail''; end'`

const tables = ["people", "posts", "events"]

const rowsOf = (text: string) => withSql((sql) => sql.unsafe(text))
const set = (change: string) => `update people set ${change} where id = 1`
const touch = set("seen = seen + 1")

/** Each query, with the updates that it outlasts, and one that changes its result. */
const cases: ReadonlyArray<readonly [query: string, others: ReadonlyArray<string>, own: string]> = [
  [
    "select name from people where id = 1",
    [
      touch,
      set("name = name"),
      "update people set seen = seen + id",
      "insert into people (id, name) values (1, 'Ann') on conflict (id) do update set name = excluded.name, seen = 9"
    ],
    set("name = 'Amy'")
  ],
  ["select count(*) from people", [touch, set("name = 'Amy'")], "insert into people values (4)"],
  ["select id from people where mail = 'a'", [touch], set("mail = 'x'")],
  ["select id from people order by mail limit 1", [touch], set("mail = 'x'")],
  ["select id from people where mail = 'a'", [], "update people set mail = translate(mail, 'ab', 'ba')"],
  ["select loud from people where id = 1", [touch], set("name = 'Amy'")],
  ["select name from public_people where id = 1", [touch], set("secret = true")],
  [
    "select posts.*, name from posts join people on people.id = author where posts.id = 1",
    [touch],
    set("name = 'Amy'")
  ],
  [
    "select name, exists (select 1 from posts where author = people.id and title = 'Tea') from people where id = 1",
    [touch, "update posts set seen = 1"],
    "update posts set title = ''"
  ],
  [
    `select p.name, l.data from people p left join lateral (select json_agg(json_build_array(o.title)) as data
      from (select * from posts o where o.author = p.id order by o.id limit 5) o) l on true where p.id = 1`,
    [touch, "update posts set seen = 1"],
    "update posts set title = ''"
  ],
  [
    `select p.*, u.name, (select count(*) from events where id = p.id) from posts p join people u on u.id = author
      where p.id in (1, 2) order by p.id`,
    [touch],
    set("name = 'Amy'")
  ],
  [
    `select p.*, (select json_agg(o) from (select title, (select count(*) from people where id = author) from posts
      where author = p.id) o) from people p where id = 1 and seen >= 0`,
    ["update posts set seen = 1"],
    "update posts set title = ''"
  ],
  // Before PostgreSQL 17, a plan prints none of these tests.
  ...[
    "mail in (select 'a' from posts) or id = 0",
    "mail <> all (select 'x' from posts where author = people.id)",
    "row(mail) = (select 'a' from posts where author = people.id)",
    "(mail, 1) = (select 'a', id from posts where author = people.id)",
    "(mail, 1) = (select 'a', id from posts where author = people.id union all select title, 0 from posts where id = 0)",
    "exists (select from posts where left(title, 0) || 'a' = mail) or id = 0"
  ].map((test) => [`select id from people where ${test}`, [touch], set("mail = 'x'")] as const),
  // The alias of a join stands for the columns of its tables, and may rename them.
  [
    "select n from (people cross join (select) none) j (a, b, c), lateral (values (c), ('')) v (n) where a = 1",
    [],
    set("mail = 'x'")
  ],
  [
    "select n from ((people cross join (select) none)) as j, lateral (values (j::text), ('')) v (n) where id = 1",
    [],
    set("mail = 'x'")
  ],
  ["select id from events where kind = 1", ["update events set seen = 1"], "update events set kind = 3 - kind"],
  [
    "select id from people where id = 1 or id in (select author from (select author from posts where title = 'Jam') a)",
    [touch],
    "update posts set title = ''"
  ],
  ["select id from events_1", [], "update events set kind = 3 - kind"],
  ["select * from people where id = 1", [], touch],
  ["select to_jsonb(p) from people p where id = 1", [], touch],
  ["select xmin::text from people where id = 1", [], set("name = name")],
  ["select mail_of(author) from posts where id = 1", [], set("mail = 'x'")],
  ["select p.label from people p where id = 1", [], set("mail = 'x'")]
]

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("after an update", (it) => {
    const test = (title: string, body: () => Generator<Effect.Effect<unknown, unknown, unknown>>, options = {}) =>
      it.effect(title, () =>
        Effect.andThen(
          run(...schema.split(/;\n/), PgCache.migration(tables)),
          Effect.provide(Effect.gen(body) as Effect.Effect<void>, [PgCache.layer(tables, options), GhostDBTest])
        ).pipe(isolated)
      )
    /** A transaction of another test may end the first entries. */
    const warm = <A, E, R>(read: Effect.Effect<A, E, R>) =>
      Effect.repeat(isHit(read), { until: (hit) => hit, times: 5 })
    const nameOfAnn = "select name from people where id = 1"

    for (const [query, others, own] of cases)
      test(`${query} ends with ${own}`, function* () {
        const read = bare(() => rowsOf(query))()
        const before = yield* Effect.andThen(warm(read), read)
        for (const other of others) assert.isTrue(yield* Effect.andThen(run(other), isHit(read)), other)
        yield* run(own)
        assert.notDeepEqual(yield* read, before)
        assert.deepStrictEqual(yield* read, yield* rowsOf(query))
      })

    test("a query of all columns costs the others no hit, and one around two ends with the columns of both", function* () {
      const [name, mail, all] = ["name", "mail", "*"].map((list) =>
        bare(() => rowsOf(nameOfAnn.replace("name", list)))()
      )
      const both = bare(() => Effect.all([name!, mail!]))()
      const hits = Effect.forEach([all!, name!, both], isHit)
      yield* Effect.andThen(warm(both), warm(all!))
      assert.deepStrictEqual(yield* Effect.andThen(run(touch), hits), [false, true, true])
      yield* run(set("mail = 'x'"))
      assert.deepStrictEqual(yield* both, [[{ name: "Ann" }], [{ mail: "x" }]])
    })

    test("a load is stored although an unread column has changed meanwhile, and not if a read one has", function* () {
      const other = bare(() => rowsOf("select 1 from posts"))()
      yield* warm(other)
      for (const [write, isStored] of [
        [touch, true],
        [set("name = 'Amy'"), false]
      ] as const) {
        let [hasRead, isOpen] = [false, false]
        // A load may sleep, but not wait for a latch.
        const read = bare(() =>
          Effect.tap(
            rowsOf(nameOfAnn),
            Effect.gen(function* () {
              for (hasRead = true; !isOpen;) yield* Effect.sleep(1)
            })
          )
        )()
        const load = yield* Effect.forkChild(read)
        yield* Effect.all([until(() => hasRead), run(write), other, run(touch), other])
        isOpen = true
        yield* Fiber.join(load)
        assert.strictEqual(yield* isHit(read), isStored, write)
      }
    })

    test("another process takes a shared entry, unless a read column has changed", function* () {
      const shared = () => start(PgCache.layerShared(tables, { release: "1" }))
      const define = () =>
        inOwnProcess(() =>
          PgCache.query("name", (id: number) => rowsOf(nameOfAnn.replace("1", String(id))), {
            args: Schema.Number,
            schema: Schema.Array(Schema.Json) as Schema.Codec<ReadonlyArray<object>, unknown>
          })
        )
      const [one, two, ofOne, ofTwo] = [yield* shared(), yield* shared(), define(), define()]
      yield* Effect.all([two(warm(ofTwo(3))), one(warm(ofOne(1))), one(ofOne(2)), GhostDB.awaitIdle])
      yield* run(touch, "update people set name = 'Bo' where id = 2")
      assert.isTrue(yield* two(isHit(ofTwo(1))))
      assert.deepStrictEqual(yield* two(ofTwo(2)), [{ name: "Bo" }])
      assert.isTrue(yield* Effect.andThen(run(touch), two(isHit(ofTwo(1)))))
      assert.deepStrictEqual(yield* Effect.andThen(run(set("name = 'Amy'")), two(ofTwo(1))), [{ name: "Amy" }])
    })

    test(
      "an audit reports no result whose rows have only moved",
      function* () {
        const read = bare(() => rowsOf("select name from people"))()
        yield* Effect.all([read, run(touch)])
        assert.deepStrictEqual(yield* read, yield* rowsOf("select name from people"))
      },
      { audit: true }
    )
  })
})
