/** The further cases of congestion. Those that run for each change are in `core/backend/full-link.test.ts`. */
import { expect } from "@effect/vitest"
import { Duration, Effect, Fiber, Option, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import { count, onFullLinks, pages, perSecond, type Scene, survives, value } from "../support/fullLink.ts"

onFullLinks((test) => {
  test("sheds a slight overload, and serves hits again afterwards", survives(1.3, 8))

  test("does so if the overload is tenfold", survives(10, 6))

  test("does so behind a consistent near cache", survives(3, 6), NearCache.layer({ capacity: 10, consistent: true }))

  for (const limit of [1000, 400]) {
    test(`goes on answering callers who leave after ${limit} ms`, ({ offer, read }) =>
      Effect.gen(function* () {
        const impatient = Effect.timeoutOption(read, limit)
        yield* offer(3 * perSecond, 3, impatient)
        const answers = yield* yield* offer(3 * perSecond, 3, impatient)
        expect(answers.filter(Option.isSome).length / answers.length).toBeGreaterThan(0.4)
      }))
  }

  test("shed reads follow onOutage, and share their loads", ({ next, offer, read }) =>
    Effect.gen(function* () {
      yield* offer(3 * perSecond, 3, read)
      const strict = Effect.suspend(() => pages.getOrElse(next(), Effect.succeed(value), { onOutage: "fail" }))
      const errorOf = Effect.match(strict, {
        onFailure: ({ _tag, message }) => `${_tag}: ${message}`,
        onSuccess: () => ""
      })
      const failed = (yield* yield* offer(3 * perSecond, 2, errorOf)).filter(Boolean)
      expect(failed.length).toBeGreaterThan(2 * perSecond)
      for (const error of failed) expect(error).toMatch(/^NoMoreServers: .*congested/)

      let loads = 0
      const load = Effect.suspend(() => Effect.delay(Effect.succeed(`${value}${loads++}`), 200))
      const five = Effect.suspend(() => {
        const one = pages.getOrElse(next(), load)
        return Effect.all([one, one, one, one, one], { concurrency: "unbounded" })
      })
      const groups = yield* yield* offer(3 * perSecond, 2, five)
      expect(loads).toBeGreaterThan(perSecond)
      expect(loads).toBeLessThanOrEqual(groups.length)
    }))

  test("lets plain commands and stores without readTimeout wait", ({ lookUp, next, offer, read, run, warnings }) =>
    Effect.gen(function* () {
      const patient = GhostDB.store("page", Schema.String, { ttl: "1 hour", readTimeout: Duration.infinity })
      const others = Effect.suspend(() => Effect.zip(lookUp(next(), patient), GhostDB.get("page:1")))
      const results = yield* Effect.forkScoped(Effect.forEach([1, 2, 3], () => Effect.delay(others, 500)))
      yield* offer(3 * perSecond, 4, read)
      for (const [{ outcome }, plain] of yield* run(Fiber.join(results)))
        expect([outcome, plain._tag]).toEqual(["hit", "Some"])
      expect(warnings()).toHaveLength(1)
    }))

  test("serves whole bursts again, although each would be shed in a congestion", ({ offer, read }) =>
    Effect.gen(function* () {
      const page = Effect.forEach(Array.from({ length: 30 }), () => read, { concurrency: "unbounded" })
      yield* offer(3 * perSecond, 4, read)
      yield* offer(1, 5, page)
      expect(count((yield* yield* offer(1, 2, page)).flat(), "hit")).toBe(60)
    }))

  test("gives a job its hits back, although its shed callers return sooner and keep the link full", (scene) =>
    Effect.gen(function* () {
      const { next, offer, read } = scene
      let loads = 0
      const load = Effect.sync(() => loads++).pipe(Effect.delay(400), Effect.as(value))
      const caller = Effect.forever(Effect.suspend(() => pages.getOrElse(next(), load)))
      for (let callers = 0; callers < 150; callers++) yield* Effect.forkScoped(caller)
      yield* offer(1, 2, read)
      yield* offer(3 * perSecond, 1, read)
      yield* offer(1, 7, read)
      const before = loads
      yield* offer(1, 6, read)
      expect(before).toBeGreaterThan(perSecond)
      expect(loads).toBe(before)
    }))

  /** Each takes the link for three seconds, six times `readTimeout`. */
  const harmless: Record<string, (scene: Scene) => Effect.Effect<ReadonlyArray<boolean>, unknown, GhostDB>> = {
    "one large value": ({ direct, lookUp }) =>
      Effect.provideService(pages.put("large", value.repeat(200)), GhostDB, direct).pipe(
        Effect.andThen(lookUp("large")),
        Effect.map(({ outcome }) => [outcome === "hit"])
      ),
    "one large batch": ({ next }) => {
      const loadAll = (missing: ReadonlyArray<string>) => Effect.succeed(new Map(missing.map((key) => [key, ""])))
      const batch = pages.getOrElseMany(Array.from({ length: 300 }, next), loadAll)
      return Effect.map(batch, (found) => [...found.values()].map((one) => one === value))
    },
    "one burst": ({ read }) => job(read, 300, 300),
    "a job with 150 callers": ({ read }) => job(read, 900, 150)
  }
  const job = (read: Scene["read"], length: number, concurrency: number) =>
    Effect.forEach(Array.from({ length }), () => Effect.map(read, ({ outcome }) => outcome === "hit"), {
      concurrency
    })

  for (const [what, work] of Object.entries(harmless)) {
    test(`costs ${what} no hit, nor the reads beside it`, (scene) =>
      Effect.gen(function* () {
        const working = yield* Effect.forkScoped(work(scene))
        const beside = yield* scene.offer(10, 4, scene.read)
        expect(new Set(yield* scene.run(Fiber.join(working)))).toEqual(new Set([true]))
        expect(count(yield* beside, "hit")).toBe(40)
        expect(scene.warnings()).toEqual([])
      }))
  }

  test("costs a short overload no hit", ({ offer, read, warnings }) =>
    Effect.gen(function* () {
      const [burst, after] = [yield* offer(3 * perSecond, 0.8, read), yield* offer(60, 5, read)]
      expect([count(yield* burst, "hit"), count(yield* after, "hit"), warnings()]).toEqual([240, 300, []])
    }))
})
