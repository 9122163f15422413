/** The layer's option `ttl`. */
import { assert, it } from "@effect/vitest"
import type { PGlite } from "@electric-sql/pglite"
import { Clock, Effect, Exit, Layer, Logger } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as TestClock from "../support/TestClock.ts"
import { drivers } from "./libraries.ts"
import { start, users } from "./support.ts"

const withTtl = Effect.fnUntraced(function* (ttl: PgCache.LayerOptions["ttl"]) {
  const driver = PgCache.driver((yield* drivers.PGlite) as PGlite)
  const inProcess = yield* start(PgCache.layer([users], { driver, ttl }))
  const select = (columns: string, ...parameters: Array<unknown>) =>
    Effect.promise(async () => (await driver.query(`select ${columns} from users where id = 1`, parameters)).rows)
  /** The layer's loads so far, after a read at each of these distances in time. */
  const loadsAfter = (read: Effect.Effect<unknown, never, PgCache.PgCache>, ...steps: Array<`${number} minutes`>) =>
    Effect.forEach(steps, (step) =>
      TestClock.adjust(step).pipe(
        Effect.andThen(inProcess(Effect.andThen(read, PgCache.stats))),
        Effect.map(({ loads }) => loads),
        Effect.provide(Logger.layer([]))
      )
    )
  return { select, loadsAfter }
})

it.effect("sets how long the entries of a query without a ttl live, also inside another", () =>
  Effect.gen(function* () {
    const { loadsAfter, select } = yield* withTtl("1 hour")
    const inner = PgCache.query("inner", () => select("name"))
    const outer = PgCache.query("outer", () => inner())
    assert.deepStrictEqual(yield* loadsAfter(outer(), "0 minutes", "59 minutes", "1 minutes"), [2, 2, 4])
  })
)

it.effect.each([5, 120])("leaves a query its own ttl of %d minutes", (minutes) =>
  Effect.gen(function* () {
    const { loadsAfter, select } = yield* withTtl("1h")
    const read = PgCache.query("own", () => select("name"), { ttl: minutes * 60 })
    assert.deepStrictEqual(yield* loadsAfter(read(), "0 minutes", `${minutes - 1} minutes`, "1 minutes"), [1, 1, 2])
  })
)

it.effect("stores no query that reads the clock", () =>
  Effect.gen(function* () {
    const { loadsAfter, select } = yield* withTtl(-1)
    const loads = {
      "now()": () => select("now() > '2020-01-01'"),
      Clock: () => Effect.andThen(Clock.currentTimeMillis, select("name")),
      parameter: () => select("$1::timestamptz > '2020-01-01'", new Date())
    }
    for (const [name, load] of Object.entries(loads)) {
      const [first = 0, second] = yield* loadsAfter(PgCache.query(name, load)(), "0 minutes", "0 minutes")
      assert.strictEqual(second, first + 1, name)
    }
  })
)

it.effect.each([0, "soon", () => 1])("refuses %s", (ttl) =>
  Effect.gen(function* () {
    const layer = PgCache.layer([users], { driver: yield* drivers.PGlite, ttl: ttl as never })
    const exit = yield* Effect.exit(Layer.build(layer))
    assert.match(String(Exit.isFailure(exit) && exit.cause), /PgCache\.layer.*a TTL is/)
  })
)
