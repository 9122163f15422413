/** A search for a pool's backends does not trust what has changed during its query. `test/tables/driver/other-database` has real pools. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Writers from "../../../src/cache/transactions/Writers.ts"
import { checkInterval } from "../../../src/outbox/check/Health.ts"
import * as WrappedPools from "../../../src/outbox/check/WrappedPools.ts"
import * as TestClock from "../../support/TestClock.ts"

/** The warnings after some writes. Each search runs `meanwhile`, which gives the backends of the layer's database. */
const warningsAfter = (meanwhile: (state: { pids: Array<number>; identity: string }) => ReadonlyArray<number>) =>
  Effect.gen(function* () {
    const [state, warnings] = [{ pids: [100], identity: "old server" }, new Set<string>()]
    const writer = { backendPids: () => state.pids } as never
    Writers.all.clear()
    Writers.add(writer)
    const onWrite = yield* WrappedPools.make({
      query: () => Effect.sync(() => meanwhile(state).map((pid) => ({ pid: `${pid}` }))),
      health: { unhealthyWhile: () => {}, warn: (message: string) => Effect.sync(() => warnings.add(message)) },
      identity: () => state.identity
    } as never)
    for (const _ of [1, 2, 3, 4])
      yield* Effect.andThen(
        Effect.sync(() => onWrite(writer)),
        TestClock.adjust(checkInterval)
      )
    return warnings.size
  }).pipe(Effect.scoped)

it.effect("a connection that the pool closes during each search raises no alarm, as one that stays does", () =>
  Effect.gen(function* () {
    const replacing = (state: { pids: Array<number> }) => {
      state.pids = state.pids.map((pid) => pid + 1)
      return []
    }
    expect([yield* warningsAfter(replacing), yield* warningsAfter(() => [])]).toEqual([0, 1])
  })
)

it.effect("a backend that was found just before the layer moved is looked for again", () =>
  Effect.gen(function* () {
    const moving = (state: { identity: string }) => {
      const found = state.identity === "old server" ? [100] : []
      state.identity = "new server"
      return found
    }
    expect(yield* warningsAfter(moving)).toBe(1)
  })
)
