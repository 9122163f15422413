import { setImmediate } from "node:timers/promises"
import { describe, expect, it } from "vitest"
import * as Freshness from "./lab/simulation/freshness.js"
import { violations } from "./lab/simulation/invariants.js"
import * as Scenario from "./lab/simulation/Scenario.js"
import * as World from "./lab/simulation/World.js"
import { run } from "./support/program.js"

/** The first `count` seeds whose worlds have `from` to `to` operations. */
const seedsOf = (count: number, from: number, to: number): ReadonlyArray<number> => {
  const seeds: Array<number> = []
  for (let seed = 1; seeds.length < count; seed++) {
    const { length } = Scenario.generate(seed).operations
    if (length >= from && length <= to) seeds.push(seed)
  }
  return seeds
}

/** The cost of a world grows with its operations: many small ones, and some with bursts. */
const seeds = [...seedsOf(190, 0, 16), ...seedsOf(10, 80, 250)]

describe("the simulation", () => {
  it("breaks no invariant in 200 worlds", async () => {
    const broken: Array<string> = []
    for (const seed of seeds) {
      const history = World.run(Scenario.generate(seed))
      for (const { details, invariant } of violations(history)) {
        broken.push(...details.map((detail) => `seed ${seed}, ${invariant}: ${detail}`))
      }
      // A world runs without a pause: let other work of this process run between two of them.
      await setImmediate()
    }
    expect(broken).toEqual([])
  }, 900_000)

  it("gives no read what a finished write had replaced, in any process", async () => {
    const broken: Array<string> = []
    let reads = 0
    for (let seed = 1; seed <= 25; seed++) {
      const history = World.run(Freshness.generate(seed))
      reads += history.seen.reads.length
      for (const { details, invariant } of violations(history)) {
        broken.push(...details.map((detail) => `seed ${seed}, ${invariant}: ${detail}`))
      }
      await setImmediate()
    }
    expect(broken).toEqual([])
    expect(reads).toBeGreaterThan(1000)
  }, 900_000)

  it(`needs no partition as an excuse with failover: "whenDown"`, async () => {
    for (let seed = 1; seed <= 6; seed++) {
      expect(violations(World.run(Freshness.whenDown(seed))), `seed ${seed}`).toEqual([])
      await setImmediate()
    }
  }, 900_000)

  it("repeats the same history for the same seed, to the last event", () => {
    const [one, two] = [1, 2].map(() => World.run(Scenario.generate(7), { trace: true }))
    expect(one?.trace.length).toBeGreaterThan(50)
    expect(two?.trace).toEqual(one?.trace)
    expect(two?.digest).toBe(one?.digest)
  })

  it("runs the same with and without a trace", () => {
    for (const seed of [7, 11, 134]) {
      const [plain, traced] = [false, true].map((trace) => World.run(Scenario.generate(seed), { trace }))
      expect(traced?.events).toBe(plain?.events)
      expect(traced?.digest).toBe(plain?.digest)
    }
  })

  it("repeats the same history in another process", async () => {
    const here = World.run(Scenario.generate(11), { trace: true })
    const there = await run("simulation", { args: ["--seed", "11", "--trace"] })
    expect(there.split("\n").slice(0, here.trace.length)).toEqual(here.trace)
    expect(there).toContain(`digest ${here.digest.toString(16)}`)
  })
})
