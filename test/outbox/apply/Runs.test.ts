/** When the runs of waiting writers start, and who shares them. */
import { expect, it } from "@effect/vitest"
import { Deferred, Effect, Exit, Fiber, Scope } from "effect"
import type { Run } from "../../../src/outbox/apply/CatchUp.ts"
import * as Runs from "../../../src/outbox/apply/Runs.ts"
import { until } from "../../support/until.ts"
import { pass, stopTime } from "../stoppedTime.ts"
import { setLimits } from "../timeLimits.ts"

/** Two runs start at once. Each ends when the test says so. */
const setUp = Effect.gen(function* () {
  const started: Array<{ run: Run; end: (reason?: string) => Effect.Effect<unknown> }> = []
  const state = { mayOvertake: false, refusals: 0 }
  const join = yield* Runs.make({
    concurrency: 2,
    mayOvertake: () => {
      if (!state.mayOvertake) state.refusals++
      return state.mayOvertake
    },
    execute: (run) =>
      Effect.flatMap(Deferred.make<string | undefined>(), (result) => {
        started.push({ run, end: (reason) => Deferred.succeed(result, reason) })
        return Deferred.await(result)
      })
  })
  const write = (...ids: ReadonlyArray<number>) =>
    Effect.gen(function* () {
      let joined = 0
      const fibers = yield* Effect.forEach(ids, (since) => Effect.forkChild(join(since, () => joined++)))
      yield* until(() => joined === ids.length)
      return fibers
    })
  return {
    started,
    state,
    write,
    starts: () => started.map(({ run }) => run.since),
    hasStarted: (count: number) => until(Effect.sync(() => started.length >= count)),
    isRefused: until(Effect.sync(() => state.refusals > 2))
  }
})

it.live("a few writers get a run at once, and all further ones share the next, however long they wait", () =>
  Effect.gen(function* () {
    yield* setLimits({ query: 1 })
    const { hasStarted, isRefused, started, starts, write } = yield* setUp
    const writers = yield* write(1, 2, 5, 3, 4)
    yield* isRefused
    expect(starts()).toEqual([1, 2])
    yield* Effect.all([started[0]!.end("first"), hasStarted(3)])
    expect(starts()).toEqual([1, 2, 3])
    yield* Effect.all([started[1]!.end("second"), started[2]!.end()])
    expect(yield* Effect.forEach(writers, Fiber.join)).toEqual(["first", "second", undefined, undefined, undefined])
  })
)

it.live("slow runs are overtaken once the database has room", () =>
  Effect.gen(function* () {
    const { hasStarted, isRefused, started, state, write } = yield* setUp
    const [, , third] = yield* write(1, 2, 3)
    yield* isRefused
    state.mayOvertake = true
    yield* hasStarted(3)
    yield* started[2]!.end()
    expect(yield* Fiber.join(third!)).toBeUndefined()
  })
)

it.live("a writer who has queued behind a query's timeout does not wait for a second one", () =>
  Effect.gen(function* () {
    const { hasStarted, started, write } = yield* setUp
    const [, answered, queued] = yield* write(1, 2, 3)
    started[1]!.run.unapplied = { rules: [], next: 9 }
    yield* Effect.all([started[0]!.end(Runs.queryFailed), hasStarted(3), setLimits({ query: 1 })])
    expect(yield* Fiber.join(queued!)).toBe(Runs.queryFailed)
    yield* started[1]!.end()
    expect(yield* Fiber.join(answered!)).toBeUndefined()
  })
)

it.live("a run is overtaken only for a writer, and only after its head start or the latest run's end", () =>
  Effect.gen(function* () {
    yield* stopTime
    const { started, starts, state, write } = yield* setUp
    state.mayOvertake = true
    yield* Effect.all([write(1, 2, 3, 4), pass(90)])
    expect(starts()).toEqual([1, 2])
    yield* Effect.all([pass(40), write(5), pass()])
    expect(starts()).toEqual([1, 2, 3])
    yield* Effect.all([started[2]!.end(), pass()])
    expect(starts()).toEqual([1, 2, 3, 5])
    yield* Effect.all([started[3]!.end(), pass(200)])
    expect(starts()).toEqual([1, 2, 3, 5])
  })
)

it.live("a queued writer gives up only after a whole timeout, and only while the queries fail", () =>
  Effect.gen(function* () {
    yield* Effect.andThen(stopTime, setLimits({ query: 200 }))
    const { started, write } = yield* setUp
    const [, , young] = yield* write(1, 2, 3)
    yield* Effect.all([started[0]!.end(Runs.queryFailed), pass(100)])
    yield* Effect.all([started[1]!.end(), pass(200), started[2]!.end()])
    expect(yield* Fiber.join(young!)).toBeUndefined()
  })
)

it.live("no run overtakes one whose query holds up the closing layer", () =>
  Effect.gen(function* () {
    yield* stopTime
    const [starts, scope] = [[] as Array<number>, yield* Scope.make()]
    const execute = ({ since }: Run) => {
      starts.push(since)
      return Effect.as(Effect.uninterruptible(Effect.sleep(200)), undefined)
    }
    const join = yield* Scope.provide(Runs.make({ concurrency: 1, mayOvertake: () => true, execute }), scope)
    for (const since of [1, 2]) yield* Effect.andThen(Effect.forkChild(join(since, () => {})), pass())
    yield* Effect.all([Effect.forkChild(Scope.close(scope, Exit.void)), pass(400)])
    expect(starts).toEqual([1])
  })
)

it.live("the layer's end releases those who wait, who queue, and who come later", () =>
  Effect.gen(function* () {
    const [write, writers] = yield* Effect.scoped(
      Effect.flatMap(setUp, ({ write }) => Effect.map(write(1, 2, 3), (writers) => [write, writers] as const))
    )
    const reasons = yield* Effect.forEach([...writers, ...(yield* write(4))], Fiber.join)
    expect(reasons).toEqual(Array(4).fill("the outbox's layer has ended"))
  })
)
