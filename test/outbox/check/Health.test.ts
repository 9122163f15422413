/** When the outbox warns. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Health from "../../../src/outbox/check/Health.ts"
import { timeLimits } from "../../../src/tables/connection/TimeLimits.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { ofUsers } from "../support.ts"

const logOf = (program: (health: Health.Health) => Effect.Effect<unknown>) =>
  Effect.gen(function* () {
    const { layer, lines } = recorder()
    yield* Effect.provide(Effect.flatMap(Health.make([ofUsers("waiting")], 200), program), layer)
    return lines.map(({ text }) => text)
  })

const anHourOld = new Map([["waiting", 3600]])

it.effect(
  "records from before the start, as those of a migration, are not late if the layer applies them in time",
  () =>
    Effect.gen(function* () {
      expect(yield* logOf(({ polled }) => Effect.all([polled(anHourOld), polled(new Map())]))).toEqual([])
    })
)

it.effect("they are late if it does not", () =>
  Effect.gen(function* () {
    const log = yield* logOf(({ polled }) => Effect.all([TestClock.adjust(timeLimits.lag + 1), polled(anHourOld)]))
    expect(log).toEqual([expect.stringContaining("is late")])
  })
)

it.effect("a warning about one table or node does not hide the same about another", () =>
  Effect.gen(function* () {
    const log = yield* logOf(({ warn }) => Effect.forEach(["one", "two", "one"], (name) => warn("trouble", name, name)))
    expect(log).toEqual([expect.stringContaining("one"), expect.stringContaining("two")])
  })
)
