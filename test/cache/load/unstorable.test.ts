/** A value that was loaded reaches its callers. If it cannot be stored, it is not, and the log says why. */
import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Option, Request, Schema } from "effect"
import { GhostDB, Resolver, TestCluster } from "effect-ghostdb"
import { all, settle } from "../../support/cache.ts"
import { defectOf } from "../../support/exits.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"

const cluster = TestCluster.layer({ client: { maxRequestBytes: 10_000 } })
const texts = GhostDB.forSchema(Schema.String, { prefix: "text:", expiry: "exact", ttl: 60, staleFor: "1 hour" })

class TextOf extends Request.TaggedClass("TextOf")<{ readonly text: string }, string, never> {}
const echo = Requests.fromFunction(({ text }: TextOf) => text)

for (const [kind, text, reason] of [
  ["is cut inside an emoji", "Well done 🎉".slice(0, 11), "lone surrogate"],
  ["is too large", "x".repeat(20_000), "too large"]
] as const) {
  describe(`a text that ${kind}`, () => {
    const load = Effect.succeed(text)
    const reads: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
      getOrElse: texts.getOrElse("a", load),
      "a caller who shares the load": Effect.map(
        Effect.all([texts.getOrElse("a", load), texts.getOrElse("a", Effect.die("it is shared"))], all),
        ([, second]) => second
      ),
      "a load in the background": texts.getOrElse("a", load, { timeout: { hard: "1 hour" } }),
      refresh: Effect.andThen(texts.put("a", "old"), texts.refresh("a", load)),
      "a cached resolver": Effect.request(new TextOf({ text }), Resolver.cached(echo, { store: texts, key: () => "a" }))
    }
    for (const [name, read] of Object.entries(reads)) {
      it.effect(`reaches ${name}`, () =>
        Effect.gen(function* () {
          const log = recorder()
          expect(yield* Effect.provide(read, log.layer)).toBe(text)
          expect(yield* texts.get("a")).toEqual(Option.none())
          expect(JSON.stringify(log.lines)).toContain(reason)
        }).pipe(Effect.provide(cluster))
      )
    }

    it.effect("leaves the others of its batch cached, and ends the stale value that it was to replace", () =>
      Effect.gen(function* () {
        const found = yield* texts.getOrElseMany(["a", "b"], () => Effect.succeed({ a: text, b: "whole" }))
        expect([...found.values()]).toEqual([text, "whole"])
        expect([...(yield* texts.getSomes(["a", "b"])).keys()]).toEqual(["b"])
        yield* TestClock.adjust("2 minutes")
        expect(yield* texts.getOrElse("b", load)).toBe("whole")
        yield* settle
        expect(yield* texts.getOrElse("b", load)).toBe(text)
      }).pipe(Effect.provide(recorder().layer), Effect.provide(cluster))
    )
  })
}

describe("a ttl function", () => {
  const left = GhostDB.forSchema(Schema.Number, { prefix: "left:", expiry: "exact", ttl: (seconds) => seconds })
  const cachedOf = (seconds: ReadonlyArray<number>) =>
    Effect.map(left.getSomes(seconds.map(String)), (found) => [...found.values()])
  const warningsOf = <E>(effect: Effect.Effect<unknown, E, GhostDB>) => {
    const log = recorder()
    return Effect.map(Effect.provide(effect, log.layer), () => log.lines.map(({ text }) => text))
  }

  it.effect("may return fractions of a second, and stores nothing for 0, -0.5 or -2", () =>
    Effect.gen(function* () {
      const seconds = [59.5, 0.25, 0, -0.5, -2]
      expect(yield* warningsOf(left.putMany(seconds.map((one) => [`${one}`, one] as const)))).toEqual([])
      expect(yield* cachedOf(seconds)).toEqual([59.5, 0.25])
      yield* TestClock.adjust(59_499)
      expect(yield* cachedOf(seconds)).toEqual([59.5])
      yield* TestClock.adjust(1)
      expect(yield* cachedOf(seconds)).toEqual([])
    }).pipe(Effect.provide(cluster))
  )

  it.effect("stores no load for -1, and says once how to mean for ever", () =>
    Effect.gen(function* () {
      const load = left.getOrElse("-1", Effect.succeed(-1))
      expect(yield* warningsOf(left.getOrElse("1", Effect.succeed(1), { ttl: () => Duration.infinity }))).toEqual([])
      expect(yield* warningsOf(Effect.all([load, load]))).toEqual([expect.stringContaining("Duration.infinity")])
      expect(yield* cachedOf([-1])).toEqual([])
      yield* TestClock.adjust("1 day")
      expect(yield* cachedOf([1])).toEqual([1])
    }).pipe(Effect.provide(cluster))
  )

  it.effect("stores nothing for any other time that has passed", () =>
    Effect.gen(function* () {
      for (const ttl of [-Infinity, Duration.seconds(-1), Duration.millis(-1), Duration.negativeInfinity]) {
        expect(yield* warningsOf(left.getOrElse("1", Effect.succeed(1), { ttl: () => ttl }))).toEqual([])
        expect(yield* cachedOf([1])).toEqual([])
      }
    }).pipe(Effect.provide(cluster))
  )

  it.effect("that gives -1 to a write is a defect, which leaves the old value", () =>
    Effect.gen(function* () {
      yield* left.put("5", 5)
      const writes: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
        left.put("5", -1),
        left.add("5", -1),
        left.putMany([["5", -1]])
      ]
      for (const write of writes) expect(defectOf(yield* Effect.exit(write))).toContain("gave -1")
      expect(yield* cachedOf([5])).toEqual([5])
    }).pipe(Effect.provide(cluster))
  )
})
