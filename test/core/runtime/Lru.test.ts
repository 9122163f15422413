import { expect, it } from "vitest"
import { Lru } from "../../../src/core/runtime/Lru.ts"
import * as Random from "../../lab/simulation/Random.ts"

it("holds and evicts what a plain list in the order of use would", () => {
  const [capacity, maxTotal] = [6, 20]
  const random = Random.make(1, "Lru")
  const [evicted, expected]: [Array<number>, Array<number>] = [[], []]
  const lru = new Lru<number, number>(
    capacity,
    maxTotal,
    (_, size) => size,
    (key) => evicted.push(key)
  )
  let list: Array<[key: number, size: number]> = []
  const total = () => list.reduce((sum, [, size]) => sum + size, 0)
  for (let step = 0; step < 3000; step++) {
    const key = random.int(0, 9)
    const [held, others] = [list.find(([one]) => one === key), list.filter(([one]) => one !== key)]
    const action = random.pick(["set", "set", "set", "use", "get", "delete", random.chance(0.1) ? "clear" : "sweep"])
    if (action === "set") {
      const size = random.chance(0.05) ? maxTotal + 1 : random.int(0, 8)
      expect(lru.set(key, size)).toBe(size <= maxTotal)
      list = size <= maxTotal ? [...others, [key, size]] : others
      while (list.length > capacity || total() > maxTotal) expected.push(list.shift()![0])
    } else if (action === "use") {
      expect(lru.use(key)).toBe(held?.[1])
      if (held !== undefined) list = [...others, held]
    } else if (action === "get") expect(lru.get(key)).toBe(held?.[1])
    else if (action === "delete") {
      expect(lru.delete(key)).toBe(held !== undefined)
      list = others
    } else if (action === "sweep") {
      for (const [one, size] of lru) if (size % 4 === 0) lru.delete(one)
      list = list.filter(([, size]) => size % 4 !== 0)
    } else {
      lru.clear()
      list = []
    }
    expect([[...lru], lru.size, lru.total]).toEqual([list, list.length, total()])
  }
  expect(evicted).toEqual(expected)
  expect(evicted.length).toBeGreaterThan(100)
})
