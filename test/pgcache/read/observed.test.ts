/** A query without options is stored if its statements are all that it depends on, and otherwise neither stored nor shared. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Clock, DateTime, Effect, Fiber, Latch, Option, Random, Schema, Stream } from "effect"
import { SqlSchema, Statement } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { bare, inWorld, isHit, lastStats, rename, withSql } from "../bare.ts"
import { forkConfirmed } from "../queries.ts"
import { findName, run, serverLayer, users } from "../support.ts"

const ada = findName(1)
const ofBob = withSql((sql) => sql`select name from users where id = 2`)

/** The ways to read Ada's name that have hits. */
const stored = {
  "a statement": ada,
  "a transaction": withSql((sql) => sql.withTransaction(ada)),
  "a savepoint": withSql((sql) => sql.withTransaction(sql.withTransaction(ada))),
  "a transaction without tracing": withSql((sql) => sql.withTransaction(ada)),
  "a local setting and a timeout": withSql((sql) =>
    sql.withTransaction(
      Effect.all([sql`select set_config('app.user', ${"1"}, true)`, sql`set statement_timeout = 60000`, ada])
    )
  ).pipe(Effect.map((all) => all[2])),
  "logs, spans and a timeout": Effect.log("read").pipe(
    Effect.andThen(ada),
    Effect.withSpan("read"),
    Effect.timeout("1 hour")
  ),
  "spans of the log": ada.pipe(Effect.withLogSpan("inner"), Effect.withLogSpan("outer")),
  "concurrent statements and a sleep": Effect.map(
    Effect.all([ada, ada, Effect.sleep(1)], { concurrency: 3 }),
    ([name]) => name
  ),
  "a transformer of its own, which calls the one before it": Effect.withFiber((fiber) => {
    const before = fiber.getRef(Statement.CurrentTransformer)
    return Effect.provideService(
      ada,
      Statement.CurrentTransformer,
      (...all) => before?.(...all) ?? Effect.succeed(all[0])
    )
  }),
  "a batch": withSql((sql) =>
    Effect.map(sql.batch([sql`select name from users where id = ${1}`]), ([[row]]) => row.name)
  ),
  "each form of a statement": withSql((sql) => {
    const one = sql`select name from users where id = ${1}`
    return Effect.map(Effect.all([one.values, one.raw, one.unprepared, one.withoutTransform]), ([[[name]]]) => name)
  }),
  SqlSchema: withSql((sql) => {
    const execute = (id) => sql`select name from users where id = ${id}`
    const options = { Request: Schema.Number, Result: Schema.Struct({ name: Schema.String }), execute }
    const all = [SqlSchema.findOne, SqlSchema.findOneOption, SqlSchema.findAll].map((find) => find(options)(1))
    return Effect.map(Effect.all(all), ([{ name }]) => name)
  }),
  "another query": bare(findName)(1),
  "another query in its own transaction": withSql((sql) => sql.withTransaction(bare(findName)(1))),
  "another query that returns early": Effect.andThen(bare(() => Effect.succeed(1))(), ada),
  "another query that fails": Effect.flip(bare(() => Effect.flip(ada))())
}

