/** A few worlds of the simulation. `simulation.more.test.ts` has hundreds, and those with bursts. */
import { describe, expect, it } from "vitest"
import * as Defaults from "./lab/simulation/defaults.ts"
import { violations } from "./lab/simulation/invariants.ts"
import * as Partitions from "./lab/simulation/partitions.ts"
import * as Scenario from "./lab/simulation/Scenario.ts"
import * as Turns from "./lab/simulation/turns.ts"
import * as World from "./lab/simulation/World.ts"
import { worldSeeds } from "./support/worlds.ts"

describe("the simulation", () => {
  it.each(worldSeeds.quick)("breaks no invariant in the world %d", (seed) => {
    expect(violations(World.run(Scenario.generate(seed)))).toEqual([])
  })

  it.each([1, 2, 3])("ends an old value within about a second in the partitioned world %d", (seed) => {
    expect(violations(World.run(Partitions.generate(seed)))).toEqual([])
  })

  it.each([1, 2, 3])("applies each write once, and flushes honestly, in the default world %d", (seed) => {
    expect(violations(World.run(Defaults.generate(seed)))).toEqual([])
  })

  it.each([1, 2, 3, 4, 5, 6])("keeps the last write in the world of turns %d", (seed) => {
    expect(violations(World.run(Turns.generate(seed)))).toEqual([])
  })

  it("repeats the same history for the same seed, to the last event", () => {
    const [one, two] = [1, 2].map(() => World.run(Scenario.generate(7), { trace: true }))
    expect(one?.trace.length).toBeGreaterThan(50)
    expect(two?.trace).toEqual(one?.trace)
    expect(two?.digest).toBe(one?.digest)
  })
})
