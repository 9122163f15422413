/** A batch does not load the keys that other callers store while it is looking them up. */
import { expect, it } from "@effect/vitest"
import { Effect, Latch, Schema } from "effect"
import { GhostDB, type GhostDBService, GhostDBTest } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"

/** The loads of each group end together. */
const groups = [["a"], ["b", "c"], ["d"], ["e"]]
const keys = groups.flat()

/** Reads all keys while other callers load them. During each round trip of the batch, 30 ms pass and one group ends. */
const overtakenBatch = (staleKeys: ReadonlyArray<string>, options: object = {}) =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const store = GhostDB.store("n", Schema.String, { ttl: "1 hour", staleFor: "1 hour", ...options })
    for (const key of staleKeys) {
      yield* store.put(key, "old")
      yield* store.expire(key, { keepStale: true })
    }
    const gates: Array<Effect.Effect<unknown>> = []
    for (const group of groups) {
      const gate = yield* Latch.make()
      gates.push(gate.open)
      for (const key of group) yield* Effect.forkChild(store.getOrElse(key, gate.whenOpen(Effect.succeed("new"))))
    }
    yield* settle

    let reads = 0
    const endNextGroup = Effect.suspend(() => gates.shift() ?? Effect.void)
    const roundTrip = Effect.all([settle, TestClock.adjust("30 millis"), endNextGroup, settle])
    // The first round trip ends with the read of the last key. After that, each read counts as one.
    const get: GhostDBService["get"] = (key) =>
      Effect.tap(db.get(key), () => (++reads >= keys.length ? roundTrip : Effect.void))
    const loaded: Array<string> = []
    const loader = (missing: ReadonlyArray<string>) =>
      Effect.suspend(() => {
        loaded.push(...missing)
        return Effect.as(Effect.all(gates), new Map(missing.map((key) => [key, "needless"])))
      })
    const values = yield* inProcess({ ...db, get })(store.getOrElseMany(keys, loader))
    yield* Effect.all(gates)
    yield* GhostDB.awaitIdle
    return { loaded, values: [...values.values()] }
  }).pipe(Effect.provide(GhostDBTest))

const allNew = { loaded: [], values: keys.map(() => "new") }

it.effect("a batch reads each missing key again that is stored during one of its lookups", () =>
  Effect.gen(function* () {
    expect(yield* overtakenBatch([])).toEqual(allNew)
  })
)

it.effect("a batch serves stale values after two lookups, and does not reload one that has just been replaced", () =>
  Effect.gen(function* () {
    expect(yield* overtakenBatch(keys)).toEqual({ loaded: [], values: ["new", "old", "old", "old", "old"] })
  })
)

it.effect("a batch with a soft timeout gets the value that has replaced a stale one", () =>
  Effect.gen(function* () {
    expect(yield* overtakenBatch(["b"], { timeout: { soft: "5 seconds" } })).toEqual(allNew)
  })
)

it.effect("a batch stops reading stale keys again when its soft timeout has passed", () =>
  Effect.gen(function* () {
    const { values } = yield* overtakenBatch(["b"], { timeout: { soft: "10 millis" } })
    expect(values).toEqual(["new", "old", "new", "new", "new"])
  })
)

it.effect("a batch reads a replaced key again if its staleFor ends while other keys are read", () =>
  Effect.gen(function* () {
    expect(yield* overtakenBatch(["b"], { staleFor: "100 millis" })).toEqual(allNew)
  })
)
