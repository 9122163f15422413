/** A layer on a congested pool of Effect SQL, whose queue only grows while its tables miss. */

import { describe, expect, it, layer } from "@effect/vitest"
import { Deferred, Effect, Exit, Fiber, Latch, Scope } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Reservations from "../../../src/outbox/connection/Reservations.ts"
import type { Failure, Pool } from "../../../src/tables/connection/Pool.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { held, pass, started, stopTime } from "../stoppedTime.ts"
import { isolated, isStarted, outage, run, serverLayer, start, withSingleWrites } from "../support.ts"
import { defaults, setLimits } from "../timeLimits.ts"

/** A layer that reserves ahead in a pool, which serves its queue only when the test says so. */
const congested = Effect.gen(function* () {
  const queue: Array<Deferred.Deferred<void, Failure>> = []
  const counts = { served: 0, returned: 0 }
  const shared: Pool = Effect.gen(function* () {
    const turn = yield* Deferred.make<void, Failure>()
    queue.push(turn)
    yield* Deferred.await(turn)
    const number = ++counts.served
    yield* Effect.addFinalizer(() => Effect.sync(() => counts.returned++))
    return { number, run: () => Effect.succeed([]), abandon: () => "leave" as const }
  })
  const serve = (count: number, exit: Exit.Exit<void, Failure> = Exit.void) =>
    Effect.suspend(() => Effect.forEach(queue.splice(0, count), (turn) => Deferred.done(turn, exit)))
  yield* Effect.addFinalizer(() => serve(Infinity))
  const scope = yield* Scope.make()
  const { pool, request } = yield* Scope.provide(Reservations.make(shared), scope)
  const first = yield* Effect.forkChild(Effect.scoped(pool))
  yield* until(Effect.map(request, () => queue.length >= 4))
  yield* Effect.all([Scope.close(scope, Exit.void), serve(1), Fiber.join(first)])

  /** Starts a query at the end of the queue. It gives the number of its connection. */
  const query = (body: Effect.Effect<void, string> = Effect.void) =>
    Effect.gen(function* () {
      const before = queue.length
      const used = Effect.flatMap(pool, (connection) => Effect.as(body, Reflect.get(connection, "number")))
      const fiber = yield* Effect.forkChild(Effect.exit(Effect.scoped(used)))
      yield* until(() => queue.length > before)
      return Fiber.join(fiber)
    })
  const returned = (count: number) => until(() => counts.returned === count)
  return { query, returned, serve }
})

describe("a reservation", () => {
  it.live("goes back unused, or serves all queries that wait", () =>
    Effect.gen(function* () {
      const { query, returned, serve } = yield* congested
      yield* Effect.andThen(serve(1), returned(2))
      const results = [yield* query(), yield* query()]
      yield* Effect.andThen(serve(1), returned(3))
      expect(yield* Effect.all(results)).toEqual([Exit.succeed(3), Exit.succeed(3)])
    })
  )

  it.live("serves no query after one that has failed", () =>
    Effect.gen(function* () {
      const { query, returned, serve } = yield* congested
      const next = yield* Effect.andThen(query(Effect.fail("broken")), query())
      yield* Effect.all([serve(1), returned(2), serve(1)])
      expect(yield* next).toEqual(Exit.succeed(3))
    })
  )

  it.live("that fails ends only its own query", () =>
    Effect.gen(function* () {
      const { query, serve } = yield* congested
      const timeout = Exit.fail(new Outbox.DriverError({ cause: "timeout" }))
      const lucky = yield* query()
      yield* Effect.all([serve(1, timeout), serve(1)])
      expect(yield* lucky).toEqual(Exit.succeed(2))
      const unlucky = yield* query()
      yield* serve(Infinity, timeout)
      expect(Exit.isFailure(yield* unlucky)).toBe(true)
    })
  )

  it.live("is not ended by a query that the pool has refused earlier", () =>
    Effect.gen(function* () {
      const { query, returned, serve } = yield* congested
      const refused = yield* query()
      yield* Effect.andThen(serve(Infinity, Exit.fail(new Outbox.DriverError({ cause: "timeout" }))), refused)
      const results = [yield* query(), yield* query()]
      yield* Effect.all([serve(1), returned(2), serve(1)])
      expect(yield* Effect.all(results)).toEqual([Exit.succeed(2), Exit.succeed(2)])
    })
  )

  it.live("goes back at once if an earlier one has served its query", () =>
    Effect.gen(function* () {
      const { query, returned, serve } = yield* congested
      const [isRunning, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
      const slow = yield* query(Effect.andThen(isRunning.open, mayEnd.await))
      yield* Effect.andThen(serve(1), isRunning.await)
      // Only the first reservation of the set-up has gone back so far, and the slow query keeps the second.
      yield* returned(1 + (yield* serve(Infinity)).length)
      yield* mayEnd.open
      expect(yield* slow).toEqual(Exit.succeed(2))
    })
  )

  it.live("is made ahead only after an urgent query has waited long, and until the queue is gone", () =>
    Effect.gen(function* () {
      yield* stopTime
      const queue: Array<{ answer: () => Effect.Effect<void> }> = []
      const { pool, request } = yield* Reservations.make(held(queue, {}) as Pool)
      const query = started(Effect.scoped(pool))
      yield* Effect.all([request, query, pass(100), query, pass(100)])
      yield* Effect.all([queue[0]!.answer(), pass(200)])
      expect(queue.length).toBe(2)
      yield* Effect.all([request, pass(320)])
      expect(queue.length).toBe(4)
      for (const { answer } of queue) yield* answer()
      yield* pass(200)
      expect(queue.length).toBe(4)
    })
  )
})

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a layer with stuck notes", (it) => {
    it.effect("applies them although its pool's queue outlasts each query's timeout, and then frees the pool", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        yield* Effect.andThen(start([Outbox.table("users")]), isStarted)
        const heal = yield* outage
        yield* withSingleWrites(run("insert into users values (1)"))
        yield* setLimits({ query: defaults.query })
        let isBusy = true
        // The one connection needs six seconds for these callers.
        const caller = Effect.repeat(run("select pg_sleep(0.1)::text"), { while: () => isBusy })
        const callers = yield* Effect.forkChild(Effect.replicateEffect(caller, 60, { concurrency: "unbounded" }))
        yield* Effect.all([Effect.sleep(1), run("select"), heal, isStarted])
        isBusy = false
        yield* Fiber.join(callers)
        yield* Effect.scoped(sql.reserve)
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )
  })
)