/** What else a load may do, with the reason why it is then not stored. */
const refused = {
  "Effect's clock": [DateTime.now, "time"],
  "the clock before a span of the log": [Effect.andThen(DateTime.now, Effect.withLogSpan(ofBob, "span")), "time"],
  "the clock in a span of the log": [Effect.withLogSpan(DateTime.now, "span"), "time"],
  "now()": [withSql((sql) => sql`select now()::text from users where id = 1`), "time"],
  "the present as a parameter": [
    withSql((sql) => sql`select ${new Date()}::timestamptz from users where id = 1`),
    "time"
  ],
  "random numbers": [Random.next, "random"],
  "a promise": [Effect.promise(async () => 1), "unseen"],
  "a reserved connection": [
    withSql((sql) => Effect.scoped(Effect.flatMap(sql.reserve, (one) => one.executeValues("select 1", [])))),
    "unseen"
  ],
  queryTextValues: [withSql((sql) => sql.queryTextValues("select name from users")), "unseen"],
  "a stream": [withSql((sql) => Stream.runCollect(sql`select name from users`.stream)), "unseen"],
  "a stored text as a time": [withSql((sql) => sql`select team::date from users where id = 9`), "time"],
  "a failed statement": [Effect.ignore(withSql((sql) => sql`select 1 / 0`)), "failed_statement"],
  "a write": [withSql((sql) => sql`update users set team = team where id = 3`), "writes"],
  "a lock": [withSql((sql) => sql`select from users where id = 3 for update`), "locks"],
  "a setting after a savepoint": [
    withSql((sql) =>
      sql.withTransaction(Effect.andThen(sql.withTransaction(sql`set local search_path = public`), ofBob))
    ),
    "session"
  ]
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query without options", (it) => {
    const test = (title, body) => it.effect(title, inWorld(body))

    test("has hits until its own row changes", function* (logged) {
      for (const [way, body] of Object.entries(stored)) {
        yield* rename("Ada")
        const read = Effect.withTracerEnabled(bare(() => body)(), !way.includes("without tracing"))
        assert.strictEqual(yield* read, "Ada", way)
        const loads = Effect.map(PgCache.stats, ({ loads }) => loads)
        const before = yield* loads
        yield* Effect.andThen(rename(way.length, 3), read)
        assert.strictEqual(yield* loads, before, way)
        assert.strictEqual(yield* Effect.andThen(rename("Ann"), read), "Ann", way)
      }
      assert.isEmpty(logged("GhostDB"))
    })

    test("is not stored if in doubt, and says why once", function* (logged) {
      for (const [way, [body, reason]] of Object.entries(refused)) {
        const read = bare(() => Effect.andThen(body, ada))()
        assert.deepStrictEqual(yield* Effect.replicateEffect(read, 3), ["Ada", "Ada", "Ada"], way)
        const { hits, notStored, query } = yield* lastStats
        assert.deepStrictEqual([hits, notStored, logged(`${query}\\"`).length], [0, { [reason]: 3 }, 1], way)
      }
    })

    test("is not stored with random numbers, also with reads, or inside a query that has those", function* () {
      const options = { ttl: "1 hour", reads: () => [users.where({ id: 1 })] }
      const inner = PgCache.query("drawn", () => Effect.andThen(ada, Random.next), options)
      for (const query of [inner, PgCache.query("around", inner, options)])
        assert.notStrictEqual(yield* query(), yield* query())
    })

    test("is not stored without a statement, and does not warn of that", function* (logged) {
      yield* Effect.replicateEffect(bare(() => Effect.succeed(1))(), 3)
      assert.deepStrictEqual([(yield* lastStats).notStored, logged("GhostDB")], [{ no_statement: 3 }, []])
    })

    test("spoils a query around it, unless that has the option which it lacks", function* () {
      const [timed, writing] = [DateTime.now, refused["a write"][0]].map((body) =>
        bare(() => Effect.andThen(body, ada))
      )
      const hasHit = (inner, options) => {
        const read = PgCache.query(crypto.randomUUID(), inner, options)()
        return Effect.andThen(read, isHit(read))
      }
      const all = [
        hasHit(timed),
        hasHit(timed, { ttl: "1 hour" }),
        hasHit(writing, { ttl: "1 hour", reads: () => [users.all] })
      ]
      assert.deepStrictEqual(yield* Effect.all(all), [false, true, false])
    })

    test("ends after a minute, or with a query inside it that reads the clock", function* () {
      const clock = yield* Clock.Clock
      const at = (seconds, read) =>
        Effect.provideService(
          read,
          Clock.Clock,
          Object.assign(Object.create(clock), { currentTimeMillisUnsafe: () => seconds * 1000 })
        )
      const inner = PgCache.query("timed", () => Effect.andThen(Clock.currentTimeMillis, ada), { ttl: "10 seconds" })
      const [plain, outer] = [bare(findName)(1), PgCache.query("outer", inner, { ttl: "1 hour" })()]
      yield* Effect.all([at(0, plain), at(0, inner()), at(5, outer)])
      const all = [at(9, outer), at(10, outer), at(59, plain), at(60, plain)]
      assert.deepStrictEqual(yield* Effect.forEach(all, isHit), [true, false, true, false])
    })

    test("gives no waiting caller a result that is refused", function* () {
      const [gate, state] = [yield* Latch.make(), { loads: 0 }]
      const visit = Effect.andThen(
        run("insert into users (id) select max(id) + 1 from users where false having false"),
        () => {
          const own = ++state.loads
          return Effect.as(gate.await, own)
        }
      )
      const read = PgCache.query("visit", () => visit, { reads: () => [users.where({ id: 1 })] })()
      const first = yield* Effect.forkChild(read)
      yield* until(() => state.loads === 1)
      const others = [yield* forkConfirmed(read), yield* forkConfirmed(read)]
      yield* gate.open
      assert.sameMembers(yield* Effect.forEach([first, ...others], Fiber.join), [1, 2, 3])
    })

    test("does not store the fallback of a timeout", function* () {
      const slow = withSql((sql) => sql`select count(*) from users, generate_series(1, 1000000000)`)
      yield* bare(() => Effect.andThen(ada, Effect.timeoutOption(slow, 20)))()
      assert.deepStrictEqual((yield* lastStats).notStored, { failed_statement: 1 })
    })

    test("gives each caller a copy, and stores no instance that it cannot copy", function* () {
      class User extends Schema.Class("User")({ name: Schema.String }) {}
      const make = () => ({
        at: new Date(0),
        list: [1n],
        map: new Map([[1, Option.some({})]]),
        user: new User({ name: "A" })
      })
      const read = bare(() => Effect.map(ada, make))()
      for (let round = 0; round < 3; round++) {
        const got = yield* read
        assert.deepStrictEqual([got, got.user instanceof User], [make(), true])
        got.at.setTime(1)
        got.list.pop()
        got.map.get(1).value.changed = true
      }
      assert.strictEqual((yield* lastStats).hits, 2)
      yield* bare(() => Effect.as(ada, [new AbortController()]))()
      assert.deepStrictEqual((yield* lastStats).notStored, { uncopied: 1 })
    })

    test("tells apart all arguments that its function can", function* () {
      class Box {
        id = 1
      }
      const [box, one] = [
        new Box(),
        () => [1, "1", 1n, -0, 0, null, undefined, [1], { a: 1, b: 2 }, { b: 2, a: 1 }, new Date(1), new Set([1])]
      ]
      const query = bare((...args) => Effect.as(ada, args.length))
      for (const isKnown of [false, true]) {
        for (const arg of [...one(), box]) assert.strictEqual(yield* isHit(query(arg)), isKnown)
      }
      box.id = 2
      assert.deepStrictEqual(yield* Effect.forEach([query(box), query(1, 1), query()], isHit), [false, false, false])
    })

    test("gives a changed argument no earlier result, and says so if it cannot see the change", function* (logged) {
      class Private {
        #id = 1
        get = () => this.#id
        set = (id) => (this.#id = id)
      }
      class Box {
        constructor(_id) {
          this._id = _id
        }
      }
      const ofPrivate = [(arg) => arg.get(), (arg) => arg.set(2)]
      const kinds = {
        headers: [true, new Headers({ id: "1" }), (arg) => Number(arg.get("id")), (arg) => arg.set("id", "2")],
        nested: [true, new Box(new Box(1)), (arg) => arg._id._id, (arg) => (arg._id._id = 2)],
        private: [false, new Private(), ...ofPrivate],
        inherited: [false, new (class extends Private {})(), ...ofPrivate],
        inside: [false, { box: new Box(new Private()) }, ...ofPrivate.map((f) => (arg) => f(arg.box._id))],
        builtIn: [false, new Int32Array([1]), (arg) => arg[0], (arg) => (arg[0] = 2)],
        proxy: [false, new Proxy({ id: 1 }, {}), (arg) => arg.id, (arg) => (arg.id = 2)]
      }
      for (const [kind, [hasHits, arg, idOf, change]] of Object.entries(kinds)) {
        const query = bare((given) => findName(idOf(given)))
        assert.deepStrictEqual([yield* query(arg), yield* isHit(query(arg))], ["Ada", hasHits], kind)
        change(arg)
        assert.strictEqual(yield* query(arg), "Bob", kind)
      }
      assert.lengthOf(logged("because of its key"), 5)
      const inner = bare((given) => findName(given.get()))
      const outer = bare(() => inner(new Private()))()
      assert.deepStrictEqual(
        [yield* outer, yield* isHit(outer), yield* Effect.andThen(rename("Ann"), outer)],
        ["Ada", true, "Ann"]
      )
    })

    test("lets a schema project its result, and joins a wrong reads with what it has read", function* () {
      const find = (id) => withSql((sql) => sql`select id, name from users where id = ${id}`)
      const schema = Schema.Array(Schema.Struct({ name: Schema.String }))
      const read = PgCache.query("row", find, { schema, reads: () => [users.where({ id: 2 })] })(1)
      assert.deepStrictEqual(
        yield* Effect.all([read, isHit(read), rename("Ann"), read]).pipe(Effect.map((all) => [all[1], all[3]])),
        [true, [{ name: "Ann" }]]
      )
    })

    test("has numbers that name its whole tables, and the table that ends it", function* () {
      const read = bare(() => withSql((sql) => sql`select count(*)::int from users`))()
      yield* Effect.all([read, read, rename("Ann"), read])
      assert.deepInclude(yield* lastStats, {
        hits: 1,
        loads: 2,
        notStored: {},
        wholeTables: ["users"],
        endedBy: "users"
      })
    })

    test("has no hits once a reserved connection goes back to its pool with a setting", function* (logged) {
      const read = bare(findName)(1)
      const after = (...texts) =>
        withSql((sql) =>
          Effect.flatMap(sql.reserve, (one) => Effect.forEach(texts, (text) => one.executeUnprepared(text, [])))
        ).pipe(Effect.scoped, Effect.andThen(read), Effect.andThen(isHit(read)))
      yield* read
      assert.isTrue(yield* after("set lock_timeout = 1000", "begin", "set local search_path = public", "commit"))
      assert.isTrue(yield* after("set datestyle = german", "reset datestyle"))
      assert.isTrue(yield* after("select set_config('DateStyle', 'ISO', false)", "set datestyle = iso"))
      assert.isFalse(yield* after("set datestyle = german"))
      assert.lengthOf(logged("changed its state (datestyle)"), 1)
    })

    test("has no hits if the layer's client has changed a setting before the first load", function* () {
      const read = bare(findName)(1)
      yield* withSql((sql) => sql`set time zone 'Asia/Tokyo'`)
      assert.isFalse(yield* Effect.andThen(read, isHit(read)))
    })

    test("has no hits once its client has changed a setting that matters, even outside loads", function* (logged) {
      const read = bare(findName)(1)
      const after = (text) => Effect.andThen(run(text), isHit(read))
      yield* read
      const harmless = ["set lock_timeout = 1000", "select set_config('app.user', '1', false)"]
      assert.deepStrictEqual(yield* Effect.forEach(harmless, after), [true, true])
      assert.deepStrictEqual([yield* after("set time zone 'Asia/Tokyo'"), yield* isHit(read)], [false, false])
      assert.lengthOf(logged("changed its state (timezone)"), 1)
    })
  })
})
