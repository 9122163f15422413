import { assert, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

it.effect("a price is cached until it is deleted", () =>
  Effect.gen(function* () {
    yield* prices.put("tea", 100)
    assert.strictEqual(yield* prices.getOrElse("tea", Effect.succeed(120)), 100)
    yield* prices.delete("tea")
    assert.strictEqual(yield* prices.getOrElse("tea", Effect.succeed(120)), 120)
  }).pipe(Effect.provide(GhostDBTest))
)
