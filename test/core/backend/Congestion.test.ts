/** Which traffic is shed, on simulated links. The read timeout is 500 ms, and a cost is the time on the link. */
import { describe, expect, it } from "vitest"
import { type Options, type Outcome, Traffic } from "./traffic.ts"

/** The outcomes of the traffic that `plan` arranges. */
const simulate = (options: Options, plan: (traffic: Traffic) => void) => {
  const traffic = new Traffic(options)
  plan(traffic)
  return traffic.run()
}

const missesOf = (outcomes: ReadonlyArray<Outcome>) => outcomes.filter(({ isHit }) => !isHit)

const burst = (traffic: Traffic, length: number, cost: number, server = "a") => {
  for (let at = 0; at < length; at++) traffic.read({ server, cost })
}

const oneOf = (traffic: Traffic, servers: string) => servers[Math.floor(servers.length * traffic.random())]!

describe.each([1, 2, 3])("with the seed %i", (seed) => {
  describe.each([
    [360, 390],
    [470, 499]
  ])("a server that answers after %i to %i ms", (least, most) => {
    const distant = { seed, latency: (random: number) => least + (most - least) * random }
    const unevenTraffic = (traffic: Traffic) => {
      traffic.offer(40, [0, 40], () => burst(traffic, 1, 0.01))
      traffic.offer(1.5, [0, 40], () => burst(traffic, 100 * traffic.random(), 0.01))
    }

    it("loses no hit", async () => expect(missesOf(await simulate(distant, unevenTraffic)).length).toBe(0))

    it("gets all reads again within five seconds of an overload's end", async () => {
      const outcomes = await simulate(distant, (traffic) => {
        unevenTraffic(traffic)
        traffic.offer(300, [2, 8], () => burst(traffic, 1, 10))
      })
      const lastMiss = Math.max(...missesOf(outcomes).map(({ began }) => began))
      expect(lastMiss).toBeGreaterThan(7000)
      expect(lastMiss).toBeLessThan(13_000)
    })
  })

  describe("a job whose queue outlasts the timeout", () => {
    it("loses only the hits of a dead shard", async () => {
      const outcomes = await simulate({ seed, dead: "c" }, (traffic) =>
        traffic.job(120, [0, 30], () => ({ server: oneOf(traffic, "abc"), cost: 20 }))
      )
      expect(new Set(missesOf(outcomes).map(({ server }) => server))).toEqual(new Set(["c"]))
    })

    it.each([
      ["one shard", "a", 6, 150],
      ["two shards with drifting callers", "ab", 100, 20]
    ])("loses no hit on %s to bursts on a healthy shard", async (_, servers, callers, cost) => {
      const outcomes = await simulate({ seed }, (traffic) => {
        traffic.job(callers, [0, 60], () => ({ server: oneOf(traffic, servers), cost }))
        traffic.offer(1, [5, 60], () => burst(traffic, 100, 1, "c"))
      })
      expect(missesOf(outcomes).length).toBe(0)
    })

    it("loses no hit to the overload of another shard", async () => {
      const outcomes = await simulate({ seed }, (traffic) => {
        traffic.job(60, [0, 20], () => ({ server: "a", cost: 15 }))
        traffic.offer(300, [5, 15], () => burst(traffic, 1, 10, "b"))
      })
      expect(new Set(missesOf(outcomes).map(({ server }) => server))).toEqual(new Set(["b"]))
    })

    it("loses no hit to light traffic on its own server", async () => {
      const outcomes = await simulate({ seed }, (traffic) => {
        traffic.job(300, [0, 30], () => ({ server: "a", cost: 10 }))
        traffic.offer(30, [0, 30], () => burst(traffic, 1, 0.3))
      })
      expect(missesOf(outcomes).length).toBe(0)
    })
  })

  describe("one burst loses no hit", () => {
    it("if small reads gather behind it faster than its large values leave", async () => {
      const outcomes = await simulate({ seed }, (traffic) => {
        traffic.offer(120, [0, 6], () => burst(traffic, 1, 0.4))
        traffic.after(2000, () => burst(traffic, 40, 50))
      })
      expect(missesOf(outcomes).length).toBe(0)
    })

    it("if each of its reads leads to five more", async () => {
      const outcomes = await simulate({ seed }, (traffic) => {
        for (let list = 0; list < 500; list++) traffic.read({ server: "a", cost: 2 }, () => burst(traffic, 5, 1))
      })
      expect([outcomes.length, missesOf(outcomes).length]).toEqual([3000, 0])
    })
  })

  it("an overload that comes in waves stays shed between them", async () => {
    const outcomes = await simulate({ seed }, (traffic) => {
      traffic.offer(30, [0, 5], () => burst(traffic, 1, 10))
      for (let at = 0; at < 5000; at += 100) traffic.after(at, () => burst(traffic, 30, 10))
    })
    // By then the first queue has passed, and the first trial is still to come.
    const later = outcomes.filter(({ began }) => began > 3000)
    expect(Math.max(...later.map(({ began, ended }) => ended - began))).toBeLessThan(750)
  })

  describe.each([
    ["one server", "a"],
    ["a link that three servers share", "abc"]
  ])("an overload of %s", (_, servers) => {
    it.each([
      [2, 2],
      [3, 3],
      [10, 8]
    ])(
      "by the factor %i is shed before a read has waited for %i seconds, and ends as quickly",
      async (factor, longest) => {
        const outcomes = await simulate({ seed, linkOf: () => "shared" }, (traffic) => {
          const read = () => burst(traffic, 1, 10, oneOf(traffic, servers))
          traffic.offer(50, [0, 20], read)
          traffic.offer(100 * factor - 50, [2, 6], read)
        })
        const lastMiss = Math.max(...missesOf(outcomes).map(({ began }) => began))
        expect(Math.max(...outcomes.map(({ began, ended }) => ended - began))).toBeLessThan(1000 * longest)
        expect(lastMiss).toBeGreaterThan(5000)
        expect(lastMiss).toBeLessThan(6000 + 1000 * longest)
      }
    )
  })
})

describe("the guide's figures for an overload of four seconds, on a link that carries 100 reads a second", () => {
  const [start, end] = [2000, 6000]

  it.each([
    { factor: 3, opening: 0, shedBy: 1.3, hitsBy: 0.2 },
    { factor: 10, opening: 0, shedBy: 1, hitsBy: 6 },
    { factor: 30, opening: 0, shedBy: 1.4, hitsBy: 36 },
    { factor: 3, opening: 300, shedBy: 3.5, hitsBy: 10 }
  ])("hold for the factor $factor and an opening burst of $opening", async ({ factor, hitsBy, opening, shedBy }) => {
    // The delay depends on where in a tick of the breaker the overload begins.
    for (const offset of [0, 8, 16, 24]) {
      const outcomes = await simulate({ seed: 1 + offset }, (traffic) => {
        traffic.offer(50, [0, 8 + hitsBy], () => burst(traffic, 1, 10))
        traffic.after(start + offset, () => burst(traffic, opening, 10))
        traffic.offer(100 * factor - 50, [(start + offset) / 1000, end / 1000], () => burst(traffic, 1, 10))
      })
      const misses = missesOf(outcomes)
      const [firstMiss, lastMiss] = [misses[0]!.ended, Math.max(...misses.map(({ began }) => began))]
      expect(firstMiss - start - offset).toBeLessThan(1000 * shedBy)
      expect(lastMiss - end).toBeLessThan(1000 * hitsBy)
    }
  })
})
