/** When the layer's queries count as stalled. */
import { assert, it } from "@effect/vitest"
import { Deferred, Effect, Fiber } from "effect"
import * as Stalls from "../../../src/outbox/apply/Stalls.ts"
import * as Pool from "../../../src/tables/connection/Pool.ts"
import * as Session from "../../../src/tables/connection/Session.ts"
import { until } from "../../support/until.ts"
import { pass, stopTime } from "../stoppedTime.ts"
import { defaults, setLimits } from "../timeLimits.ts"

/** A session whose query `hang` gets its connection's answer only with `answer`, and whose query `fail` fails. */
const setUp = Effect.gen(function* () {
  yield* setLimits({ stall: defaults.stall })
  const answered = yield* Deferred.make<void>()
  const run = (text: string) => {
    if (text === "fail") return Effect.fail(new Pool.DriverError({ cause: "refused" }))
    return Effect.as(text === "hang" ? Deferred.await(answered) : Effect.void, [])
  }
  const session = Session.make(Effect.succeed({ run, abandon: () => "interrupt" }))
  let ticks = 0
  let onTick = () => {}
  const { isStalled, watch } = yield* Stalls.make({
    unanswered: () => {
      ticks++
      onTick()
      return session.unanswered()
    }
  })
  /** Whether the queries count as stalled at any of the next ticks. `each` runs before each of them. */
  const stallsWithin = (count: number, each: Effect.Effect<unknown, unknown> = Effect.void) =>
    Effect.gen(function* () {
      let hasStalled = false
      onTick = () => {
        hasStalled ||= isStalled()
      }
      const end = ticks + count
      yield* until(Effect.map(Effect.andThen(each, watch), () => ticks >= end))
      return hasStalled
    })
  const answer = Deferred.succeed(answered, undefined)
  yield* Effect.addFinalizer(() => answer)
  return { session, isStalled, stallsWithin, answer, watch }
})

it.live("a query that is pending for half a second stalls the layer, until any query is answered", () =>
  Effect.gen(function* () {
    const { isStalled, session, watch } = yield* setUp
    const began = performance.now()
    yield* Effect.forkDetach(session("hang"))
    yield* until(Effect.map(watch, isStalled))
    assert.isAtLeast(performance.now() - began, 490)
    yield* Effect.flip(session("fail"))
    assert.isTrue(isStalled())
    yield* session("select")
    assert.isFalse(isStalled())
  })
)

it.live("a failed query does not", () =>
  Effect.gen(function* () {
    const { session, stallsWithin } = yield* setUp
    yield* Effect.flip(session("fail"))
    assert.isFalse(yield* stallsWithin(15))
  })
)

it.live("a slow query does not while others are answered", () =>
  Effect.gen(function* () {
    const { session, stallsWithin } = yield* setUp
    yield* Effect.forkDetach(session("hang"))
    assert.isFalse(yield* stallsWithin(15, session("select")))
  })
)

it.live("a pause of the process does not", () =>
  Effect.gen(function* () {
    const { answer, session, stallsWithin } = yield* setUp
    const query = yield* Effect.forkDetach(session("hang"))
    yield* stallsWithin(2)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700)
    assert.isFalse(yield* stallsWithin(2))
    yield* Effect.andThen(answer, Fiber.join(query))
  })
)

it.live("a stall is noticed although its only writer has stopped asking", () =>
  Effect.gen(function* () {
    yield* stopTime
    const { isStalled, session, watch } = yield* setUp
    yield* Effect.all([Effect.forkDetach(session("hang")), pass(), watch, pass(475)])
    assert.isFalse(isStalled())
    yield* pass(50)
    assert.isTrue(isStalled())
  })
)
