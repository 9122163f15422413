/** What the callers of a query get, and under which keys. */

import { isDeepStrictEqual } from "node:util"
import { assert, describe, layer } from "@effect/vitest"
import { Clock, Context, Effect, Exit, Schema, SchemaGetter, Tracer } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, Transactions } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Clocks from "../../support/Clocks.ts"
import { isInstalled } from "../../support/postgres.ts"
import { recording } from "../../support/recordedSpans.ts"
import * as Series from "../../support/Series.ts"
import { inTwoOrders, samples, spelled, spoil } from "../../support/values.ts"
import { inLayer, ofUser } from "../queries.ts"
import { findName, isolated, names, run, serverLayer, users } from "../support.ts"

const missReasons = Effect.map(PgCache.stats, ({ missReasons }) => missReasons)

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query of PgCache", (it) => {
    const test = <E>(
      title: string,
      body: Parameters<typeof inLayer<void, E, PgCache.PgCache | SqlClient.SqlClient>>[0]
    ) => it.effect(title, () => isolated(inLayer(body)))

    test("gives all callers one frozen value, without what the schema lacks, also on a miss", () =>
      Effect.gen(function* () {
        const row = { tags: ["a"], password: "secret" }
        const schema = Schema.Struct({ tags: Schema.Array(Schema.String) })
        const query = PgCache.query("q", () => Effect.succeed(row), { ...ofUser, schema })
        const [miss, hit] = [yield* query(1), yield* query(1)]
        assert.deepStrictEqual(miss, { tags: ["a"] })
        assert.strictEqual(hit, miss)
        assert.isFrozen(miss.tags)
        assert.isNotFrozen(row.tags)
      }))

    test("decodes for each caller if its schema runs effects", () =>
      Effect.gen(function* () {
        class Reader extends Context.Service<Reader, string>()("test/Reader") {}
        const schema = Schema.String.pipe(
          Schema.decodeTo(Schema.String, {
            decode: SchemaGetter.transformEffect((text) => Effect.map(Reader, (reader) => `${text} for ${reader}`)),
            encode: SchemaGetter.transformEffect(Effect.succeed)
          })
        )
        const query = PgCache.query("q", () => Effect.succeed("text"), { ...ofUser, schema })
        assert.strictEqual(yield* Effect.provideService(query(1), Reader, "Ada"), "text for Ada")
        assert.strictEqual(yield* Effect.provideService(query(1), Reader, "Bob"), "text for Bob")
        assert.include(yield* PgCache.stats, { hits: 1, loads: 1 })
      }))

    test("returns a value that its schema refuses, stores none, and says so", (logged) =>
      Effect.gen(function* () {
        const query = PgCache.query("q", () => Effect.succeed(1.5), { ...ofUser, schema: Schema.Int })
        assert.deepStrictEqual([yield* query(1), yield* query(1)], [1.5, 1.5])
        assert.include(yield* PgCache.stats, { hits: 0, loads: 2 })
        assert.lengthOf(logged("not stored"), 1)
      }))

    test("caches no failure", () =>
      Effect.gen(function* () {
        const results = [Effect.fail("refused"), Effect.succeed("Ada")]
        const query = PgCache.query("q", () => results.shift() ?? Effect.die("a third load"), ofUser)
        assert.deepStrictEqual(yield* Effect.exit(query(1)), Exit.fail("refused"))
        assert.deepStrictEqual([yield* query(1), yield* query(1)], ["Ada", "Ada"])
      }))

    test("keeps a value for as long as its ttl says, which may be a function", () =>
      Effect.gen(function* () {
        let now = 1_000_000
        const clock = Clocks.make({ wall: () => now, monotonic: () => 0n, sleep: () => Effect.never })
        const query = PgCache.query("q", findName, { ...ofUser, ttl: (name, id) => (name === "Ada" ? 10 * id : 0) })
        const loadsAfter = (id: number) =>
          Effect.map(
            Effect.andThen(Effect.provideService(query(id), Clock.Clock, clock), PgCache.stats),
            ({ loads }) => loads
          )
        assert.strictEqual(yield* loadsAfter(1), 1)
        now += 9999
        assert.strictEqual(yield* loadsAfter(1), 1)
        now += 1
        assert.strictEqual(yield* loadsAfter(1), 2)
        assert.deepStrictEqual([yield* loadsAfter(2), yield* loadsAfter(2)], [3, 4])
        assert.deepStrictEqual(yield* missReasons, { absent: 3, expired: 1 })
      }))

    test("has an entry for each namespace, and a write invalidates them all", () =>
      Effect.gen(function* () {
        const { loads, nameOf } = names()
        const readAll = Effect.all([
          GhostDB.withoutNamespace(nameOf(1)),
          GhostDB.withNamespace(nameOf(1), "a"),
          GhostDB.withNamespace(nameOf(1), "b")
        ])
        yield* Effect.andThen(readAll, readAll)
        assert.lengthOf(loads, 3)
        yield* run("update users set name = 'Ann' where id = 1")
        assert.deepStrictEqual(yield* readAll, ["Ann", "Ann", "Ann"])
      }))

    test("is not cached for a caller who may have lost its namespace", (logged) =>
      Effect.gen(function* () {
        const { loads, nameOf } = names()
        yield* Effect.all([nameOf(1), GhostDB.withNamespace(Effect.void, "a")])
        yield* Effect.all([nameOf(1), nameOf(2), nameOf(2)], { concurrency: "unbounded" })
        yield* GhostDB.withoutNamespace(nameOf(2))
        assert.deepStrictEqual(loads.toSorted(), [1, 1, 2, 2, 2])
        assert.lengthOf(logged("its hits back by GhostDB.withoutNamespace"), 1)
      }))

    test("runs its load for arguments that do not fit args", (logged) =>
      Effect.gen(function* () {
        const args = Schema.Struct({ id: Schema.Number })
        const query = PgCache.query("q", ({ id }) => findName(id), { ...ofUser, args, reads: () => [users.all] })
        const unfit = { id: 1, extra: true }
        assert.deepStrictEqual([yield* query(unfit), yield* query(unfit)], ["Ada", "Ada"])
        assert.deepStrictEqual(yield* missReasons, { key: 2 })
        assert.lengthOf(logged("because of its key"), 1)
      }))

    test("lets the queries inside it use the cache although its own arguments do not fit args", () =>
      Effect.gen(function* () {
        const [{ loads, nameOf }, args] = [names(), Schema.Struct({ id: Schema.Number })]
        const query = PgCache.query("q", ({ id }) => nameOf(id), { ...ofUser, args, reads: () => [users.all] })
        const unfit = { id: 1, extra: true }
        assert.deepStrictEqual([yield* query(unfit), yield* query(unfit), loads.length], ["Ada", "Ada", 1])
        assert.deepStrictEqual(yield* missReasons, { absent: 1, key: 2 })
        yield* run("update users set name = 'Ann' where id = 1")
        assert.strictEqual(yield* query(unfit), "Ann")
      }))

    test("goes without the cache for an argument that args lacks, also when it is bound", (logged) =>
      Effect.gen(function* () {
        const query = PgCache.query("q", (id: number, page = 1) => Effect.succeed(`${id} ${page}`), ofUser)
        const bound: (...args: Array<number>) => Effect.Effect<unknown> = Object(yield* query.bound)
        assert.deepStrictEqual(yield* Effect.all([bound(1), bound(1, 2), bound(1, 3), bound(1)]), [
          "1 1",
          "1 2",
          "1 3",
          "1 1"
        ])
        assert.deepStrictEqual(yield* missReasons, { absent: 1, key: 2 })
        assert.lengthOf(logged("because of its key"), 1)
      }))

    test("has a result for each order within its arguments", () =>
      Effect.gen(function* () {
        for (const [name, [arg, orders]] of Object.entries(inTwoOrders)) {
          const options = { ...ofUser, args: Schema.Tuple([arg]), reads: () => [users.all] as const }
          const query = PgCache.query(name, (order) => Effect.succeed(spelled(order)), options)
          const twice = [...orders, ...orders]
          assert.deepStrictEqual(yield* Effect.forEach(twice, (order) => query(order)), twice.map(spelled))
        }
        assert.include(yield* PgCache.stats, { hits: 2 * Object.keys(inTwoOrders).length })
      }))

    test("gives each caller what its function gave, for any schema and whatever the others do to theirs", () =>
      Effect.gen(function* () {
        for (const [at, { next, schema }] of (yield* samples(150)).entries()) {
          const [expected, load] = [next(), () => Effect.map(Effect.yieldNow, next)]
          const read = Effect.map(PgCache.query(`q${at}`, load, { ...ofUser, schema })(1), (value) => {
            assert(isDeepStrictEqual(value, expected), `sample ${at}`)
            spoil(value)
          })
          yield* Effect.all([Effect.all([read, read, read], { concurrency: 3 }), read, read])
        }
        assert.isAbove((yield* PgCache.stats).hits, 150)
      }))

    test("hits for undefined beside null, and shares the plain data beside a date", () =>
      Effect.gen(function* () {
        const row = { role: undefined, tags: ["a"], at: new Date(0) }
        const schema = Schema.Struct({
          role: Schema.NullishOr(Schema.String),
          tags: Schema.Array(Schema.String),
          at: Schema.Date
        })
        const query = PgCache.query("q", () => Effect.succeed(row), { ...ofUser, schema })
        const [miss, hit] = [yield* query(1), yield* query(1)]
        assert.deepStrictEqual([miss, hit], [row, row])
        assert.deepStrictEqual([hit.tags === miss.tags, hit.at === miss.at], [true, false])
      }))

    test("keeps nothing if its ttl function gives -1", (logged) =>
      Effect.gen(function* () {
        const query = PgCache.query("q", findName, { ...ofUser, ttl: () => -1 })
        yield* Effect.andThen(query(1), query(1))
        assert.include(yield* PgCache.stats, { hits: 0, loads: 2 })
        assert.lengthOf(logged("gave -1"), 1)
      }))

    test("is not cached if the layer lacks one of its tables, and says so once", (logged) =>
      Effect.gen(function* () {
        const query = PgCache.query("q", findName, { ...ofUser, reads: () => [users.all, PgCache.table("teams").all] })
        yield* Effect.andThen(query(1), query(1))
        assert.include(yield* PgCache.stats, { hits: 0, loads: 2 })
        assert.lengthOf(logged("which the layer lacks"), 1)
      }))

    test("is invalidated for a text that the driver has to make well-formed", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        const count = (team: string) => Effect.map(sql`select from users where team = ${team}`, ({ length }) => length)
        const options = { args: Schema.String, schema: Schema.Number, ttl: "1 hour" } as const
        const sizeOf = PgCache.query("size", count, { ...options, reads: (team) => [users.where({ team })] })
        assert.strictEqual(yield* sizeOf("\ud800"), 0)
        yield* sql`insert into users (id, team) values (4, ${"\ud800"})`
        assert.strictEqual(yield* sizeOf("\ud800"), 1)
      }))

    test("sees its transaction's own write, and stores nothing there", () =>
      Effect.gen(function* () {
        const [sql, { nameOf }] = [yield* SqlClient.SqlClient, names()]
        yield* nameOf(1)
        const inside = Effect.andThen(run("update users set name = 'Ann'"), Effect.all([nameOf(1), nameOf(2)]))
        assert.deepStrictEqual(yield* Effect.flip(sql.withTransaction(Effect.flatMap(inside, Effect.fail))), [
          "Ann",
          "Ann"
        ])
        assert.deepStrictEqual([yield* nameOf(1), yield* nameOf(2)], ["Ada", "Bob"])
        yield* Transactions.around(nameOf(1))
        assert.deepStrictEqual(yield* missReasons, { absent: 2, transaction: 3 })
      }))

    test("shares a confirmation with the other reads of together, until that writes", () =>
      Effect.gen(function* () {
        const { nameOf } = names()
        const readAll = Effect.all([nameOf(1), nameOf(2), nameOf(3)])
        const { confirmations } = yield* Effect.andThen(readAll, PgCache.stats)
        yield* PgCache.together(readAll)
        assert.include(yield* PgCache.stats, { confirmations: confirmations + 1 })
        const [, , after] = yield* PgCache.together(
          Effect.all([readAll, run("update users set name = 'Ann'"), readAll])
        )
        assert.deepStrictEqual(after, ["Ann", "Ann", "Ann"])
      }))

    test("gives each hit in together a span of its own, which shows no value", () =>
      Effect.gen(function* () {
        const [query, spans] = [PgCache.query("traced", findName, ofUser), [] as Array<Tracer.Span>]
        const span: Tracer.Tracer["span"] = (options) => spans[spans.push(new Tracer.NativeSpan(options)) - 1]!
        yield* query(1)
        const hits = Effect.withSpan(PgCache.together(Effect.all([query(1), query(1), query(1)])), "request")
        assert.deepStrictEqual(yield* Effect.withTracer(hits, Tracer.make({ span })), ["Ada", "Ada", "Ada"])
        const own = spans
          .filter(({ name }) => name === "ghostdb getOrElse")
          .map(({ attributes, parent, status }) => [
            Object.fromEntries(attributes),
            Object(parent).value?.name,
            Object(status).exit?._tag,
            Object(status).exit?.value
          ])
        const one = [{ "db.system.name": "ghostdb", "ghostdb.cache.outcome": "hit" }, "request", "Success", undefined]
        assert.deepStrictEqual(own, [one, one, one])
      }))

    test("has the metrics and the spans of a store", () =>
      Effect.gen(function* () {
        const [query, { layer, spans }] = [PgCache.query("measured", findName, ofUser), recording()]
        yield* Effect.provide(Effect.andThen(query(1), query(1)), layer)
        const own = spans
          .filter(({ name }) => name === "ghostdb getOrElse")
          .map(({ attributes }) => Object.fromEntries(attributes))
        assert.deepStrictEqual(own, [
          { "db.system.name": "ghostdb", "ghostdb.cache.outcome": "miss", "ghostdb.cache.miss_reason": "absent" },
          { "db.system.name": "ghostdb", "ghostdb.cache.outcome": "hit" }
        ])
        const counted = (yield* Series.all).filter(({ count, labels }) => labels.store === "measured" && count === 1)
        const expected = ["hits", "misses", "loads", "miss_reasons"].map((name) => `ghostdb.client.store.${name}`)
        assert.includeMembers(
          counted.map(({ name }) => name),
          expected
        )
      }))
  })
})
