/** The limit on the requests in flight to a node, on simulated links. The read timeout is 500 ms. */
import { describe, expect, it } from "vitest"
import { type Options, Traffic } from "../../core/backend/traffic.js"

/** The times at which those reads began that missed, and the longest wait of any read. */
const simulate = async (options: Options, plan: (traffic: Traffic) => void) => {
  const traffic = new Traffic({ ...options, areNodes: true })
  plan(traffic)
  const outcomes = await traffic.run()
  return {
    misses: outcomes.filter(({ isHit }) => !isHit).map(({ began }) => began),
    longestWait: Math.max(...outcomes.map(({ began, ended }) => ended - began))
  }
}

const read = (traffic: Traffic, cost: number) => traffic.read({ server: "a", cost })

describe.each([1, 2, 3])("with the seed %i", (seed) => {
  it.each<[string, Required<Options>["latency"]]>([
    ["300 ms", () => 300],
    ["430 ms", () => 430],
    ["20 to 480 ms at random", (random) => 20 + 460 * random],
    ["50 ms, rising to 480", (_, now) => 50 + (430 * (now % 2500)) / 2500]
  ])("a node that answers after %s holds back no read of uneven traffic", async (_, latency) => {
    const { longestWait, misses } = await simulate({ seed, latency }, (traffic) => {
      for (const [step, perSecond] of [5, 40, 150, 10, 200].entries())
        traffic.offer(perSecond, [2 * step, 2 * step + 2], () => read(traffic, 0.01))
    })
    expect(misses.length).toBe(0)
    expect(longestWait).toBeLessThan(1000)
  })

  it("a distant node gets all reads again within five seconds of a slow spell", async () => {
    const { misses } = await simulate({ seed, latency: () => 430 }, (traffic) =>
      traffic.offer(90, [0, 12], () => read(traffic, traffic.now < 3000 ? 33 : 0.01))
    )
    expect(misses.length).toBeGreaterThan(0)
    expect(Math.max(...misses)).toBeLessThan(8000)
  })

  it.each([3, 10, 30])("an overload by the factor %i is held back, so that it ends with its cause", async (factor) => {
    const { longestWait, misses } = await simulate({ seed }, (traffic) => {
      traffic.offer(25, [0, 10], () => read(traffic, 20))
      traffic.offer(50 * factor - 25, [2, 4], () => read(traffic, 20))
    })
    expect(misses.length).toBeGreaterThan(0)
    expect(Math.max(...misses)).toBeLessThan(5500)
    expect(longestWait).toBeLessThan(2500)
  })

  it.each([1.3, 10])(
    "values of mixed sizes that are never shed wait in the client, at the factor %d",
    async (factor) => {
      const traffic = new Traffic({ seed, areNodes: true, readTimeout: 60_000 })
      const mixed = () => read(traffic, -20 * Math.log(traffic.random()))
      traffic.offer(15, [0, 5], mixed)
      traffic.offer(50 * factor, [5, 5 + 26 / factor], mixed)
      const outcomes = await traffic.run()
      expect(Math.max(...outcomes.map(({ began, ended }) => ended - began))).toBeGreaterThan(4000)
      expect(traffic.longestRoundTrip).toBeLessThan(2500)
    }
  )
})
