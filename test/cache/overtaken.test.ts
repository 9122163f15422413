/** A batch does not load the keys that other callers store while it is looking them up. */
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, type GhostDBService, GhostDBTest } from "effect-ghostdb"
import { settle } from "../support/cache.js"
import { inProcess } from "../support/clusters.js"

const store = GhostDB.store("n", Schema.String, { ttl: "1 hour", staleFor: "1 hour" })
const keys = ["a", "b", "c", "d", "e"]

/** Reads all keys while other callers load them. One of those loads ends during each round trip of the batch. */
const overtakenBatch = Effect.gen(function* () {
  const db = yield* GhostDB
  const gates: Array<Effect.Effect<unknown>> = []
  for (const key of keys) {
    const gate = yield* Effect.makeLatch()
    gates.push(gate.open)
    yield* Effect.fork(store.getOrElse(key, gate.whenOpen(Effect.succeed("new"))))
  }
  yield* settle

  let reads = 0
  const endNextLoad = Effect.suspend(() => Effect.zipRight(gates.shift() ?? Effect.void, settle))
  // The first round trip ends with the read of the last key, and each later one has a single key.
  const get: GhostDBService["get"] = (key) =>
    Effect.tap(db.get(key), () => (++reads >= keys.length ? Effect.zipRight(settle, endNextLoad) : Effect.void))
  const loaded: Array<string> = []
  const loader = (missing: ReadonlyArray<string>) =>
    Effect.sync(() => {
      loaded.push(...missing)
      return new Map(missing.map((key) => [key, "needless"]))
    }).pipe(Effect.zipLeft(Effect.all(gates)))
  const values = yield* inProcess({ ...db, get })(store.getOrElseMany(keys, loader))
  yield* Effect.all(gates)
  yield* GhostDB.awaitIdle
  return { loaded, values: [...values.values()] }
})

it.effect("a batch reads each missing key again that is stored during one of its lookups", () =>
  Effect.gen(function* () {
    expect(yield* overtakenBatch).toEqual({ loaded: [], values: ["new", "new", "new", "new", "new"] })
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a batch serves stale values after two lookups, and does not reload one that has just been replaced", () =>
  Effect.gen(function* () {
    for (const key of keys) {
      yield* store.put(key, "old")
      yield* store.expire(key, { keepStale: true })
    }
    expect(yield* overtakenBatch).toEqual({ loaded: [], values: ["new", "old", "old", "old", "old"] })
  }).pipe(Effect.provide(GhostDBTest))
)
