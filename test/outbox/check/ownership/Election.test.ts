/** Which cache owns a queue, over hours and days. */
import * as FastCheck from "fast-check"
import { expect, it } from "vitest"
import * as Election from "../../../../src/outbox/check/ownership/Election.ts"

/** A check by a cache at some hour, while the caches in `running` have layers. Its address is its first letter, and `m…` is a `GhostDBMemory`. */
type Check = readonly [hour: number, cache: string, ...running: ReadonlyArray<string>]

const holdersAfter = (...checks: ReadonlyArray<Check>) => {
  let claim: Election.Ownership | undefined
  for (const [hour, id, ...caches] of checks) {
    const running = caches.map((cache) => ({ cache, seen: hour * 3.6e6 }))
    claim = Election.next(
      { claim, heir: null, running },
      id.startsWith("m")
        ? { id: Election.inProcess, memory: id, address: undefined, owns: (one) => one === Election.inProcess }
        : { id, address: id[0], owns: (one) => one === id },
      hour * 3.6e6,
      { remembered: claim, began: 0 }
    )
  }
  return claim?.holders.map(({ cache, memory }) => memory ?? cache).join()
}

it("a cache that has served for a week gets its ownership back after a weekend", () =>
  expect(holdersAfter([0, "prod"], [168, "prod"], [169, "laptop"], [220, "prod", "laptop"])).toBe("prod"))

it("a laptop that came first for a moment does not get it back on the next day", () =>
  expect(holdersAfter([0, "laptop"], [1, "prod"], [24, "laptop", "prod"])).toBe("laptop,prod"))

it("nor does it keep the ownership if it then stands in for a restart", () =>
  expect(holdersAfter([0, "laptop"], [1, "prod"], [24, "prod"], [24, "laptop"], [24, "prod", "laptop"])).toBe("prod"))

it("a former stand-in has no right against the cache to which the service has moved", () =>
  expect(holdersAfter([0, "nodes"], [0, "laptop"], [0, "nodes", "laptop"], [0, "redis"], [0, "laptop", "redis"])).toBe(
    "nodes,redis"
  ))

it("another cache at the owner's address gives the ownership back, and does not take it again", () =>
  expect(holdersAfter([0, "p1"], [0, "p2"], [0, "p1", "p2"], [0, "p2", "p1"])).toBe("p1"))

it("caches that have left are forgotten", () =>
  expect(holdersAfter([0, "a"], [0, Election.inProcess], [1, "b"], [3, "c"])).toBe("b,c"))

it("a cache that is emptied at each restart leaves a short list", () =>
  expect(holdersAfter(...Array.from({ length: 100 }, (_, at): Check => [at, `p${at}`]))?.split(",")).toHaveLength(8))

it("a GhostDBMemory keeps its ownership from another while it runs, and not from a cache on a server", () => {
  expect(holdersAfter([0, "m1"], [0, "m2", "m1"])).toBe("m1")
  expect(holdersAfter([0, "m1"], [0, "prod", "m1"], [0, "m1", "prod"])).toBe("prod")
})

it("any number of them cost no cache on a server its place", () => {
  const [servers, memories] = [[..."abcdefg"], ["m1", "m2", "m3"]]
  expect(holdersAfter(...[...servers, ...memories].map((id): Check => [0, id]))).toBe([...servers, "m3"].join())
})

it("caches on servers fare alike beside any number of them and beside tests", async () => {
  const caches = ["a1", "a2", "b", "c", "m1", "m2", "m3"]
  const check = FastCheck.tuple(FastCheck.nat(3), FastCheck.constantFrom(...caches), FastCheck.subarray(caches))
  const isAlike = (steps: ReadonlyArray<[pause: number, cache: string, running: Array<string>]>) => {
    let hour = 0
    const checks = steps.map(([pause, cache, running]): Check => {
      hour += pause
      return [hour, cache, ...running]
    })
    const ofTests = checks.map(
      ([hour, cache, ...running]): Check => [hour, cache.replace(/m\d/, Election.inProcess), ...running]
    )
    expect(holdersAfter(...checks)?.replace(/m\d/, Election.inProcess)).toBe(holdersAfter(...ofTests))
  }
  await FastCheck.assert(FastCheck.property(FastCheck.array(check, { maxLength: 30, size: "max" }), isAlike), {
    seed: 1,
    numRuns: 500
  })
})
