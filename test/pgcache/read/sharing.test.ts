/** How the callers of one key share a load. */
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Latch } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { limits } from "../../../src/pgcache/read/LoadTiming.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { withLimits } from "../../support/withLimits.ts"
import type { Body } from "../log/world.ts"
import { forkConfirmed, gatedNames, inLayer, ofUser } from "../queries.ts"
import { findName, isolated, run, serverLayer } from "../support.ts"

const concurrently = <A, E, R>(count: number, read: Effect.Effect<A, E, R>) =>
  Effect.all(
    Array.from({ length: count }, () => read),
    { concurrency: "unbounded" }
  )

class Own extends Context.Service<Own, () => void>()("test/sharing/Own") {}

const storage = new AsyncLocalStorage<object>()

/** Gives a read a store of its own. */
const withOwn = <A, E, R>(read: Effect.Effect<A, E, R>) =>
  Effect.flatMap(Effect.context<R>(), (context) =>
    Effect.acquireUseRelease(
      Effect.sync(() => storage.run({}, () => Effect.runForkWith(context)(read))),
      Fiber.join,
      Fiber.interrupt
    )
  )

/** A query that reads each caller's own store, so that its load must end with its first caller. */
const namesOfOwn = Effect.map(gatedNames, ({ gate, load, state }) => {
  const reading = (id: number) =>
    Effect.flatMap(
      Effect.sync(() => storage.getStore()),
      () => load(id)
    )
  const query = PgCache.query("own name", reading, ofUser)
  return { gate, state, nameOf: (id: number) => withOwn(query(id)) }
})

/** A query whose loads read the row, and then end as `ends` says. `state.ended` lists the interrupted ones. */
const scripted = (...ends: ReadonlyArray<Effect.Effect<unknown, string>>) => {
  const state = { loads: 0, ended: [] as Array<number> }
  const load = (id: number) =>
    Effect.tap(findName(id), () => {
      const at = state.loads++
      return Effect.onInterrupt(ends[at] ?? Effect.void, () => Effect.sync(() => state.ended.push(at)))
    })
  return { state, nameOf: PgCache.query("name", load, ofUser) }
}

