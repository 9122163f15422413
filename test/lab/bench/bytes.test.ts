/** The meter of allocated bytes, and the verdict on them. Neither needs a server. */
import { getHeapStatistics } from "node:v8"
import { describe, expect, it } from "vitest"
import { previous } from "../../support/releasedCode.ts"
import { rises } from "./bytes/rises.ts"
import { faultsOf, type Rise } from "./bytes/verdict.ts"
import { meterHeap } from "./calls/heap.ts"

describe("the verdict", () => {
  const faultsAt = (own: number, ...recorded: ReadonlyArray<Partial<Rise>>) =>
    faultsOf(
      [
        { label: "a hit", own, other: 1000 },
        { label: "a miss", own: 5000, other: 5000 }
      ],
      recorded.map((rise) => ({ line: "a hit", against: "2.0", upTo: 1.1, reason: "It checks more.", ...rise })),
      "2.0"
    )

  it.each([500, 1000, 1030])("accepts %i bytes in place of 1,000", (own) => {
    expect(faultsAt(own)).toEqual([])
  })

  it("reports a rise above 3 %", () => {
    expect(faultsAt(1031)).toEqual(['"a hit" allocates 1.031 times as much, and its limit is 1.03.'])
  })

  it("holds a line to its recorded gain", () => {
    const withGain = (own: number) => faultsOf([{ label: "a hit", own, other: 1000, gain: 0.8 }], [], "2.0")
    expect(withGain(820)).toEqual([])
    expect(withGain(830)).toEqual(['"a hit" allocates 0.830 times as much, and its limit is 0.824.'])
  })

  it("reports a line that has no figure", () => {
    expect(faultsAt(Number.NaN)).toHaveLength(1)
  })

  it("accepts a recorded rise, but only in its own line", () => {
    expect(faultsAt(1100, {})).toEqual([])
    expect(faultsAt(1100, { line: "a miss" })).toHaveLength(1)
  })

  it("reports a rise beyond its record", () => {
    expect(faultsAt(1101, {})).toEqual(['"a hit" allocates 1.101 times as much, and its limit is 1.1.'])
  })

  it("reports a record for another release, which excuses nothing", () => {
    expect(faultsAt(1050, { against: "1.0" })).toEqual([
      '"a hit" allocates 1.050 times as much, and its limit is 1.03.',
      'The rise of "a hit" is recorded against 1.0, and not 2.0.'
    ])
  })

  it("reports a record that names no line", () => {
    expect(faultsAt(1000, { line: "a hat" })).toEqual(['A rise is recorded for "a hat", which is no line.'])
  })
})

it("each recorded rise is against the previous release, and has a reason", () => {
  expect(rises.filter(({ against, reason }) => against !== previous || reason.trim() === "")).toEqual([])
})

it("the meter counts the bytes that garbage collections have freed", () => {
  const [arrays, bytesOfArray] = [80_000, 4000]
  const kept: Array<unknown> = []
  const before = getHeapStatistics().used_heap_size
  const allocated = meterHeap()
  // Each element takes eight bytes, and each array makes the one before it garbage.
  for (let at = 0; at < arrays; at++) kept[0] = new Array(bytesOfArray / 8)
  // The arrays' headers count too, and so do the unused ends of V8's pages.
  const ratio = allocated() / (arrays * bytesOfArray)
  expect(ratio).toBeGreaterThan(0.9)
  expect(ratio).toBeLessThan(1.25)
  expect(getHeapStatistics().used_heap_size - before).toBeLessThan((arrays * bytesOfArray) / 2)
})
