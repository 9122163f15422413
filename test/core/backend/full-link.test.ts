/** The main cases of congestion, over sockets. `pressure/congestion.test.ts` has the others. */
import { expect } from "@effect/vitest"
import { Effect, Fiber, Option } from "effect"
import { GhostDB } from "effect-ghostdb"
import { count, onFullLinks, pages, perSecond, survives, value } from "../../support/fullLink.ts"
import { takesTurn } from "../../support/inTime.ts"

onFullLinks((test) => {
  test("sheds three times the reads that it carries, stays in use, and serves hits again afterwards", (scene) =>
    Effect.map(survives(3, 12)(scene), (answers) => expect(count(answers, "hit")).toBeGreaterThan(6 * perSecond)))

  test("keeps writes and invalidations, in their order", ({ direct, offer, read, run, warnings }) =>
    Effect.gen(function* () {
      const writes = Effect.forEach(["a", "b"], (key) =>
        Effect.all([pages.put(key, "first"), pages.invalidating(key)(Effect.void), pages.put(`new ${key}`, "last")])
      )
      const writing = yield* Effect.forkScoped(writes)
      yield* offer(3 * perSecond, 5, read)
      yield* run(Fiber.join(writing))
      const stored = Effect.forEach(["a", "b", "new a", "new b"], (key) => pages.get(key))
      const [none, last] = [Option.none(), Option.some("last")]
      expect(yield* Effect.provideService(stored, GhostDB, direct)).toEqual([none, none, last, last])
      expect(warnings()).toEqual([expect.stringMatching(/is congested/)])
    }))

  test("stores a value whose load ends during the congestion", ({ direct, offer, read, run }) =>
    Effect.gen(function* () {
      const late = Array.from({ length: 100 }, (_, at) => `late ${at}`)
      const load = (key: string) => pages.getOrElse(key, Effect.delay(Effect.succeed("new"), 3000))
      const loading = yield* Effect.forkScoped(Effect.forEach(late, load, { concurrency: "unbounded" }))
      yield* offer(3 * perSecond, 5, read)
      yield* run(Effect.andThen(Fiber.join(loading), GhostDB.awaitIdle))
      expect((yield* Effect.provideService(pages.getSomes(late), GhostDB, direct)).size).toBe(late.length)
    }))

  test("gives the event loop a turn in each read that it sheds", ({ next, offer, read }) =>
    Effect.gen(function* () {
      yield* offer(3 * perSecond, 2, read)
      const one = Effect.suspend(() => Effect.map(pages.get(next()), Option.isNone))
      const many = Effect.suspend(() => Effect.map(pages.getSomes([next(), next()]), ({ size }) => size === 0))
      for (const isMissed of [one, many]) {
        const missed = (yield* yield* offer(3 * perSecond, 1, takesTurn(isMissed))).filter(({ result }) => result)
        expect(new Set(missed.map(({ hadTurn }) => hadTurn))).toEqual(new Set([true]))
      }
    }))

  test("costs a burst of large values no hit, nor the small reads behind it", ({ direct, lookUp, offer, warnings }) =>
    Effect.gen(function* () {
      const large = Array.from({ length: 20 }, (_, at) => [`large ${at}`, value.repeat(15)] as const)
      const small = Array.from({ length: 320 }, (_, at) => [`small ${at}`, "x"] as const)
      yield* Effect.provideService(pages.putMany([...large, ...small]), GhostDB, direct)
      const burst = yield* Effect.forkScoped(
        Effect.forEach(large, ([key]) => lookUp(key), { concurrency: "unbounded" })
      )
      let reads = 0
      const beside = yield* yield* offer(
        80,
        4,
        Effect.suspend(() => lookUp(`small ${reads++}`))
      )
      expect([count(yield* Fiber.join(burst), "hit"), count(beside, "hit"), warnings()]).toEqual([20, 320, []])
    }))
})
