import { assert, it } from "@effect/vitest"
import { Effect, Exit, Layer, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, GhostDBTest, NearCache, Stats } from "effect-ghostdb"
import * as StatsReports from "../../src/cache/stats/StatsReports.ts"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as TestClock from "../support/TestClock.ts"

const lookUp = GhostDB.store("numbers", Schema.Number, { ttl: 60 }).getOrElse("key", Effect.succeed(1))

const reporting = Effect.map(Effect.flatMap(GhostDB, StatsReports.read), (reports) => reports.length)

it.effect("processes that start together are all listed, also after the list was lost or spoiled", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    for (let process = 0; process < 5; process++) {
      // A service that is written by hand counts as a client of its own.
      const own = Layer.succeed(GhostDB, Object.fromEntries(Object.entries(db)) as GhostDBService)
      yield* Effect.provide(Effect.andThen(lookUp, Layer.build(Stats.layer())), own)
    }
    for (const harm of [Effect.void, Effect.asVoid(db.flush), Effect.asVoid(db.put(ReservedKeys.report(""), 7))]) {
      yield* harm
      yield* TestClock.adjust("30 seconds")
      assert.strictEqual(yield* reporting, 5)
    }
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a process reports at its end, counts for a minute, and is then taken off the list", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    yield* Effect.provide(lookUp, Stats.layer())
    assert.strictEqual(yield* reporting, 1)
    yield* TestClock.adjust("1 minute")
    assert.strictEqual(yield* reporting, 0)
    yield* Effect.provide(lookUp, Stats.layer())
    const listed = (yield* StatsReports.read(db)).map(({ process }) => process)
    assert.deepStrictEqual(yield* db.get(ReservedKeys.report("")), Option.some(listed))
    assert.deepStrictEqual(yield* GhostDB.get(ReservedKeys.report("")), Option.none())
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("several layers on one client make one report, which lasts for the longest interval", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const misses = Effect.map(StatsReports.read(db), (all) =>
      all.flatMap(({ stores }) => stores.map((one) => one.misses))
    )
    yield* Layer.build(Stats.layer({ interval: "1 hour" }))
    yield* Effect.provide(lookUp, Stats.layer())
    yield* Effect.provide(
      lookUp,
      Layer.provideMerge(Stats.layer(), NearCache.layer({ capacity: 1, ttl: 1, consistent: false }))
    )
    assert.deepStrictEqual(yield* misses, [1])
    for (const time of ["10 minutes", "1 hour"] as const) {
      yield* TestClock.adjust(time)
      assert.deepStrictEqual(yield* misses, [1])
    }
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("an interval of 0 seconds or of 2 days is a defect", () =>
  Effect.gen(function* () {
    for (const interval of ["0s", "2d"] as const) {
      assert.isTrue(Exit.isFailure(yield* Effect.exit(Effect.provide(Effect.void, Stats.layer({ interval })))))
    }
  }).pipe(Effect.provide(GhostDBTest))
)
