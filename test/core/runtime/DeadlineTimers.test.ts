import { assert, it } from "@effect/vitest"
import { Effect, Exit, Scope } from "effect"
import * as DeadlineTimers from "../../../src/core/runtime/DeadlineTimers.ts"
import * as TestClock from "../../support/TestClock.ts"

const scene = Effect.gen(function* () {
  const deadlines = yield* DeadlineTimers.make(false)
  const called: Array<string> = []
  return { called, add: (deadline: number, name: string) => deadlines.add(deadline, () => called.push(name)) }
})

it.effect("each is called once, at its deadline, in whatever order they were added", () =>
  Effect.gen(function* () {
    const { add, called } = yield* scene
    add(20, "b")
    add(10, "a")
    add(20, "c")
    yield* TestClock.adjust(9)
    assert.deepStrictEqual(called, [])
    yield* TestClock.adjust(1)
    assert.deepStrictEqual(called, ["a"])
    yield* TestClock.adjust(100)
    assert.deepStrictEqual(called, ["a", "b", "c"])
  })
)

it.effect("one that was removed is not called, and the others of the same millisecond are", () =>
  Effect.gen(function* () {
    const { add, called } = yield* scene
    const takeBack = add(10, "a")
    add(10, "b")
    takeBack()
    takeBack()
    add(30, "c")()
    add(30, "d")
    yield* TestClock.adjust(30)
    assert.deepStrictEqual(called, ["b", "d"])
  })
)

it.effect("one that has already passed is called at once", () =>
  Effect.gen(function* () {
    const { add, called } = yield* scene
    yield* TestClock.adjust(10)
    add(5, "a")
    assert.deepStrictEqual(called, ["a"])
  })
)

it.effect("none is called once the scope has closed", () =>
  Effect.gen(function* () {
    const scope = yield* Scope.make()
    const { add, called } = yield* Scope.provide(scene, scope)
    add(10, "a")
    yield* Scope.close(scope, Exit.void)
    add(10, "b")
    yield* TestClock.adjust(10)
    assert.deepStrictEqual(called, [])
  })
)
