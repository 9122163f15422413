/** A poll from the start of the queues can be too slow to end, behind a long transaction. The other polls go on. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Effect } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Clocks from "../../support/Clocks.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import {
  becomesHealthy,
  cached,
  fill,
  isolated,
  isRemoved,
  ofUsers,
  run,
  serverLayer,
  start,
  users
} from "../support.ts"
import { defaults, withLimits } from "../timeLimits.ts"

/** Starts a layer whose reads from the start fail after four seconds while `state.isSlow`, and whose clock can skip time. */
const startWith = (isSlow: boolean) =>
  Effect.gen(function* () {
    const [sql, real] = [yield* SqlClient.SqlClient, yield* Clock.Clock]
    const state = { isSlow, sweeps: 0, polls: 0, skipped: 0 }
    const reserve = Effect.map(sql.reserve, (connection) => ({
      executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
        const isSweep = /"low":0,|"high":"-1"/.test(String(parameters[0]))
        if (isSweep && state.isSlow) state.skipped += 4
        if (isSweep) state.sweeps++
        else if (/as snapshot|'poll'/.test(text)) state.polls++
        return connection.executeUnprepared(isSweep && state.isSlow ? "select timed_out" : text, parameters, undefined)
      }
    }))
    const clock = Clocks.make({
      wall: Date.now,
      monotonic: () => real.monotonicTimeNanosUnsafe() + BigInt(state.skipped) * 1_000_000_000n,
      sleep: (time) => real.sleep(time)
    })
    const started = Effect.provideService(start([ofUsers()]), SqlClient.SqlClient, { ...sql, reserve } as never)
    yield* Effect.provideService(started, Clock.Clock, clock)
    yield* until(Effect.sync(() => state.sweeps > 0))
    /** Skips so many seconds, and waits for two more polls. */
    const skip = (seconds: number) =>
      Effect.suspend(() => {
        const { polls } = state
        state.skipped += seconds
        return until(Effect.sync(() => state.polls > polls + 2))
      })
    return { state, skip }
  })

const isInvalidated = (id: number) =>
  Effect.all([fill(users, [id]), run(`insert into users values (${id})`), isRemoved(id)])

describe.skipIf(!isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a sweep that fails", (it) => {
    it.effect("stops neither the polls nor awaitApplied, and is tried less and less often", () =>
      Effect.gen(function* () {
        const { skip, state } = yield* startWith(false)
        yield* isInvalidated(1)
        Object.assign(state, { isSlow: true, sweeps: 0 })
        yield* skip(60)
        assert.isAbove(state.sweeps, 0)
        yield* Effect.all([isInvalidated(2), Outbox.awaitApplied])
        for (let turn = 0; turn < 5; turn++) yield* skip(60)
        const { sweeps } = state
        yield* skip(10)
        assert.strictEqual(state.sweeps, sweeps)
      }).pipe(isolated())
    )

    it.effect(
      "leaves a starting layer its new records, and the layer does not pass for having applied the older ones",
      () =>
        Effect.gen(function* () {
          yield* Effect.all([run(Outbox.migration([ofUsers()]), "insert into users values (1)"), fill(users, [1])])
          const { skip, state } = yield* startWith(true)
          yield* isInvalidated(2)
          assert.strictEqual(
            (yield* withLimits({ progress: 200 }, Effect.flip(Outbox.awaitApplied)))._tag,
            "NotApplied"
          )
          yield* withLimits({ lag: defaults.lag }, Effect.andThen(skip(6), becomesHealthy("users", false)))
          assert.deepStrictEqual(yield* cached(users, [1]), [1])

          state.isSlow = false
          yield* Effect.all([skip(60), isRemoved(1), Outbox.awaitApplied, becomesHealthy("users")])
        }).pipe(isolated())
    )
  })
)
