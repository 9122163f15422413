/**
 * One key with `staleFor` through an outage of the database, on the test clock.
 */
import { Effect, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

const withTestClock = Effect.provide(TestClock.layer())

const prices = GhostDB.store("price", Schema.Number, {
  ttl: "1 minute",
  staleFor: "10 minutes"
})

const read = (load: Effect.Effect<number, string>) => prices.getOrElse("tea", load)
const down = Effect.fail("the database is down")

const program = Effect.gen(function* () {
  console.log(yield* read(Effect.succeed(100))) // 100

  // The value is stale. The caller gets it, and the new price loads in the background.
  yield* TestClock.adjust("2 minutes")
  console.log(yield* read(Effect.succeed(110))) // 100
  yield* TestClock.adjust("1 second")
  console.log(yield* read(Effect.succeed(110))) // 110

  // The value is stale again, and loads fail. Callers do not notice.
  yield* TestClock.adjust("5 minutes")
  console.log(yield* read(down)) // 110

  // The value is gone, so the failure reaches the caller.
  yield* TestClock.adjust("10 minutes")
  console.log(yield* Effect.flip(read(down))) // the database is down
})

await Effect.runPromise(program.pipe(Effect.provide(GhostDBTest), withTestClock))
