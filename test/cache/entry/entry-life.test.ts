/** One entry's life under any sequence of time, invalidations, writes and reads, held against a model. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Layer, Option, References, Schedule, Schema } from "effect"
import { GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import * as FastCheck from "fast-check"
import { settle, valueOrError } from "../../support/cache.ts"
import * as TestClock from "../../support/TestClock.ts"

// Time passes in whole seconds, so no read falls on the very end of a state.
const [ttl, staleFor] = [10_250, 5500]

const store = GhostDB.forSchema(Schema.Number, {
  prefix: "life:",
  expiry: "exact",
  ttl: `${ttl} millis`,
  staleFor: `${staleFor} millis`,
  reloadBackoff: Schedule.forever,
  tags: ["tag"],
  clearable: true
})

const keepStale = { keepStale: true }
const soft = {
  key: store.expire("a", keepStale),
  tag: store.expireTags(["tag"], keepStale),
  all: store.expireAll(keepStale)
}
const hard = { key: store.delete("a"), tag: store.expireTags(["tag"]), all: store.clear }

const ways = ["key", "tag", "all"] as const
const steps = [
  ...[1, 2, 4, 7].map((seconds) => ({ do: "wait", seconds }) as const),
  ...[...ways, "tag" as const].map((by) => ({ do: "keepStale", by }) as const),
  ...ways.map((by) => ({ do: "expire", by }) as const),
  ...(["put", "put", "get", "load", "fail", "fail", "fail"] as const).map((name) => ({ do: name }))
]
type Step = (typeof steps)[number]

const lives = await FastCheck.sample(
  FastCheck.array(FastCheck.constantFrom<Step>(...steps), { minLength: 14, maxLength: 14 }),
  {
    seed: 57,
    numRuns: 60
  }
)

const restarts = (by: (typeof ways)[number]): ReadonlyArray<Step> => [
  { do: "keepStale", by },
  { do: "wait", seconds: 4 },
  { do: "keepStale", by },
  { do: "fail" },
  { do: "wait", seconds: 2 },
  { do: "keepStale", by },
  { do: "fail" }
]

const live = (life: ReadonlyArray<Step>) =>
  Effect.gen(function* () {
    let entry: { readonly value: number; readonly staleAt: number } | undefined
    for (const [value, step] of [{ do: "put" } as const, ...life].entries()) {
      const now = yield* Clock.currentTimeMillis
      const fresh = entry !== undefined && now < entry.staleAt ? entry.value : undefined
      const served = entry !== undefined && now < entry.staleAt + staleFor ? entry.value : undefined
      const where = `step ${value} of ${JSON.stringify(life)}`
      if (step.do === "wait") yield* TestClock.adjust(`${step.seconds} seconds`)
      else if (step.do === "keepStale") {
        yield* soft[step.by]
        entry &&= { ...entry, staleAt: Math.min(entry.staleAt, now) }
      } else if (step.do === "expire") {
        yield* hard[step.by]
        entry = undefined
      } else if (step.do === "put") {
        yield* store.put("a", value)
        entry = { value, staleAt: now + ttl }
      } else if (step.do === "get") expect(Option.getOrUndefined(yield* store.get("a")), where).toBe(fresh)
      else {
        const load: Effect.Effect<number, undefined> =
          step.do === "load" ? Effect.succeed(value) : Effect.fail(undefined)
        const got = yield* valueOrError(store.getOrElse("a", load))
        expect(got, where).toBe(served ?? (step.do === "load" ? value : undefined))
        if (fresh === undefined && served !== undefined) yield* settle
        if (fresh === undefined && step.do === "load") entry = { value, staleAt: now + ttl }
      }
    }
  })

const cluster = TestCluster.layer({ nodes: 1 })
const near = (shareValues: boolean) =>
  Layer.provide(NearCache.layer({ capacity: 10, ttl: "1 hour", shareValues, consistent: false }), cluster)

describe.each([
  ["without a near cache", cluster as Layer.Layer<GhostDB>],
  ["with a near cache", near(false)],
  ["with a near cache that shares values", near(true)]
])("an entry %s", (_, layer) => {
  it.effect("is served exactly as long as its options say", () =>
    Effect.forEach([...ways.map(restarts), ...lives], live).pipe(
      Effect.provide(layer),
      Effect.provideService(References.MinimumLogLevel, "None")
    )
  )

  it.effect("is not served longer after more invalidations than a tag remembers", () =>
    Effect.gen(function* () {
      yield* soft.tag
      yield* store.put("a", 1)
      for (let second = 0; second < 9; second++) yield* Effect.all([soft.tag, soft.tag, TestClock.adjust("1 second")])
      expect(yield* store.getOrElse("a", Effect.succeed(2))).toBe(2)
    }).pipe(Effect.provide(layer))
  )
})
