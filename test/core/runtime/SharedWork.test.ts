import { expect, it } from "@effect/vitest"
import { Deferred, Effect, Exit, Fiber } from "effect"
import * as SharedWork from "../../../src/core/runtime/SharedWork.ts"
import * as TestClock from "../../support/TestClock.ts"

it.effect("shared work tells of each interrupted caller, and goes on for the others", () =>
  Effect.gen(function* () {
    const result = yield* Deferred.make<string>()
    const late = Exit.succeed("late")
    const shared = yield* SharedWork.make({ work: () => Deferred.await(result), timeout: 1000, isolated: false, late })
    const interrupted: Array<string> = []
    const call = (name: string, deadline = Infinity) =>
      Effect.forkChild(shared.run("key", deadline, () => void interrupted.push(name)))
    const [first, second] = [yield* call("first"), yield* call("second")]
    const [impatient, patient] = [yield* call("impatient", 50), yield* call("patient")]
    yield* TestClock.adjust(100)
    expect(yield* Fiber.join(impatient)).toBe("late")
    yield* Fiber.interrupt(first)
    yield* Fiber.interrupt(second)
    yield* Deferred.succeed(result, "done")
    expect(yield* Fiber.join(patient)).toBe("done")
    expect(interrupted).toEqual(["first", "second"])
  })
)
