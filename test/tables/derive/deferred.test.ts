/** `PgCache` looks up the joins of an entry only once a joined table has changed. */
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { assert } from "@effect/vitest"
import { Effect, Exit, Schema, Scope } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { vi } from "vitest"
import { Packed } from "../../../src/tables/derive/KeyLookup.ts"
import { connect, Server, start } from "../../pgcache/support.ts"
import { until } from "../../support/until.ts"
import { open, rename, suite } from "./support.ts"

const joined = "select name from todos join users on users.id = author where org = $1"

const deferred = Effect.gen(function* () {
  const t = yield* open()
  yield* t.read(joined, [3], { defers: true })
  const planned = t.calls.length
  return { ...t, read: t.read(joined, [3], { defers: true }), lookups: () => t.calls.length - planned }
})

/** Runs a write just before the next key lookup. */
const beforeLookup = (t: Effect.Success<typeof deferred>, write: string) => {
  const { run } = t.source
  Object.assign(t.source, {
    run: (...parts: Parameters<typeof run>) => Effect.andThen(t.sql(write), run(...parts))
  })
}

suite("a deferred key lookup", (test) => {
  test("is not sent while the joined table is quiet, or for an entry that has ended anyway", function* () {
    const t = yield* deferred
    const read = yield* t.read
    yield* t.sql("update todos set title = 'x' where id = 2")
    assert.isTrue(yield* read.isKept)
    yield* t.sql(`${rename(2)}; delete from todos where id = 1`)
    assert.isFalse(yield* read.isKept)
    assert.strictEqual(t.lookups(), 0)
  })

  test("is sent once, for all callers and all later writes", function* () {
    const t = yield* deferred
    const read = yield* t.read
    for (const id of [2, 3]) {
      yield* t.sql(rename(id))
      const kept = yield* Effect.replicateEffect(read.isKept, 5, { concurrency: "unbounded" })
      assert.deepStrictEqual(kept, [true, true, true, true, true])
    }
    yield* t.sql(rename(1))
    assert.isFalse(yield* read.isKept)
    assert.strictEqual(t.lookups(), 1)
  })

  test("ends an entry whose joined row has changed before it", function* () {
    const t = yield* deferred
    const read = yield* t.read
    yield* t.sql(rename(1))
    assert.isFalse(yield* read.isKept)
  })

  for (const write of ["delete from todos where id = 1", "update todos set author = 3 where id = 1"]) {
    test(`does not lose that row to a write that the read has not confirmed: ${write}`, function* () {
      const t = yield* deferred
      const read = yield* t.read
      yield* t.sql(rename(1))
      beforeLookup(t, write)
      assert.isFalse(yield* read.isKept)
    })
  }

  test("is not sent again for later loads, until the rows that it has read change", function* () {
    const t = yield* deferred
    const isKeptAfter = (write: string) => Effect.flatMap(t.read, (read) => Effect.andThen(t.sql(write), read.isKept))
    assert.deepStrictEqual(yield* Effect.forEach([1, 2, 1].map(rename), isKeptAfter), [false, true, false])
    assert.strictEqual(t.lookups(), 1)
    yield* t.sql("update todos set author = 2 where org = 3")
    assert.deepStrictEqual(yield* Effect.forEach([2, 1].map(rename), isKeptAfter), [false, true])
    assert.strictEqual(t.lookups(), 2)
  })

  test("is not remembered if its rows change before its answer comes", function* () {
    const t = yield* deferred
    const [first, { run }] = [yield* t.read, t.source]
    const move = Effect.andThen(t.sql("update todos set author = 2 where org = 3"), t.confirm)
    Object.assign(t.source, { run: (...parts: Parameters<typeof run>) => Effect.tap(run(...parts), move) })
    yield* Effect.andThen(t.sql(rename(3)), first.isKept)
    Object.assign(t.source, { run })
    const second = yield* t.read
    yield* t.sql(rename(2))
    assert.isFalse(yield* second.isKept)
  })

  test("is small, and does not keep a forgotten plan alive", function* () {
    const t = yield* deferred
    const packed = yield* Effect.map(
      t.log.deriver.begin(true)([{ source: t.source, text: joined, parameters: [3], settings: [] }]),
      ({ lookups }) => lookups[0]!.pack()
    )
    const isCollected = Effect.sync(() => {
      setFlagsFromString("--expose-gc")
      runInNewContext("gc")()
      return packed.unpack() === undefined
    })
    assert.isFalse(yield* Effect.delay(isCollected, 1))
    assert.isBelow(packed.bytes, 200)
    t.log.deriver.forgetPlans()
    yield* until(isCollected)
  })

  test("ends the entry if its plan is gone", function* () {
    const t = yield* deferred
    const read = yield* t.read
    using _ = vi.spyOn(Packed.prototype, "unpack").mockReturnValue(undefined)
    yield* t.sql(rename(1))
    assert.isFalse(yield* read.isKept)
  })

  test("ends the entry if it fails", function* () {
    const t = yield* deferred
    const read = yield* t.read
    yield* t.sql(rename(2))
    Object.assign(t.source, { run: () => Effect.fail("the pool has ended") })
    assert.isFalse(yield* read.isKept)
  })
})

