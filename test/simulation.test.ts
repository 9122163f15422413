/** A few worlds of the simulation. `simulation.more.test.ts` has hundreds, and those with bursts. */
import { describe, expect, it } from "vitest"
import { noReadGetsWhatAWriteReplaced } from "./lab/simulation/invariants/fresh.ts"
import { violations } from "./lab/simulation/invariants.ts"
import * as Partitions from "./lab/simulation/partitions.ts"
import * as Scenario from "./lab/simulation/Scenario.ts"
import * as World from "./lab/simulation/World.ts"
import { worldSeeds } from "./support/worlds.ts"

describe("the simulation", () => {
  it.each(worldSeeds.quick)("breaks no invariant in the world %d", (seed) => {
    expect(violations(World.run(Scenario.generate(seed)))).toEqual([])
  })

  it.each([1, 2, 3])("ends an old value within about a second in the partitioned world %d", (seed) => {
    expect(violations(World.run(Partitions.generate(seed)))).toEqual([])
  })

  it("finds lasting old values if only the cut-off client has a roll call", () => {
    const isFound = [1, 2, 3].some((seed) => {
      const scenario = Partitions.generate(seed)
      // A client that never fails over has none, and is otherwise the same while it reaches all nodes.
      const clients = scenario.clients.map((plan, at) => (at === 0 ? plan : { ...plan, failover: "none" as const }))
      return noReadGetsWhatAWriteReplaced({ ...World.run({ ...scenario, clients }), scenario }).length > 0
    })
    expect(isFound).toBe(true)
  })

  it("repeats the same history for the same seed, to the last event", () => {
    const [one, two] = [1, 2].map(() => World.run(Scenario.generate(7), { trace: true }))
    expect(one?.trace.length).toBeGreaterThan(50)
    expect(two?.trace).toEqual(one?.trace)
    expect(two?.digest).toBe(one?.digest)
  })
})
