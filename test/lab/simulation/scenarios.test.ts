import { describe, expect, it } from "vitest"
import { violations } from "./invariants.ts"
import { scenarios } from "./scenarios.ts"
import * as World from "./World.ts"

describe("scenarios from real clusters", () => {
  it.each(scenarios)("$name", ({ broken, scenario }) => {
    for (const seed of [1, 2]) {
      const history = World.run(scenario(seed))
      expect(history.entries.length).toBeGreaterThan(0)
      expect({ seed, broken: broken(history), violations: violations(history) }).toEqual({
        seed,
        broken: [],
        violations: []
      })
    }
  })
})
