import { setImmediate } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { describe, expect, it } from "vitest"
import * as Freshness from "./lab/simulation/freshness.ts"
import { violations } from "./lab/simulation/invariants.ts"
import * as LateMessages from "./lab/simulation/lateMessages.ts"
import * as Scenario from "./lab/simulation/Scenario.ts"
import * as World from "./lab/simulation/World.ts"
import { run } from "./support/program.ts"
import { worldSeeds } from "./support/worlds.ts"

describe("the simulation", () => {
  it("breaks no invariant in 180 further worlds", async () => {
    const broken: Array<string> = []
    for (const seed of worldSeeds.more) {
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

  it('serves no outdated value with failover: "whenDown", even during a partition', async () => {
    for (let seed = 1; seed <= 6; seed++) {
      expect(violations(World.run(Freshness.whenDown(seed))), `seed ${seed}`).toEqual([])
      await setImmediate()
    }
  }, 900_000)

  // A node that heeds a `Settle` from before its pause loses entries in the worlds 13 and 17, and serves old values in
  // the worlds 71 and 185.
  it.each([
    { seed: 13, by: "frozen" },
    { seed: 17, by: "frozen" },
    { seed: 71, by: "frozen" },
    { seed: 185, by: "frozen" },
    { seed: 15, by: "cut" },
    { seed: 47, by: "cut" }
  ])("breaks no invariant if the end of a handoff is late, in the world $seed ($by)", ({ by, seed }) => {
    const { settle, ...world } = LateMessages.generate(seed)
    const history = World.run(world)
    const { _tag, until } = world.faults.at(-1)!
    const late = history.executions.find(({ handover }) => isDeepStrictEqual(handover, settle.handover))
    expect(_tag).toBe(by)
    expect(late?.time).toBeGreaterThanOrEqual(until)
    expect(violations(history)).toEqual([])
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
