/** A query whose loads lead to no hits runs without the cache, and hits again when they would. */
// @ts-nocheck: The queries have several shapes.
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Random, Request, RequestResolver, Schema } from "effect"
import { GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { limits } from "../../../src/pgcache/memory/Account.ts"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { isInstalled } from "../../support/postgres.ts"
import * as Requests from "../../support/Requests.ts"
import { until } from "../../support/until.ts"
import { changing } from "../../support/withLimits.ts"
import { bare, isHit, lastStats, rename, withSql } from "../bare.ts"
import { ofUser } from "../queries.ts"
import { findName, run, serverLayer, start, users } from "../support.ts"
import { admitted, counted, range } from "./admitted.ts"

let writes = 0

const change = (id = 1) => Effect.suspend(() => rename(`name ${++writes}`, id))

/** Changes the row 1 before each read, until the query's calls are skipped. */
const wearOut = (read) =>
  Effect.tap(
    counted(80, () => Effect.andThen(change(), read)),
    ({ skipped }) => Effect.sync(() => assert.isAbove(skipped, 0))
  )

/** What keeps a load's result from being stored. */
const spoilers = {
  "reads the clock": withSql((sql) => sql`select now()::text from users where id = 1`),
  "waits for something unseen": Effect.promise(async () => 1),
  "reads an unlisted table": withSql((sql) => sql`select from others`),
  "cannot be copied": Effect.succeed(new WeakMap()),
  "draws random numbers": Random.next,
  fails: Effect.fail("not found")
}

class NameOf extends Request.TaggedClass("NameOf") {}

const User = Context.Service("test/admission/User")

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query that does not hit", (it) => {
    const test = (title, body, options) => it.effect(title, admitted(body, options))

    test("goes on caching its other keys if an async function returns without a statement for some", function* ({
      logged
    }) {
      const query = bare((id, hasWork) => (hasWork ? findName(id) : Effect.promise(async () => [])))
      yield* query(1, true)
      const { skipped } = yield* counted(300, (at) => query(at, false))
      assert.deepStrictEqual([skipped, (yield* lastStats).notStored], [0, { no_statement: 300 }])
      yield* query(2, true)
      assert.isTrue(yield* isHit(query(2, true)))
      assert.deepStrictEqual(logged("is not cached"), [])
    })

    /** Of 199 steps, one is a trial. That costs a confirmation, and so does the call that finds its entry ended. */
    const assertSkipped = Effect.fnUntraced(function* (step) {
      const { confirmations, hits, loads } = yield* counted(199, step)
      assert.deepStrictEqual([hits, loads], [0, 199])
      assert.isAtMost(confirmations, 3)
    })

    for (const [way, spoiler] of Object.entries(spoilers)) {
      test(`is skipped while its load ${way}, and hits again afterwards`, function* () {
        yield* run("create table others (id int)")
        let isSpoilt = true
        const query = bare(() => Effect.all([findName(1), isSpoilt ? spoiler : Effect.void]))
        yield* counted(70, () => Effect.ignore(query()))
        yield* assertSkipped(() => Effect.ignore(query()))
        if (way !== "fails") assert.isAbove((yield* lastStats).notStored.unprofitable, 190)
        isSpoilt = false
        yield* counted(199, () => query())
        assert.isTrue(yield* isHit(query()))
      })
    }

    /** What ends an entry before its next read. */
    const ends = {
      "a write": () => change(),
      "a write to a joined table": () => change(2),
      "its expiry": ({ pass }) => pass(61_000),
      "a drop of all entries": () => run("select nextval('ghostdb_log.ghostdb_log_last_loss')")
    }

    for (const [way, end] of Object.entries(ends)) {
      test(`is skipped while ${way} precedes each read, and hits again afterwards`, function* (world) {
        const joined = bare(() =>
          withSql((sql) => sql`select b.name from users a join users b on b.team = a.team where a.id = 1`)
        )
        const query = way === "a write to a joined table" ? joined : bare(() => findName(1))
        const step = () => Effect.andThen(end(world), query())
        yield* counted(70, step)
        yield* assertSkipped(step)
        yield* counted(199, () => query())
        assert.isTrue(yield* isHit(query()))
      })
    }

    test("hits at once after 200 writes between its first reads, as in a test, but is skipped after more", function* () {
      yield* changing(limits, { freeLoads: 200 })
      const [few, many] = [bare(findName), bare(findName)]
      yield* counted(200, () => Effect.all([change(), few(1), many(1)]))
      assert.isTrue(yield* isHit(few(1)))
      yield* wearOut(many(1))
    })

    test("skips refused loads without such a delay", function* () {
      yield* changing(limits, { freeLoads: 200 })
      yield* wearOut(bare(() => spoilers["reads the clock"])())
    })

    test("gives each new value while it is skipped, and after that", function* () {
      const query = bare(findName)
      for (const at of range(330)) {
        if (at < 80 || at % 25 === 0) yield* change()
        assert.strictEqual(yield* query(1), `name ${writes}`)
      }
      assert.isAbove((yield* lastStats).hits, 10)
    })

    test("hits with all its keys soon after one has", function* () {
      const query = bare((_key) => findName(1))
      yield* counted(300, (at) => Effect.andThen(change(), query(at % 20)))
      yield* counted(1000, (at) => query(at % 20))
      assert.strictEqual((yield* counted(20, query)).hits, 20)
    })

    test("hits at the second pass of a warm-up, without a warning", function* ({ logged }) {
      const query = bare(findName)
      assert.strictEqual((yield* counted(3000, query)).skipped, 0)
      assert.strictEqual((yield* counted(3000, query)).hits, 3000)
      assert.isEmpty(logged("PgCache"))
    })

    test("keeps a warm-up that follows a pause, in which results of a time with hits have expired", function* ({
      pass
    }) {
      const query = bare(findName)
      yield* counted(300, (id) => Effect.replicateEffect(query(id), 1 + (id % 2)))
      yield* pass(61_000)
      yield* counted(200, (at) => query(1000 + at))
      assert.strictEqual((yield* counted(200, (at) => query(1000 + at))).hits, 200)
    })

    const withNewKeys = (title, options, end) =>
      test(
        `skips new keys once earlier ones ${title} unread, and stores one that comes again`,
        function* (world) {
          const query = bare(findName)
          yield* counted(150, query)
          yield* end(world)
          yield* query(150)
          const { confirmations, skipped } = yield* counted(1000, (at) => query(1000 + at))
          assert.isAbove(skipped, 970)
          assert.isBelow(confirmations, 30)
          assert.isAtLeast((yield* counted(10, () => query(5000))).hits, 8)
        },
        options
      )
    withNewKeys("have expired", {}, ({ pass }) => pass(61_000))
    withNewKeys("were evicted", { maxBytes: 30_000 }, () => Effect.void)

    test("keeps the hits of a few hot keys beside many that never hit, and skips those", function* ({ pass }) {
      const query = bare((id, _key) => findName(id))
      const step = (at) => (at % 10 === 0 ? query(2, at % 30) : Effect.andThen(change(), query(1, at % 50)))
      yield* counted(300, step)
      for (const end of [Effect.void, change(2), pass(61_000)]) {
        yield* end
        const { hits, skipped } = yield* counted(300, step)
        assert.isAtLeast(hits, 27)
        assert.isAbove(skipped, 210)
      }
    })

    test("finds a key that turns hot among others that never hit, in whatever rhythm", function* () {
      const query = bare(findName)
      yield* wearOut(query(1))
      yield* counted(200, () => Effect.all([change(), query(1), query(2)]))
      assert.isTrue(yield* isHit(query(2)))
    })

    test("keeps the rare hits of a slow query, and not those of a quick one", function* ({ pass }) {
      const runs = [50, 0].map((millis) => {
        const query = bare(() => Effect.tap(findName(1), pass(millis)))
        return counted(400, (at) => Effect.andThen(at % 40 === 39 ? Effect.void : change(), query()))
      })
      const [slow, quick] = yield* Effect.all(runs)
      assert.include(slow, { hits: 10, skipped: 0 })
      assert.isAbove(quick.skipped, 200)
    })

    test("skips a slow query too, if it never hits", function* ({ pass }) {
      const query = bare(() => Effect.tap(findName(1), pass(10)))
      const step = () => Effect.andThen(change(), query())
      yield* counted(170, step)
      yield* assertSkipped(step)
    })

    test("shares the load of a burst, and gives nobody an old value or another's", function* () {
      const gate = yield* Latch.make(true)
      let loads = 0
      const load = Effect.gen(function* () {
        const name = yield* findName(yield* User)
        loads++
        return yield* Effect.as(gate.await, name)
      })
      const query = PgCache.query("burst", () => load, { reads: () => [users.all] })
      const as = (id) => Effect.provideService(query(), User, id)
      yield* wearOut(as(1))
      yield* Effect.andThen(change(), gate.close)
      const [before, old] = [loads, `name ${writes}`]
      const first = yield* Effect.forkChild(as(1))
      yield* until(Effect.sync(() => loads > before))
      yield* change()
      const ids = range(60).map((at) => 1 + (at % 2))
      const burst = yield* Effect.forEach(ids, (id) => Effect.forkChild(as(id), { startImmediately: true }))
      yield* gate.open
      assert.strictEqual(yield* Fiber.join(first), old)
      assert.deepStrictEqual(
        yield* Fiber.joinAll(burst),
        ids.map((id) => (id === 1 ? `name ${writes}` : "Bob"))
      )
      assert.isAtMost(loads - before, 5)
    })

    test("is skipped in a burst if nobody could share its load", function* () {
      const query = bare(() => spoilers["reads the clock"])
      const burst = () => Effect.replicateEffect(query(), 10, { concurrency: "unbounded" })
      yield* counted(20, burst)
      assert.isAtLeast((yield* counted(20, burst)).skipped, 197)
    })

    test("stops taking two calls for a burst if they share no load, but shares that of more", function* () {
      const gate = yield* Latch.make(true)
      let [isHeld, loads] = [false, 0]
      const load = () => {
        loads++
        return Effect.andThen(isHeld ? gate.await : Effect.void, findName(1))
      }
      const query = PgCache.query("pairs", load, { reads: () => [users.all] })
      /** The second call runs while the first is held, which it can use neither if that is skipped nor after a write. */
      const pair = Effect.fnUntraced(function* () {
        const before = loads
        yield* Effect.andThen(change(), gate.close)
        isHeld = true
        const first = yield* Effect.forkChild(query())
        yield* until(Effect.sync(() => loads > before))
        isHeld = false
        yield* Effect.all([change(), query(), gate.open, Fiber.join(first)])
      })
      yield* wearOut(query())
      assert.isAtMost((yield* counted(20, pair)).skipped, 20)
      yield* counted(50, pair)
      assert.isAtLeast((yield* counted(20, pair)).skipped, 38)
      const burst = Effect.andThen(change(), Effect.replicateEffect(query(), 50, { concurrency: "unbounded" }))
      assert.isAtMost((yield* counted(1, () => burst)).loads, 5)
    })

    test("applies its schema while it is skipped, and counts an interruption", function* () {
      let hangs = false
      const rows = withSql((sql) => sql`select id, name from users where id = 1`)
      const query = PgCache.query("schema", () => (hangs ? Effect.never : rows), {
        schema: Schema.Array(Schema.Struct({ id: Schema.Number }))
      })
      const step = Effect.map(query(), (value) => {
        assert.deepStrictEqual(value, [{ id: 1 }])
        assert.isFrozen(value[0])
      })
      yield* wearOut(step)
      hangs = true
      yield* Effect.andThen(change(), Effect.flatMap(Effect.forkChild(query()), interruptAfterMiss))
      assert.strictEqual((yield* lastStats).notStored.interrupted, 1)
    })

    const interruptAfterMiss = (fiber) =>
      Effect.andThen(until(Effect.map(PgCache.stats, ({ misses }) => misses > 80)), Fiber.interrupt(fiber))

    test("passes its rows on to a load around it", function* () {
      const inner = bare(findName)
      const outer = bare(() => inner(1))
      yield* wearOut(inner(1))
      for (const name of ["Ann", "Eve"]) {
        yield* rename(name)
        assert.deepStrictEqual([yield* outer(), yield* isHit(outer())], [name, true])
      }
    })

    test("lets the queries inside it hit, with one confirmation", function* () {
      const inner = bare(findName)
      const outer = bare(() => Effect.all([inner(2), inner(3), findName(1)]))
      yield* wearOut(outer())
      const { confirmations, hits, skipped } = yield* counted(50, () => Effect.andThen(change(), outer()))
      assert.strictEqual(hits, 100)
      assert.isAtLeast(skipped, 49)
      assert.isAtMost(confirmations, 52)
    })

    test("is skipped with a resolver, until a load has joined the batch of a skipped call", function* ({ logged }) {
      const gate = yield* Latch.make(true)
      let asked = 0
      const resolver = RequestResolver.setDelayEffect(
        Requests.fromEffect(({ id }) => findName(id)),
        gate.await
      )
      const query = bare((id) =>
        Effect.andThen(
          Effect.sync(() => asked++),
          Effect.request(new NameOf({ id }), resolver)
        )
      )
      yield* wearOut(query(1))
      /** The first call begins a batch, and the second joins it. */
      const batch = Effect.fnUntraced(function* (id) {
        const fibers = []
        yield* Effect.andThen(change(), gate.close)
        for (const one of [1, id]) {
          const before = asked
          fibers.push(yield* Effect.forkChild(query(one)))
          yield* until(Effect.sync(() => asked > before))
        }
        yield* Effect.andThen(gate.open, Fiber.joinAll(fibers))
      })
      yield* batch(2)
      assert.strictEqual((yield* counted(2, (at) => batch(3 + at))).skipped, 0)
      assert.isTrue(yield* isHit(query(2).pipe(Effect.andThen(query(2)))))
      assert.isEmpty(logged("a batch has answered"))
    })

    test("is not skipped if a batch of promises may read its caller's store", function* () {
      const storage = new AsyncLocalStorage()
      const load = Effect.andThen(
        Effect.promise(async () => storage.getStore()),
        findName(1)
      )
      const query = PgCache.query("promises", () => load, { reads: () => [users.all] })
      assert.strictEqual((yield* counted(80, () => Effect.andThen(change(), query()))).skipped, 0)
    })

    test("sees the writes of its transaction", function* () {
      const query = bare(findName)
      yield* wearOut(query(1))
      const inside = withSql((sql) => sql.withTransaction(Effect.andThen(rename("Own"), query(1))))
      assert.strictEqual(yield* inside, "Own")
      assert.strictEqual((yield* PgCache.stats).missReasons.transaction, 1)
    })

    test(
      "is never skipped under an audit",
      function* () {
        const query = bare(findName)
        assert.strictEqual((yield* counted(80, () => Effect.andThen(change(), query(1)))).skipped, 0)
      },
      { audit: true }
    )

    test("counts an entry of another process as a hit", function* () {
      const process = Effect.map(start(PgCache.layerShared([users], { release: "1" })), (inside) => {
        const query = inOwnProcess(() => PgCache.query("name", findName, ofUser))
        return { read: inside(query(1)), stats: inside(lastStats) }
      })
      yield* Effect.gen(function* () {
        const [one, two] = [yield* process, yield* process]
        yield* counted(80, () => Effect.andThen(change(), one.read))
        assert.isAbove((yield* one.stats).notStored.unprofitable, 0)
        // The second process keeps its load by a hit of its own. The first has only the server's entries to gain.
        const step = Effect.all([change(), two.read, two.read, two.read, one.read, one.stats])
        yield* until(Effect.map(step, (results) => results.at(-1).hits > 5))
      }).pipe(Effect.provide(GhostDBTest))
    })
  })
})
