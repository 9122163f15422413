/** When a pool counts as stuck. A report too few is a deadlock, and one too many costs loads. */
// @ts-nocheck: The transactions have only the members that the watch uses.
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { vi } from "vitest"
import * as StuckPools from "../../../src/cache/flight/StuckPools.ts"
import { Standstill } from "../../../src/tables/driver/Standstill.ts"
import { pass, stopTime } from "../../outbox/stoppedTime.ts"

it.live("each new transaction gets its half second, and the watch ends only with the last", () =>
  Effect.gen(function* () {
    yield* stopTime
    const isFull = vi.fn(() => true)
    const [standstill, before] = [new Standstill(isFull), StuckPools.reports()]
    const [first, second] = [{ isIdle: true }, { isIdle: true }]
    standstill.add(first)
    yield* pass(450)
    standstill.add(second)
    standstill.delete(first)
    yield* pass(500)
    expect(StuckPools.reports()).toBe(before)
    yield* pass(100)
    expect(StuckPools.reports()).toBe(before + 1)
    standstill.delete(second)
    isFull.mockClear()
    yield* pass(700)
    expect(isFull).not.toHaveBeenCalled()
  })
)

it.live("a pool is stuck only while it is full and its transaction is idle", () =>
  Effect.gen(function* () {
    yield* stopTime
    const state = {}
    new Standstill(() => state.isFull).add(state)
    const reports = []
    for (const [isFull, isIdle] of [
      [true, false],
      [false, true],
      [true, true]
    ]) {
      const before = StuckPools.reports()
      Object.assign(state, { isFull, isIdle })
      yield* pass(700)
      reports.push(StuckPools.reports() > before)
    }
    expect(reports).toEqual([false, false, true])
  })
)
