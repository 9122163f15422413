/** Declared tables: which writes invalidate which readers, and that each doubt ends in a miss. */

import { assert, describe, it, layer } from "@effect/vitest"
import { Cause, Effect, Exit, Fiber, Latch, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Postgres from "../support/postgres.ts"
import { expectMisses, load, logOf, missedAfter, nextLoad, type Read, readersOf, store } from "./readers.ts"
import {
  count,
  drained,
  inTransaction,
  isolated,
  noPolls,
  run,
  serverLayer,
  session,
  startIdle,
  value,
  withSingleWrites
} from "./support.ts"
import { withLimits } from "./timeLimits.ts"

const uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"

const todos = Outbox.table("todos", { id: "integer", org: "integer", label: "text", owner: "uuid" })
const orgs = Outbox.table("orgs")

const schema = run(
  "create table orgs (id int primary key)",
  "create table todos (id bigint primary key, org int references orgs on delete cascade, label text, owner uuid, done bool)",
  "insert into orgs values (1), (2), (3), (7)",
  "insert into todos values (1, 1), (2, 2), (3, null)"
)

const prepared = Effect.andThen(schema, startIdle([todos, orgs]))

/** A statement that makes a function has the layer check its triggers, which it otherwise does every five seconds. */
const check = run("create or replace function nothing() returns int language sql as 'select 1'")

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a declared table", (it) => {
    const usual = readersOf({
      one: todos.where({ org: 1 }),
      two: todos.where({ org: 2n }),
      list: todos.where({ org: new Set(["2", 3]) }),
      none: todos.where({ org: null }),
      empty: todos.where({ org: [] }),
      first: todos.where({ id: 1 }),
      all: todos.all,
      orgs: orgs.all
    })

    it.effect("invalidates the readers of the old and the new row, and no others", () =>
      Effect.andThen(
        prepared,
        expectMisses(usual, {
          "update todos set done = true where false": "",
          "update todos set done = true where id = 1": "one first all",
          "insert into todos values (4, 3)": "list all",
          "update todos set org = 1 where id = 2": "one two list all",
          "update todos set org = 3 where id = 3": "list none all",
          "delete from orgs where id = 1": "one first all orgs",
          "truncate orgs cascade": "one two list none empty first all orgs"
        })
      ).pipe(withSingleWrites, isolated())
    )

    it.effect("does that in transactions, for other programs, and in partitions", () =>
      Effect.gen(function* () {
        yield* run(
          "create table orgs (id int)",
          "create table todos (id int, org int, label text, owner uuid) partition by list (org)",
          "create table first partition of todos for values in (1)",
          "create table rest partition of todos default"
        )
        yield* startIdle([todos, orgs, todos])
        assert.strictEqual(yield* missedAfter(usual, inTransaction(run("insert into first values (5, 1)"))), "one all")
        const moved = Effect.andThen((yield* session())(run("update todos set org = 3")), Outbox.awaitApplied)
        assert.strictEqual(yield* missedAfter(usual, moved), "one list all")
        assert.strictEqual(
          yield* missedAfter(usual, inTransaction(run("truncate rest"))),
          "one two list none empty first all"
        )
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("reaches each tenant, and values that are made of values", () =>
      Effect.gen(function* () {
        yield* prepared
        const pages = GhostDB.store("page", Schema.Number, { ttl: "1 hour" })
        const common = GhostDB.store("common", Schema.Number, { ttl: "1 hour", namespace: "common" })
        const page = (inner: Read) => pages.getOrElse("page", Effect.map(inner, nextLoad))
        const readers = {
          a: GhostDB.withNamespace(usual.one!, "a"),
          b: GhostDB.withNamespace(usual.two!, "b"),
          pageOfA: GhostDB.withNamespace(page(usual.one!), "a"),
          page: GhostDB.withoutNamespace(page(usual.two!)),
          common: GhostDB.withNamespace(common.getOrElse("one", load(todos.where({ org: 1 }))), "a")
        }
        assert.strictEqual(
          yield* missedAfter(readers, GhostDB.withNamespace(run("delete from todos where org = 1"), "b")),
          "a pageOfA common"
        )
        assert.strictEqual(yield* missedAfter(readers, run("delete from todos where org = 2")), "b page")
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("makes a reader depend on all rows if its value may be spelled otherwise", () =>
      Effect.gen(function* () {
        yield* prepared
        const long = "é😀/=".repeat(99)
        const exact = {
          upper: todos.where({ owner: uuid.toUpperCase() }),
          long: todos.where({ label: long }),
          empty: todos.where({ label: "" }),
          huge: todos.where({ id: "9007199254740993" })
        }
        const doubtful = {
          zeros: todos.where({ org: "007" }),
          spaced: todos.where({ org: [1, " 7"] }),
          rounded: todos.where({ id: 2 ** 53 }),
          dashless: todos.where({ owner: uuid.replaceAll("-", "") }),
          missing: todos.where({ org: undefined }),
          nothing: todos.where({}),
          unknown: todos.where({ done: true } as never),
          ofOtherKind: Outbox.table("todos", { owner: "text" }).where({ owner: uuid.toUpperCase() }),
          notInLayer: Outbox.table("todos", { done: "text" }).where({ done: "true" }),
          partly: Outbox.table("todos", { org: "integer", done: "text" }).where({ org: 1, done: "true" }),
          many: todos.where({ id: Array.from({ length: 1001 }, (_, at) => -at) })
        }
        const always = Object.keys(doubtful).join(" ")
        yield* expectMisses(readersOf({ ...exact, ...doubtful }), {
          "insert into todos values (9, 3)": always,
          [`insert into todos values (9007199254740993, 3, '${long}', '${uuid}')`]: `upper long huge ${always}`
        })
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("narrows by no column whose type has several texts for a value, and says so", () =>
      Effect.gen(function* () {
        yield* run(
          "create domain small as int",
          "create type mood as enum ('good', 'bad')",
          "create table odd (price numeric, code char(3), id uuid, size small, mood mood, name varchar(9))"
        )
        const odd = Outbox.table("odd", {
          price: "integer",
          code: "text",
          id: "text",
          size: "integer",
          mood: "text",
          name: "text"
        })
        const log = yield* logOf(startIdle([odd]))
        assert.sameMembers(log.match(/(?<=the column ")\w+/g) ?? [], ["price", "code", "id"])
        const readers = readersOf({
          price: odd.where({ price: 1 }),
          code: odd.where({ code: "a" }),
          size: odd.where({ size: 1 }),
          mood: odd.where({ mood: "good" }),
          name: odd.where({ name: "a" })
        })
        yield* expectMisses(readers, {
          "insert into odd values (1.0, 'a', null, 2, 'bad', 'b')": "price code",
          "update odd set size = 1, mood = 'good', name = 'a'": "price code size mood name"
        })
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("stores nothing that no layer would invalidate, and says so", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(schema, startIdle([orgs]))
        const plain = GhostDB.forSchema(Schema.Number, { prefix: "plain:" })
        const otherCache = yield* Layer.build(Layer.fresh(TestCluster.layer()))
        const unwatched = store.getOrElse("unwatched", load(orgs.all, todos.all))
        const readers = {
          unwatched,
          first: store.getOrElse("first", load(todos.all, orgs.all)),
          apart: store.getOrElse("apart", Effect.andThen(load(todos.all), load(orgs.all))),
          outer: store.getOrElse("outer", unwatched),
          plain: Effect.orDie(plain.getOrElse("a", load(orgs.all))),
          elsewhere: Effect.provide(usual.orgs!, otherCache),
          orgs: usual.orgs!
        }
        const log = yield* logOf(expectMisses(readers, { "select 1": "unwatched first apart outer plain elsewhere" }))
        assert.match(log, /the table "todos" are not cached.*cannot hold tags/s)
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("warns of a store that cannot hold the tables of its inner values, unless that was chosen", () =>
      Effect.gen(function* () {
        yield* prepared
        const exact = (inheritTags?: boolean) =>
          GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60, expiry: "exact", inheritTags })
        const silent = Effect.all([
          exact(false).getOrElse("chosen", usual.one!),
          exact(true).getOrElse("inheriting", usual.one!),
          exact().getOrElse("other", store.getOrElse("no table", Effect.succeed(1))),
          exact().getOrElse("by hand", store.getOrElse("own tag", Effect.succeed(1), { tags: ["table:todos"] }))
        ])
        assert.notInclude(yield* logOf(silent), "cannot hold tags")
        for (const [name, inner] of Object.entries({ hit: usual.one!, miss: usual.two! })) {
          const outer = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60, name }).getOrElse(name, inner)
          assert.include(yield* logOf(outer), `the store "${name}" cannot hold tags`)
        }
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("has applied the changes from before its layer's start when that is built", () =>
      Effect.gen(function* () {
        yield* schema
        const before = yield* Effect.scoped(Effect.andThen(startIdle([todos]), usual.one!))
        yield* run("update todos set done = true")
        yield* Layer.build(Outbox.layer([todos], noPolls))
        assert.notStrictEqual(yield* usual.one!, before)
      }).pipe(isolated())
    )

    it.effect("invalidates the entries of an earlier database, when a new one gets its triggers", () =>
      Effect.gen(function* () {
        const before = yield* Effect.scoped(Effect.andThen(prepared, usual.one!))
        yield* Effect.andThen(run("drop schema ghostdb cascade", "drop table todos, orgs"), prepared)
        assert.notStrictEqual(yield* usual.one!, before)
      }).pipe(isolated())
    )

    it.effect("lets its layer start while the cache hangs", () =>
      Effect.gen(function* () {
        yield* Effect.all([schema, Effect.scoped(startIdle([todos])), run("update todos set done = true")])
        const cluster = yield* TestCluster
        for (const node of cluster.nodes) yield* cluster.inject(node, "hang")
        yield* withLimits({ startup: 50 }, Layer.build(Outbox.layer([todos], noPolls)))
        assert.strictEqual(yield* count(), 1)
        yield* cluster.heal()
        yield* drained
      }).pipe(isolated())
    )

    it.effect("has invalidated its readers when a statement has taken a partition or a column away", () =>
      Effect.gen(function* () {
        yield* run(
          "create table todos (id int, org int, label text, owner uuid) partition by list (org)",
          "create table first partition of todos for values in (1)",
          "create table rest partition of todos default"
        )
        yield* startIdle([todos])
        yield* expectMisses(
          { one: usual.one! },
          {
            "alter table todos add note text": "",
            "alter table todos detach partition first": "one",
            "DROP TABLE rest": "one",
            "alter table todos rename label to title": "one"
          }
        )
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("shares no load that nothing would invalidate with a later caller", () =>
      Effect.gen(function* () {
        const [began, end] = [yield* Latch.make(), yield* Latch.make()]
        const slow = Effect.tap(load(todos.all), () => Effect.andThen(began.open, end.await))
        const first = yield* Effect.forkChild(store.getOrElse("a", slow))
        yield* began.await
        const second = yield* Effect.forkChild(store.getOrElse("a", slow))
        yield* Effect.all([store.get("b"), store.get("b"), end.open])
        assert.notStrictEqual(yield* Fiber.join(second), yield* Fiber.join(first))
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("invalidates its readers when changes may have left no record", () =>
      Effect.gen(function* () {
        yield* prepared
        const readers = { one: usual.one!, all: usual.all!, orgs: usual.orgs! }
        const after = (...statements: ReadonlyArray<string>) =>
          missedAfter(readers, Effect.andThen(run(...statements), check))
        const [disable, enable] = ["alter table todos disable trigger all", "alter table todos enable trigger all"]
        assert.strictEqual(yield* after(), "")
        assert.strictEqual(yield* after(disable, enable), "one all")
        assert.strictEqual(yield* after(disable), "one all")
        assert.strictEqual(yield* missedAfter(readers, Effect.void), "one all")
        yield* run(Outbox.migration([todos, orgs]))
        assert.strictEqual(yield* after(Outbox.migration([todos, orgs])), "")
        assert.strictEqual(yield* after("select setval('ghostdb.ghostdb_outbox_last_loss', 1)"), "one all orgs")
        const replaced = (yield* session())(
          run(
            "drop table todos",
            "create table todos (id int, org int, label text, owner uuid)",
            Outbox.migration([todos])
          )
        )
        assert.strictEqual(yield* missedAfter(readers, Effect.andThen(replaced, Outbox.awaitApplied)), "one all")
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("stays right through a deploy that changes its columns, whichever process applies a record", () =>
      Effect.gen(function* () {
        const [old, next] = [
          Outbox.table("todos", { org: "integer" }),
          Outbox.table("todos", { id: "integer" }, { schema: "public" })
        ]
        const readers = readersOf({
          byOrg: old.where({ org: 1 }),
          byId: next.where({ id: 1 }),
          other: old.where({ org: 2 })
        })
        const write = run("update todos set done = true where id = 1")
        yield* schema
        /** Both processes store their entries, and only one is left when the write comes. */
        const missedWith = (staying: Outbox.Rule, leaving: Outbox.Rule) =>
          Effect.gen(function* () {
            yield* startIdle([staying])
            const before = yield* Effect.scoped(Effect.andThen(startIdle([leaving]), Effect.all(readers)))
            yield* write
            const after = yield* Effect.all(readers)
            yield* drained
            return Object.keys(readers).filter((name) => after[name] !== before[name])
          }).pipe(Effect.scoped)
        assert.deepStrictEqual(yield* missedWith(old, next), ["byOrg", "byId"])
        assert.deepStrictEqual(yield* missedWith(next, old), ["byOrg", "byId"])

        assert.include(yield* logOf(startIdle([next])), `Outbox.removal("${old.name}")`)
        const left = { other: readers.other! }
        assert.strictEqual(yield* missedAfter(left, run(Outbox.removal(old.name))), "other")
        assert.strictEqual(yield* value("select count(*) from pg_trigger where tgname like 'ghostdb%'"), "5")
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("has records of its own for each cache", () =>
      Effect.gen(function* () {
        yield* Effect.all([
          schema,
          run(Outbox.migration([Outbox.table("orgs", {}, { cache: "europe" })])),
          startIdle([orgs])
        ])
        const before = yield* count()
        yield* Effect.andThen(run("insert into orgs values (9)"), Outbox.awaitApplied)
        assert.strictEqual(yield* count(), before + 1)
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("expires few tags for a bulk write, and spares the readers of other values", () =>
      Effect.gen(function* () {
        yield* prepared
        const client = yield* GhostDB
        const bulk = (from: number, to: number) =>
          `insert into todos select id, 3 from generate_series(${from}, ${to}) as id`
        const sql = yield* SqlClient.SqlClient
        const writes = [
          run(bulk(1000, 20_000)),
          run(bulk(100, 500)),
          run("update todos set done = true where org = 3"),
          sql.withTransaction(
            run(...Array.from({ length: 10 }, (_, at) => bulk(30_000 + at * 100, 30_099 + at * 100)))
          ),
          run("delete from todos where org = 3")
        ]
        for (const write of writes) assert.strictEqual(yield* missedAfter(usual, write), "list first all")
        const keys = [100, 1000, 20_000, 30_000].map((id) => ReservedKeys.tag(`outbox-table:todos/id=${id}`))
        const found = yield* Effect.forEach([ReservedKeys.tag("outbox-table:todos/org=3"), ...keys], (key) =>
          client.get(key)
        )
        assert.deepStrictEqual(
          found.map(({ _tag }) => _tag),
          ["Some", "None", "None", "None", "None"]
        )
      }).pipe(withSingleWrites, isolated())
    )
  })
)

it("Outbox.table refuses what it cannot declare, and its types follow its columns", () => {
  assert.throws(
    // @ts-expect-error
    () => Outbox.table("todos", { price: "numeric" }),
    /Outbox.table of "todos".*"integer", "uuid", "text" or "secret"/
  )
  assert.throws(() => Outbox.table("todos", ["id"] as never), /columns are an object/)
  assert.throws(() => Outbox.table(""), /table is a name/)
  assert.throws(() => Outbox.table("todos", { "": "text" }), /a column is a name/)
  for (const option of ["schema", "cache"]) {
    assert.throws(() => Outbox.table("todos", {}, { [option]: "" }), `${option} is a name`)
    assert.isEmpty(Outbox.table("todos", {}, { [option]: "shop" }).warnings)
    assert.include(Outbox.table("todos", {}, { [`${option}s`]: "shop" }).warnings?.join(), `${option}s`)
  }
  // @ts-expect-error
  todos.where({ other: 1 })
  // @ts-expect-error
  todos.where({ owner: 1 })
  // @ts-expect-error
  orgs.where({ id: 1 })
  // The name is a stored format.
  assert.strictEqual(todos.name, "todos@16fcc8c9.62284a6f")
})

it.effect("Outbox.reads does nothing outside a load, and refuses a bare table", () =>
  Effect.gen(function* () {
    yield* Outbox.reads(todos.all)
    const exit = yield* Effect.exit(Outbox.reads(orgs.all, todos as never))
    assert.match(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "", /Outbox.reads.*table.all/)
  })
)
