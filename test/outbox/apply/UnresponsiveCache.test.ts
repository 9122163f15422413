import { assert, it } from "@effect/vitest"
import { Effect, Result } from "effect"
import * as UnresponsiveCache from "../../../src/outbox/apply/UnresponsiveCache.ts"
import * as Health from "../../../src/outbox/check/Health.ts"
import { until } from "../../support/until.ts"
import { held, pass, started, stopTime } from "../stoppedTime.ts"
import { setLimits } from "../timeLimits.ts"

it.live("a writer in a caller's way goes on waiting while Redis confirms one probe's removal after the other", () =>
  Effect.gen(function* () {
    yield* setLimits({ cache: 150 })
    let removals = 0
    const redis = {
      context: {},
      takesLeases: () => true,
      getMany: () => Effect.succeed([]),
      delete: () => Effect.sync(() => removals++)
    }
    const givingWay = yield* UnresponsiveCache.make([redis as never], yield* Health.make([], 1000), {
      watch: Effect.void,
      isStalled: () => false
    })
    const wait = Effect.as(until(Effect.sync(() => removals > 1)), "applied")
    assert.strictEqual(yield* givingWay(wait, () => true), "applied")
  }).pipe(Effect.scoped)
)

it.live("a writer first tries a layer whose other query is stalled, and later writers trust its failure", () =>
  Effect.gen(function* () {
    const stalls = { watch: Effect.void, isStalled: () => true }
    const givingWay = yield* UnresponsiveCache.make([], yield* Health.make([], 1000), stalls)
    const answered = Effect.as(Effect.sleep(1), "applied")
    assert.strictEqual(yield* givingWay(answered, () => true), "applied")
    assert.match((yield* givingWay(Effect.as(Effect.sleep("1 minute"), "late"), () => true)) ?? "", /get no answer/)
    assert.match((yield* givingWay(answered, () => true)) ?? "", /get no answer/)
  }).pipe(Effect.scoped)
)

/** A Redis whose reads fail while it `isDown`, and which confirms a removal when the test says so. */
const setUp = Effect.gen(function* () {
  yield* Effect.andThen(stopTime, setLimits({ cache: 500 }))
  const [state, probes, warnings] = [
    { isDown: false, isStalled: false, delay: 0 },
    [] as Array<string>,
    [] as Array<unknown>
  ]
  const removals: Array<{ answer: () => Effect.Effect<void> }> = []
  const getMany = (keys: ReadonlyArray<string>) =>
    Effect.sync(() => {
      probes.push(keys.join())
      return state.isDown ? [Result.fail({ _tag: "NoMoreServers" })] : []
    }).pipe(Effect.tap(() => (state.delay > 0 ? Effect.sleep(state.delay) : Effect.void)))
  const givingWay = yield* UnresponsiveCache.make(
    [{ context: {}, takesLeases: () => true, getMany, delete: () => held(removals, {}) } as never],
    { warn: (_: string, reason: unknown) => Effect.sync(() => warnings.push(reason)) } as never,
    { watch: Effect.void, isStalled: () => state.isStalled }
  )
  /** Starts a writer in a caller's way, whose records are applied after so many milliseconds. */
  const write = (millis: number) => started(givingWay(Effect.as(Effect.sleep(millis), "applied"), () => true))
  return { probes, removals, state, warnings, write }
})

it.live("a writer gives way only once a removal is overdue, and Redis gets no second one meanwhile", () =>
  Effect.gen(function* () {
    const { removals, write } = yield* setUp
    const [writer] = yield* Effect.all([write(5000), pass(450)])
    assert.deepStrictEqual(writer, {})
    yield* pass(200)
    assert.match(writer.value ?? "", /unresponsive/)
    assert.strictEqual(removals.length, 1)
  })
)

it.live("a writer does not give way to a removal that was only queued behind large replies", () =>
  Effect.gen(function* () {
    const { removals, state, write } = yield* setUp
    state.delay = 420
    // The second probe begins when the removal is overdue, and its reads are answered after that.
    const [writer] = yield* Effect.all([write(1100), pass(700)])
    yield* Effect.all([removals[0]!.answer(), pass(410)])
    assert.deepStrictEqual(writer, { value: "applied" })
  })
)

it.live("probes remove their keys only now and then, and a confirmed removal is never overdue", () =>
  Effect.gen(function* () {
    const { removals, write } = yield* setUp
    const [writer] = yield* Effect.all([write(700), pass(60)])
    yield* Effect.all([removals[0]!.answer(), pass(400)])
    assert.strictEqual(removals.length, 1)
    yield* pass(250)
    assert.deepStrictEqual([writer, removals.length], [{ value: "applied" }, 2])
  })
)

it.live("probes stay with the keys of a silent server, and writers wait again as soon as it is back", () =>
  Effect.gen(function* () {
    const { probes, removals, state, warnings, write } = yield* setUp
    state.isDown = true
    yield* Effect.all([write(5000), pass(300)])
    assert.deepStrictEqual([probes.length > 3, new Set(probes).size, warnings.length], [true, 1, 1])
    state.isDown = false
    yield* Effect.all([removals[0]!.answer(), pass(100)])
    const count = probes.length
    const [writer] = yield* Effect.all([write(20), pass(300)])
    assert.deepStrictEqual([writer, probes.length], [{ value: "applied" }, count])
  })
)

it.live("writers wait again once a stall has ended", () =>
  Effect.gen(function* () {
    const { state, write } = yield* setUp
    state.isStalled = true
    const [first] = yield* Effect.all([write(5000), pass(70)])
    assert.match(first.value ?? "", /get no answer/)
    state.isStalled = false
    const [second] = yield* Effect.all([write(20), pass(30)])
    assert.deepStrictEqual(second, { value: "applied" })
  })
)
