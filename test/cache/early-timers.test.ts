/** The timers of Node.js count whole milliseconds, so one may fire before the monotonic clock has reached its time. */
import { assert, it } from "@effect/vitest"
import { Clock, Duration, Effect, Fiber, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as TestClock from "../support/TestClock.ts"

const withEarlyTimers = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.flatMap(Clock.Clock, (clock) => {
    const sleep = (time: Duration.Duration) => {
      const millis = Duration.toMillis(time)
      return clock.sleep(Duration.millis(millis > 1 ? millis - 1 : millis))
    }
    return Effect.provideService(effect, Clock.Clock, Object.create(clock, { sleep: { value: sleep } }))
  })

const store = GhostDB.store("slow", Schema.Number, { ttl: "1 hour", timeout: { hard: "100 millis" } })

const reads: Record<string, Effect.Effect<unknown, { readonly _tag: string }, GhostDB>> = {
  getOrElse: store.getOrElse("a", Effect.never),
  getOrElseMany: store.getOrElseMany(["a"], () => Effect.never)
}

for (const [name, read] of Object.entries(reads)) {
  it.effect(`the callers of ${name} time out as soon as their timers fire`, () =>
    Effect.gen(function* () {
      const callers = yield* Effect.forkChild(
        withEarlyTimers(Effect.all([read, read].map(Effect.flip), { concurrency: 2 }))
      )
      yield* TestClock.adjust("99 millis")
      assert.isTrue(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(callers.pollUnsafe()))))
      const tags = (yield* Fiber.join(callers)).map(({ _tag }) => _tag)
      assert.deepStrictEqual(tags, ["LoadTimeout", "LoadTimeout"])
    }).pipe(Effect.provide(GhostDBTest))
  )
}
