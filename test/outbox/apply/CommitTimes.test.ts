/** The bound of a transaction's commit time, by recent snapshots. */
import { expect, it } from "@effect/vitest"
import { CommitTimes } from "../../../src/outbox/apply/CommitTimes.ts"

const upTo = (next: number, ...running: ReadonlyArray<number>) => ({ next, running })

it("a transaction has committed after the last snapshot in which it was open", () => {
  const times = new CommitTimes()
  times.add(upTo(10), 0)
  times.add(upTo(20, 15), 1000)
  times.add(upTo(30), 2000)
  expect([5, 12, 15, 25, 35, 50].map((xid) => times.notBefore(upTo(40), xid))).toEqual([
    -Infinity,
    0,
    1000,
    1000,
    2000,
    -Infinity
  ])
})

it("frequent snapshots do not push out those of the last half minute, and old ones are forgotten", () => {
  const times = new CommitTimes()
  for (let at = 0; at <= 120_000; at += 10) times.add(upTo(at), at)
  const boundOf = (xid: number) => times.notBefore(upTo(130_000), xid)
  expect(boundOf(120_000)).toBe(120_000)
  expect(boundOf(90_000)).toBeGreaterThanOrEqual(89_500)
  expect(boundOf(90_000)).toBeLessThanOrEqual(90_000)
  expect(boundOf(30_000)).toBe(-Infinity)
})