const rename = (name: string) => run(`update users set name = '${name}' where id = 1`)

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("the callers of one key", (it) => {
    it.effect("share one load, also those who come during it", () =>
      inLayer(() =>
        Effect.gen(function* () {
          const { gate, nameOf, state } = yield* gatedNames
          const early = yield* Effect.forkChild(concurrently(10, nameOf(1)))
          yield* until(() => state.loads === 1)
          const late = yield* forkConfirmed(nameOf(1))
          yield* gate.open
          assert.deepStrictEqual(new Set([...(yield* Fiber.join(early)), yield* Fiber.join(late)]), new Set(["Ada"]))
          assert.strictEqual(state.loads, 1)
        })
      ).pipe(isolated)
    )

    it.effect("share only a second failure, and none from before they began", () =>
      inLayer(() =>
        Effect.gen(function* () {
          const { gate, nameOf, state } = yield* gatedNames
          state.fails = true
          const first = yield* Effect.forkChild(Effect.exit(nameOf(1)))
          yield* until(() => state.loads === 1)
          const late = [yield* forkConfirmed(Effect.exit(nameOf(1))), yield* forkConfirmed(Effect.exit(nameOf(1)))]
          yield* gate.open
          for (const fiber of [first, ...late]) assert.deepStrictEqual(yield* Fiber.join(fiber), Exit.fail("refused"))
          // The late callers have taken no failure from before they began, and have shared the next.
          assert.strictEqual(state.loads, 2)
        })
      ).pipe(isolated)
    )

    it.effect("get their value although the first or another of them is interrupted", () =>
      inLayer(() =>
        Effect.gen(function* () {
          const { gate, nameOf, state } = yield* gatedNames
          const first = yield* Effect.forkChild(nameOf(1))
          yield* until(() => state.loads === 1)
          const leaving = yield* forkConfirmed(nameOf(1))
          const staying = [yield* forkConfirmed(nameOf(1)), yield* forkConfirmed(nameOf(1))]
          yield* Effect.andThen(
            Effect.andThen(Fiber.interrupt(leaving), Fiber.await(leaving)),
            Effect.andThen(Fiber.interrupt(first), Fiber.await(first))
          )
          yield* gate.open
          assert.deepStrictEqual(yield* Effect.forEach(staying, Fiber.join), ["Ada", "Ada"])
          assert.strictEqual(state.loads, 1)
        })
      ).pipe(isolated)
    )

    for (const event of ["an interruption", "a write"]) {
      it.effect(`leave the load after ${event} to the newest of them, whose own timeout is furthest away`, () =>
        inLayer(() =>
          Effect.gen(function* () {
            yield* withLimits({ loads: 1 })
            const { gate, nameOf, state } = yield* namesOfOwn
            const first = yield* Effect.forkChild(nameOf(1))
            yield* until(() => state.loads === 1)
            if (event === "a write") yield* run("update users set name = 'Ann' where id = 1")
            const older = [yield* forkConfirmed(nameOf(1)), yield* forkConfirmed(nameOf(1))]
            const newest = yield* forkConfirmed(nameOf(1))
            yield* event === "a write" ? gate.release : Effect.andThen(Fiber.interrupt(first), Fiber.await(first))
            yield* until(() => state.loads === 2)
            yield* Effect.forEach(older, (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
            yield* Effect.andThen(gate.open, Fiber.join(newest))
            assert.strictEqual(state.loads, 2)
          })
        ).pipe(isolated)
      )
    }

    it.effect("leave the next load to one who has outlasted a newer caller, and so has a longer timeout", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            const { gate, nameOf, state } = yield* namesOfOwn
            const first = yield* Effect.forkChild(nameOf(1))
            yield* until(() => state.loads === 1)
            const [patient, second] = [yield* forkConfirmed(nameOf(1)), yield* forkConfirmed(nameOf(1))]
            yield* Fiber.interrupt(first)
            yield* until(() => state.loads === 2)
            const third = yield* forkConfirmed(nameOf(1))
            yield* Fiber.interrupt(second)
            yield* until(() => state.loads === 3)
            yield* Effect.all([
              Effect.andThen(Fiber.interrupt(third), Fiber.await(third)),
              gate.open,
              Fiber.join(patient)
            ])
            assert.strictEqual(state.loads, 3)
          }),
        { timeout: "1 hour" }
      ).pipe(isolated)
    )

    it.effect("replace a load that has hung for the layer's timeout, although none of them waits that long", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            let loads = 0
            const nameOf = PgCache.query(
              "name",
              (_: number) => (loads++ === 0 ? Effect.never : Effect.succeed("Ada")),
              ofUser
            )
            yield* Effect.forkChild(nameOf(1))
            yield* until(() => loads === 1)
            const impatient = Effect.flatMap(forkConfirmed(nameOf(1)), (fiber) =>
              Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
            )
            yield* until(Effect.map(Effect.andThen(impatient, PgCache.stats), ({ hits }) => hits > 0))
          }),
        { timeout: "1 second" }
      ).pipe(isolated)
    )

    it.effect("take the value of a slow load that has ended while they waited for the next", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            const [state, gate] = [{ loads: 0 }, yield* Latch.make()]
            const load = () =>
              ++state.loads === 1
                ? Effect.as(gate.await, "slow")
                : state.loads === 2
                  ? Effect.andThen(Effect.delay(gate.open, 100), Effect.never)
                  : Effect.succeed("needless")
            const nameOf = PgCache.query("name", (_: number) => Effect.suspend(load), ofUser)
            yield* Effect.forkChild(nameOf(1))
            yield* until(() => state.loads === 1)
            assert.strictEqual(yield* Effect.race(nameOf(1), nameOf(1)), "slow")
          }),
        { timeout: "1 second" }
      ).pipe(isolated)
    )

    it.effect("wait for a load that hangs only until the layer's timeout", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            let loads = 0
            const nameOf = PgCache.query("name", (id) => (loads++ === 0 ? Effect.never : findName(id)), ofUser)
            yield* Effect.forkChild(nameOf(1))
            yield* until(() => loads === 1)
            assert.strictEqual(yield* nameOf(1), "Ada")
          }),
        { timeout: "200 millis" }
      ).pipe(isolated)
    )

    it.effect("do not leave a row of hanging loads one by one", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            let loads = 0
            const load = () => Effect.suspend(() => (++loads < 1000 ? Effect.never : Effect.succeed("last")))
            const nameOf = PgCache.query("name", (_: number) => load(), ofUser)
            assert.strictEqual(yield* Effect.raceAll(Array.from({ length: 1000 }, () => nameOf(1))), "last")
          }),
        { timeout: "1 second" }
      ).pipe(isolated)
    )

    const test = (title: string, body: Body) =>
      it.effect(title, () => isolated(inLayer(() => Effect.gen(body) as Effect.Effect<void>, { timeout: "1 hour" })))

    test("end a load when the last of them leaves", function* () {
      const { nameOf, state } = scripted(Effect.never)
      const first = yield* Effect.forkChild(nameOf(1))
      yield* until(() => state.loads === 1)
      const second = yield* forkConfirmed(nameOf(1))
      yield* Fiber.interrupt(first)
      assert.deepStrictEqual(state.ended, [])
      yield* Fiber.interrupt(second)
      assert.deepStrictEqual([state.ended, yield* nameOf(1)], [[0], "Ada"])
    })

    test("leave one connection's failure to its caller, and share the next load", function* () {
      const gate = yield* Latch.make()
      const { nameOf, state } = scripted(Effect.andThen(gate.await, Effect.die("cut")))
      const all = yield* Effect.forkChild(concurrently(30, Effect.exit(nameOf(1))))
      yield* Effect.andThen(
        until(() => state.loads === 1),
        gate.open
      )
      assert.deepStrictEqual([(yield* Fiber.join(all)).filter(Exit.isFailure).length, state.loads], [1, 2])
    })

    test("take no failure of a load that has had other stores", function* () {
      const gate = yield* Latch.make()
      const { nameOf, state } = scripted(Effect.andThen(gate.await, Effect.fail("aborted")), Effect.fail("aborted"))
      const read = Effect.suspend(() => Effect.exit(withOwn(nameOf(1))))
      const all = yield* Effect.forkChild(concurrently(5, read))
      yield* Effect.all([until(() => state.loads === 1), gate.open])
      assert.lengthOf((yield* Fiber.join(all)).filter(Exit.isFailure), 2)
    })

    test("do not wait for hung loads that all have a service which they lack", function* () {
      const [pool, reserved, state] = [() => {}, () => {}, { loads: 0 }]
      const load = Effect.fnUntraced(function* (_: number) {
        state.loads++
        // Only the first load passes for hung.
        limits.leastPatience = 3_600_000
        return (yield* Own) === pool ? yield* Effect.never : "Ada"
      })
      const nameOf = PgCache.query("name", load, ofUser)
      yield* withLimits({ leastPatience: 10 })
      yield* Effect.forkChild(concurrently(6, Effect.provideService(nameOf(1), Own, pool)))
      yield* until(() => state.loads === 2)
      assert.deepStrictEqual([yield* Effect.provideService(nameOf(1), Own, reserved), state.loads], ["Ada", 3])
    })

    test("share a second load soon if the first hangs", function* () {
      yield* withLimits({ leastPatience: 10 })
      const { nameOf, state } = scripted(Effect.never)
      yield* Effect.andThen(
        Effect.forkChild(nameOf(1)),
        until(() => state.loads === 1)
      )
      assert.deepStrictEqual(new Set(yield* concurrently(30, nameOf(1))), new Set(["Ada"]))
    })

    test("take the result of a load that has passed for hung, even after they have begun another", function* () {
      yield* withLimits({ leastPatience: 10 })
      const gate = yield* Latch.make()
      const { nameOf, state } = scripted(gate.await, Effect.andThen(gate.open, Effect.never))
      assert.deepStrictEqual([yield* concurrently(2, nameOf(1)), state.ended], [["Ada", "Ada"], [1]])
    })

    test("take the result of a load that a write has overtaken only if they came before that", function* () {
      const gate = yield* Latch.make()
      const { nameOf, state } = scripted(gate.await)
      yield* Effect.andThen(
        Effect.forkChild(nameOf(1)),
        until(() => state.loads === 1)
      )
      const before = yield* forkConfirmed(nameOf(1))
      yield* rename("Ann")
      const other = yield* forkConfirmed(PgCache.query("other", findName, ofUser)(1))
      yield* Effect.andThen(Fiber.join(other), gate.open)
      assert.deepStrictEqual([yield* Fiber.join(before), state.loads, yield* nameOf(1)], ["Ada", 1, "Ann"])
    })

    for (const when of ["before", "after"]) {
      test(`do not wait for a load that is too old for them, if it names its rows ${when} its statement`, function* () {
        const state = { loads: 0 }
        const load = Effect.fnUntraced(function* (id: number) {
          const name = yield* findName(id)
          if (++state.loads === 2) yield* Effect.never
          return yield* Effect.as(PgCache.reads(...ofUser.reads(id)), name)
        })
        const nameOf = PgCache.query("name", load, {
          ...ofUser,
          reads: (id) => ofUser.reads(when === "before" ? id : 0)
        })
        yield* Effect.all([nameOf(1), rename("Ann"), Effect.forkChild(nameOf(1)), until(() => state.loads === 2)])
        assert.strictEqual(yield* Effect.andThen(rename("Amy"), nameOf(1)), "Amy")
      })
    }

    test("run only a few loads at a time under steady writes", function* () {
      const { gate, nameOf, state } = yield* gatedNames
      const fibers = []
      for (let at = 1; at <= 10; at++) {
        fibers.push(yield* Effect.andThen(rename(`${at}`), forkConfirmed(nameOf(1))))
        yield* until(() => state.loads >= Math.min(at, 4))
      }
      assert.strictEqual(state.loads, 4)
      const names = yield* Effect.andThen(gate.open, Effect.forEach(fibers, Fiber.join))
      assert.deepStrictEqual([names.join(), state.loads], ["1,2,3,4,10,10,10,10,10,10", 5])
    })

    it.effect("do not wait for each other in a circle", () =>
      inLayer(
        () =>
          Effect.gen(function* () {
            const begun = new Set<number>()
            // The first load of each key reads the other key, once both are running.
            const load = (id: number): Effect.Effect<string | null, never, PgCache.PgCache> =>
              begun.has(id)
                ? Effect.succeed(`inner ${id}`)
                : Effect.andThen(
                    until(() => begun.add(id).size === 2),
                    pair(3 - id)
                  )
            const pair = PgCache.query("pair", load, ofUser)
            const [one, other] = yield* Effect.all([pair(1), pair(2)], { concurrency: 2 })
            assert.match(`${one} ${other}`, /^inner \d inner \d$/)
          }),
        { timeout: "1 hour" }
      ).pipe(isolated)
    )
  })
})
