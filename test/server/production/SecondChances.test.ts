import { expect, it } from "vitest"
import { SecondChances } from "../../../src/server/production/SecondChances.ts"

/** How many entries of that share of the node the next write may spare. */
const granted = (chances: SecondChances, share: number): number => {
  chances.beginWrite()
  return Array.from({ length: 1000 }).filter(() => chances.grant(share)).length
}

it("64 evictions earn one second chance, and a hit on a spared entry earns eight", () => {
  const chances = new SecondChances()
  expect(granted(chances, 1 / 1024)).toBe(0)
  chances.evicted(64 / 1024)
  expect(granted(chances, 1 / 1024)).toBe(1)
  chances.paidOff(1 / 1024)
  expect(granted(chances, 1 / 1024)).toBe(8)
})

it("earlier hits spare at most a quarter of the node", () => {
  const chances = new SecondChances()
  chances.paidOff(1)
  expect([granted(chances, 1 / 64), granted(chances, 1 / 64)]).toEqual([16, 0])
})

it("one write spares at most 256 entries, however small they are", () => {
  const chances = new SecondChances()
  chances.paidOff(1)
  expect([granted(chances, 1e-6), granted(chances, 1e-6)]).toEqual([256, 256])
})
