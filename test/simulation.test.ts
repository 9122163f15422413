/** A few worlds of the simulation. `simulation.more.test.ts` has hundreds, and those with bursts. */
import { describe, expect, it } from "vitest"
import { violations } from "./lab/simulation/invariants.ts"
import * as Scenario from "./lab/simulation/Scenario.ts"
import * as World from "./lab/simulation/World.ts"
import { worldSeeds } from "./support/worlds.ts"

describe("the simulation", () => {
  it.each(worldSeeds.quick)("breaks no invariant in the world %d", (seed) => {
    expect(violations(World.run(Scenario.generate(seed)))).toEqual([])
  })

  it("repeats the same history for the same seed, to the last event", () => {
    const [one, two] = [1, 2].map(() => World.run(Scenario.generate(7), { trace: true }))
    expect(one?.trace.length).toBeGreaterThan(50)
    expect(two?.trace).toEqual(one?.trace)
    expect(two?.digest).toBe(one?.digest)
  })
})
