/** How the callers of one key share a load. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../support/postgres.ts"
import { until } from "../support/until.ts"
import { forkConfirmed, gatedNames, inLayer, ofUser } from "./queries.ts"
import { findName, isolated, run, serverLayer } from "./support.ts"

const concurrently = <A, E, R>(count: number, read: Effect.Effect<A, E, R>) =>
  Effect.all(
    Array.from({ length: count }, () => read),
    { concurrency: "unbounded" }
  )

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

    it.effect("share a failure only if they began before its confirmation", () =>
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
          assert.strictEqual(state.loads, 2)
        })
      ).pipe(isolated)
    )

    for (const event of ["an interruption", "a write"]) {
      it.effect(`leave the load after ${event} to the newest of them, whose own timeout is furthest away`, () =>
        inLayer(() =>
          Effect.gen(function* () {
            const { gate, nameOf, state } = yield* gatedNames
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
            const { gate, nameOf, state } = yield* gatedNames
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