const namesIn = (org: number) =>
  SqlClient.SqlClient.use((sql) =>
    Effect.map(sql.unsafe<{ name: string }>(joined, [org]), (rows) => rows.map(({ name }) => name))
  )

const schemas = { args: Schema.Number, schema: Schema.Array(Schema.String) }

suite("a query with a join", (test) => {
  const world = Effect.gen(function* () {
    const t = yield* open()
    const client = Effect.provideService(SqlClient.SqlClient, yield* connect(yield* Server, t.database))
    /** Starts a process, whose function gives a result and the number of its loads so far. */
    const processOf = <R>(layer: Parameters<typeof start<R>>[0]) =>
      Effect.map(
        client(start(layer)),
        (inside) =>
          <A, E, S>(read: Effect.Effect<A, E, S>) =>
            client(inside(Effect.zipWith(read, PgCache.stats, (value, { loads }) => [value, loads])))
      )
    return { ...t, processOf }
  })

  for (const isWarm of [false, true]) {
    test(`passes it on to a query around it, from a ${isWarm ? "hit" : "load"}`, function* () {
      const t = yield* world
      const inner = PgCache.query(`inner ${isWarm}`, namesIn)
      const outer = PgCache.query(`outer ${isWarm}`, (org: number) => inner(org))(3)
      const read = yield* t.processOf(PgCache.layer(["users", "todos"]))
      if (isWarm) yield* read(inner(3))
      assert.deepStrictEqual(yield* read(outer), [["Ann"], 2])
      yield* t.sql(rename(2))
      assert.deepStrictEqual(yield* read(outer), [["Ann"], 2])
      yield* t.sql(rename(1))
      assert.deepStrictEqual(yield* read(outer), [["Ann!"], 4])
    })
  }

  test("is loaded again if the pool of its load has been closed before its key lookup", function* () {
    const [t, server, scope] = [yield* world, yield* Server, yield* Scope.make()]
    let sql = yield* Scope.provide(connect(server, t.database), scope)
    const names = PgCache.query("replaced", () => Effect.provideService(namesIn(3), SqlClient.SqlClient, sql))()
    const read = yield* t.processOf(PgCache.layer(["users", "todos"]))
    assert.deepStrictEqual(yield* Effect.andThen(read(names), read(names)), [["Ann"], 1])
    yield* Scope.close(scope, Exit.void)
    sql = yield* connect(server, t.database)
    yield* t.sql(rename(1))
    assert.deepStrictEqual(yield* read(names), [["Ann!"], 2])
  })

  test("succeeds if its load opens and closes a pool", function* () {
    const [t, server] = [yield* world, yield* Server]
    const names = PgCache.query("own pool", () =>
      Effect.scoped(Effect.provideServiceEffect(namesIn(3), SqlClient.SqlClient, connect(server, t.database)))
    )()
    const read = yield* t.processOf(PgCache.layer(["users", "todos"]))
    assert.deepStrictEqual(yield* read(names), [["Ann"], 1])
    yield* t.sql(rename(1))
    assert.deepStrictEqual(yield* read(names), [["Ann!"], 2])
  })

  test("is shared with its joined rows", function* () {
    const t = yield* world
    const names = Effect.tap(PgCache.query("shared", namesIn, schemas)(3), GhostDB.awaitIdle)
    yield* Effect.gen(function* () {
      const process = Effect.suspend(() => t.processOf(PgCache.layerShared(["users", "todos"], { release: "1" })))
      const [first, second, third] = yield* Effect.all([process, process, process])
      assert.deepStrictEqual(yield* first(names), [["Ann"], 1])
      yield* t.sql(rename(2))
      assert.deepStrictEqual(yield* second(names), [["Ann"], 0])
      yield* t.sql(rename(1))
      assert.deepStrictEqual(yield* third(names), [["Ann!"], 1])
    }).pipe(Effect.provide(GhostDBTest))
  })
})
