/** A caller that is known to miss loads without a confirmation, while its query's rows are quiet. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { limits } from "../../../src/pgcache/read/LoadTiming.ts"
import { isInstalled } from "../../support/postgres.ts"
import { withLimits } from "../../support/withLimits.ts"
import type { Body } from "../log/world.ts"
import { inLayer, ofUser } from "../queries.ts"
import { isolated, names, run, serverLayer } from "../support.ts"

const rename = run("update users set name = 'Ann' where id = 1")

/** The value of a read, and how many confirmations it has taken. */
const counted = <A, E, R>(read: Effect.Effect<A, E, R>) =>
  Effect.map(Effect.all([PgCache.stats, read, PgCache.stats]), ([before, value, after]) => [
    value,
    after.confirmations - before.confirmations
  ])

/** Misses as often as it takes until the next miss goes ahead. */
const settle = <A, E, R>(query: (id: number) => Effect.Effect<A, E, R>) =>
  Effect.forEach(Array.from({ length: limits.firstMisses }), (_, at) => query(100 + at))

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a known miss", (it) => {
    const test = (title: string, body: Body) =>
      it.effect(title, () =>
        isolated(
          inLayer(() => Effect.andThen(withLimits({ longestLead: Infinity }), Effect.gen(body) as Effect.Effect<void>))
        )
      )

    test("takes no confirmation, and its value is a hit until a write", function* () {
      const { loads, nameOf } = names()
      yield* settle(nameOf)
      assert.deepStrictEqual(
        [yield* counted(nameOf(1)), yield* counted(nameOf(1))],
        [
          ["Ada", 0],
          ["Ada", 1]
        ]
      )
      assert.lengthOf(loads, limits.firstMisses + 1)
      assert.strictEqual(yield* Effect.andThen(rename, nameOf(1)), "Ann")
    })

    test("confirms for the hits inside its load, once", function* () {
      const { nameOf } = names()
      const both = PgCache.query("both", (_: number) => Effect.map(Effect.all([nameOf(2), nameOf(1)]), String), ofUser)
      yield* Effect.andThen(settle(both), rename)
      assert.deepStrictEqual(yield* counted(both(3)), ["Bob,Ann", 1])
    })

    test("confirms again after a write has cost its query an entry", function* () {
      const { nameOf } = names()
      yield* Effect.all([settle(nameOf), rename, nameOf(1), nameOf(1)])
      assert.deepStrictEqual(yield* counted(nameOf(2)), ["Bob", 1])
    })

    test("confirms if the last confirmed one is long ago", function* () {
      const { nameOf } = names()
      yield* Effect.andThen(settle(nameOf), withLimits({ longestLead: 0 }))
      assert.deepStrictEqual(yield* counted(nameOf(1)), ["Ada", 1])
    })

    test("shares its load with those who come with it", function* () {
      const { loads, nameOf } = names()
      yield* Effect.andThen(settle(nameOf), Effect.all([nameOf(1), nameOf(1), nameOf(1)], { concurrency: 3 }))
      assert.lengthOf(loads, limits.firstMisses + 1)
    })
  })
})
