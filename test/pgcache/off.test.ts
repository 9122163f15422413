/** `layerOff` serves tests with fake repositories: it needs no database, and gives what a miss would. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { recorder } from "../support/recorder.ts"

const users = PgCache.table("users", { id: "integer" })
const options = { args: Schema.Number, ttl: "1 hour", reads: (id: number) => [users.where({ id })] as const } as const

describe("PgCache.layerOff", () => {
  it.effect("runs every load, also of concurrent and of inner calls, and logs nothing", () => {
    const [{ layer, lines }, loads] = [recorder(), [] as Array<number>]
    const load = (id: number) =>
      Effect.map(Effect.andThen(PgCache.reads(users.all), Effect.yieldNow), () => loads.push(id))
    const inner = PgCache.query("inner", load, { ...options, schema: Schema.Number })
    const outer = PgCache.query("outer", (id: number) => inner(id), { ...options, schema: Schema.Number })
    return Effect.gen(function* () {
      const bound = yield* outer.bound
      yield* PgCache.together(Effect.all([inner(1), inner(1), outer(1), bound(1)], { concurrency: "unbounded" }))
      assert.deepStrictEqual([loads, lines], [[1, 1, 1, 1], []])
      assert.include(yield* PgCache.stats, { hits: 0, bytes: 0, confirmations: 0 })
    }).pipe(Effect.provide(PgCache.layerOff), Effect.provide(layer))
  })

  it.effect("gives a frozen copy with only the schema's members, and leaves the fake's object alone", () =>
    Effect.gen(function* () {
      const row = { name: "Ada", password: "secret", teams: ["a"] }
      const schema = Schema.Struct({ name: Schema.String, teams: Schema.Array(Schema.String) })
      const user = yield* PgCache.query("user", (_: number) => Effect.succeed(row), { ...options, schema })(1)
      assert.deepStrictEqual(user, { name: "Ada", teams: ["a"] })
      assert.deepStrictEqual([user, user.teams, row, row.teams].map(Object.isFrozen), [true, true, false, false])
    }).pipe(Effect.provide(PgCache.layerOff))
  )

  it.effect("passes a failure on", () =>
    Effect.gen(function* () {
      const find = PgCache.query("user", (id: number) => Effect.fail(id), { ...options, schema: Schema.String })
      assert.strictEqual(yield* Effect.flip(find(7)), 7)
    }).pipe(Effect.provide(PgCache.layerOff))
  )
})
