import { expect } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { test } from "../../support/logged.ts"

test("a program that makes a store for each user has statistics for 500 names, and one row for all others", () =>
  Effect.gen(function* () {
    for (let user = 0; user < 520; user++) {
      yield* GhostDB.store(`user ${user}`, Schema.Number, { ttl: "1 hour" }).getOrElse("1", Effect.succeed(user))
    }
    const stats = yield* GhostDB.storeStats
    expect(stats.slice(499)).toMatchObject([
      { store: "user 499", misses: 1 },
      { store: "other", misses: 20 }
    ])
  }))
