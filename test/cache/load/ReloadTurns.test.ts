/** How many reads a key skips under `maxReloads`, so that another key gets its turn. */
import { expect, it } from "@effect/vitest"
import { ReloadTurns } from "../../../src/cache/load/ReloadTurns.ts"

/** Keys that share one permit. A second passes with each read. */
const contest = () => {
  const turns = new ReloadTurns()
  let now = 0
  const skips = (key: string) => {
    now += 1000
    return turns.skips(key, now)
  }
  /** Reads a key until it gets its turn, and gives the number of reads that it has skipped. */
  const skipped = (key: string) => {
    let count = 0
    while (count < 100 && skips(key)) count++
    return count
  }
  /** Reloads a key while others are refused. */
  const reload = (key: string, refused: ReadonlyArray<string>, hasFailed = false) => {
    const end = turns.begin(key)
    for (const other of refused) turns.refuse(other)
    end(hasFailed)
  }
  return { reload, skipped, skips, turns }
}

it.each([
  ["four reads at most if its own reloads succeed", false, [0, 1, 4, 4]],
  ["ever more reads if its own reloads fail", true, [1, 4, 16, 64]]
])("for a key that waits, another skips %s", (_, hasFailed, expected) => {
  const { reload, skipped } = contest()
  const round = () => {
    reload("popular", ["rare"], hasFailed)
    return skipped("popular")
  }
  expect(expected.map(round)).toEqual(expected)
})

it("a key skips no read for one that has had its turn", () => {
  for (const hasSkipped of [false, true]) {
    const { reload, skipped, skips } = contest()
    reload("popular", ["rare"], true)
    skipped("popular")
    reload("popular", ["rare"], true)
    if (hasSkipped) skips("popular")
    reload("rare", [])
    expect(skipped("popular")).toBe(0)
  }
})

it("a key skips no read for one that has waited less long than itself", () => {
  const { reload, skipped } = contest()
  reload("first", ["first", "second"], true)
  expect(skipped("first")).toBe(0)
})

it("the reads of one second count as one, so that a popular key does not use up its skips at once", () => {
  const { reload, skipped, turns } = contest()
  reload("popular", ["rare"], true)
  skipped("popular")
  reload("popular", ["rare"], true)
  expect(Array.from({ length: 10 }, () => turns.skips("popular", 60_000))).not.toContain(false)
})
