import { assert, it } from "@effect/vitest"
import { Effect, Exit, Layer, Option, Schema, TestClock } from "effect"
import { GhostDB, GhostDBTest, Stats } from "effect-ghostdb"
import * as ReservedKeys from "../../src/backend/ReservedKeys.js"
import * as Reports from "../../src/cache/stats/Reports.js"

const lookUp = GhostDB.forSchema(Schema.Number, { name: "numbers" }).getOrElse("key", Effect.succeed(1))

const reporting = Effect.map(Effect.flatMap(GhostDB, Reports.read), (reports) => reports.length)

it.scoped("processes that start together are all listed, also after the list was lost or spoiled", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    yield* lookUp
    for (let process = 0; process < 5; process++) yield* Layer.build(Stats.layer())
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
    const listed = (yield* Reports.read(db)).map(({ process }) => process)
    assert.deepStrictEqual(yield* db.get(ReservedKeys.report("")), Option.some(listed))
    assert.deepStrictEqual(yield* GhostDB.get(ReservedKeys.report("")), Option.none())
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("an interval that cannot be kept is a defect", () =>
  Effect.gen(function* () {
    for (const interval of ["0s", "2d"] as const) {
      assert.isTrue(Exit.isFailure(yield* Effect.exit(Effect.provide(Effect.void, Stats.layer({ interval })))))
    }
  }).pipe(Effect.provide(GhostDBTest))
)
