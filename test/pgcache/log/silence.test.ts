/** A silent connection of the layer holds reads up only briefly. The layers' timeout is an hour, so a read that waits for it hangs. */

import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import postgres from "postgres"
import { vi } from "vitest"
import * as Clocks from "../../../src/core/runtime/Clocks.ts"
import { Patience } from "../../../src/pgcache/log/Patience.ts"
import * as Options from "../../../src/pgcache/Options.ts"
import { noAnswerIn } from "../../../src/tables/connection/Session.ts"
import * as SlowProxy from "../../drill/SlowProxy.ts"
import { until } from "../../support/until.ts"
import { withSilence } from "../../support/withLimits.ts"
import { connect, Server, start } from "../support.ts"
import { items, pool, suite, type World, world } from "./world.ts"

const timeout = "1 hour"

const clientOfPostgresJs = (port: number, database: string, username = "postgres") =>
  Effect.acquireRelease(
    Effect.sync(() => postgres({ host: "127.0.0.1", port, database, username, max: 2 })),
    (client) => Effect.promise(() => client.end({ timeout: 0 }))
  )

/** A layer on each kind of pool, of two connections to a port. */
const layers = {
  pg: (port: number, { database }: World) =>
    Effect.flatMap(pool(port, database), (driver) => start(PgCache.layer([items], { driver, timeout }))),
  "postgres.js": (port: number, { database }: World) =>
    Effect.flatMap(clientOfPostgresJs(port, database), (driver) => start(PgCache.layer([items], { driver, timeout }))),
  "Effect SQL": (port: number, { database }: World) =>
    Effect.gen(function* () {
      const server = yield* Server
      const far = { port, url: server.url.replace(`:${server.port}/`, `:${port}/`) }
      const client = yield* connect(far, database, { maxConnections: 2 })
      return yield* Effect.provideService(start(PgCache.layer([items], { timeout })), SqlClient.SqlClient, client)
    })
}

suite("a silent connection", (test) => {
  for (const [name, layerOn] of Object.entries(layers)) {
    test(`of ${name} is given up for another, and costs no entry`, function* () {
      const w = yield* world
      const [{ state, sumOf }, proxy] = [yield* w.process(), yield* SlowProxy.before((yield* Server).url)]
      const inside = yield* layerOn(Number(new URL(proxy.url).port), w)
      const isHit = (grp: number, expected: number) =>
        Effect.gen(function* () {
          const { loads } = state
          assert.strictEqual(yield* inside(sumOf(grp)), expected)
          return state.loads === loads
        })
      yield* Effect.all([until(isHit(1, 0)), until(isHit(2, 0)), withSilence(100)])
      proxy.silence()
      yield* Effect.andThen(w.sql.bump(1), until(isHit(1, 1)))
      yield* withSilence(Infinity)
      assert.isTrue(yield* isHit(2, 0))
      proxy.moveTo(undefined)
    })
  }

  test("lets reads load while no connection answers, and says so once", function* () {
    const w = yield* world
    const one = yield* Effect.tap(w.process({ timeout }), ({ warm }) => warm(1))
    yield* withSilence(20)
    one.line.hold()
    yield* w.sql.bump(1)
    const [hits, warnings] = [[yield* one.isHit(1), yield* one.isHit(1)], one.warnings()]
    one.line.release()
    assert.deepStrictEqual([hits, warnings.length], [[false, false], 1])
    assert.include(warnings[0], "PostgreSQL does not answer the layer")
    yield* one.warm(1)
  })

  test("lets reads load while postgres.js waits for a slot on the server", function* () {
    const w = yield* world
    const user = yield* w.role("reader")
    yield* w.sql(
      `grant execute on all functions in schema ghostdb_log to ${user}; alter role ${user} connection limit 0`
    )
    const one = yield* w.process({ driver: yield* clientOfPostgresJs(w.port, w.database, user), timeout })
    yield* withSilence(20)
    assert.isFalse(yield* one.check(1))
    yield* Effect.andThen(w.sql(`alter role ${user} connection limit -1`), one.warm(1))
  })
})

it.live("by default, a connection counts as silent after a second, and reads wait for a second and a half", () =>
  Effect.gen(function* () {
    // The tests' set-up has changed the limit, so this takes a new instance of the module.
    const url = new URL("../../../src/pgcache/log/Patience.ts?defaults", import.meta.url)
    const fresh: { Patience: typeof Patience } = yield* Effect.promise(() => import(url.href))
    const patience = new fresh.Patience(Options.resolve([], {}).timeout)
    const timeouts: Array<number> = []
    const silent = () => {
      timeouts.push(patience.forAttempt)
      return Effect.fail(noAnswerIn(patience.forAttempt))
    }
    const before = patience.forReads()
    yield* Effect.flip(patience.attempts(silent))
    assert.deepStrictEqual([before, timeouts, patience.forReads()], [1500, [1000, 1000, 30_000], 1500])
  })
)

it.live("a slow database gets a patient attempt, and then no short ones until it is quick again", () =>
  Effect.gen(function* () {
    yield* withSilence(1000)
    let now = 0
    yield* Effect.acquireRelease(
      Effect.sync(() =>
        vi.spyOn(Clocks.real(), "monotonicTimeNanosUnsafe").mockImplementation(() => BigInt(now * 1e6))
      ),
      (spy) => Effect.sync(() => spy.mockRestore())
    )
    const patience = new Patience(30_000)
    /** The timeouts of the attempts of a confirmation that takes so long. */
    const attemptsFor = (millis: number) => {
      const timeouts: Array<number> = []
      const send = () => {
        timeouts.push(patience.forAttempt)
        now += Math.min(millis, patience.forAttempt)
        return millis > patience.forAttempt ? Effect.fail(noAnswerIn(patience.forAttempt)) : Effect.void
      }
      return Effect.as(Effect.ignore(patience.attempts(send)), timeouts)
    }
    assert.deepStrictEqual([yield* attemptsFor(5), patience.forReads()], [[1000], 1500])
    assert.deepStrictEqual([yield* attemptsFor(3000), patience.forReads()], [[1000, 1000, 30_000], 13_500])
    assert.deepStrictEqual([yield* attemptsFor(3000), yield* attemptsFor(5)], [[9000], [9000]])
    now += 16_000
    assert.deepStrictEqual(yield* attemptsFor(Infinity), [1000, 1000, 30_000])
  })
)
