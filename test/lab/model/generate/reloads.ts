/** Draws the options `maxReloads` and `replacesStale`, and pages of stale values whose reloads overlap or fail. */
import { effective, loadingWays, type Program, type Read, type Step, type StorePlan } from "../Program.ts"
import { type Draw, flag, maybe, several } from "./draws.ts"
import { isListening, type Setting } from "./setting.ts"

/** Only the seeds from this one on have these options and pages, and the writes of `retriedWrites.ts`. */
export const firstReloadSeed = 2_000_001

/** The option that `storeOptions` lacks, since a further draw there would change the programs of all seeds. */
export const limitOption = "maxReloads" satisfies keyof StorePlan

/** Most stores get stale values and the two options. They have one limit, because those of one name share it. */
export const withReloadOptions = (random: Draw, setting: Setting): Setting => {
  const { pick } = random
  const limit = pick([1, 1, 2])
  const stores = setting.stores.map(
    (store, at): StorePlan => ({
      ...store,
      ...maybe(
        random,
        at === 0 ? 1 : 0.5,
        () => ({ expiry: "exact", staleFor: pick([3000, 60_000, 60_000]) }) as const
      ),
      ...maybe(random, 0.6, () => ({ ttl: { ...store.ttl, millis: 2000 } })),
      ...maybe(random, 0.15, () => ({ timeout: { ...store.timeout, soft: 50 } })),
      ...maybe(random, 0.8, () => ({ failure: pick([0, 2000, 60_000]), ...flag(random, 0.75, "replacesStale") })),
      ...maybe(random, 0.7, () => ({ [limitOption]: limit }))
    })
  )
  return { ...setting, stores }
}

/** Ends a program with visits to a page of four keys of store 0, which have become stale. */
export const withStalePage = (random: Draw, program: Program): Program => {
  const { between, chance, int, pick } = random
  const { ttl } = effective(program.stores[0] ?? {})
  const [a, b] = [int(0, program.clients.length - 1), int(0, program.clients.length - 1)]
  const steps: Array<Step> = []
  let now = Math.max(...program.steps.map(({ at }) => at)) + 2000
  const add = (after: number, client: number, actions: Step["actions"], more?: Partial<Step>) => {
    now += Math.round(after)
    steps.push({ at: now, client, ...more, actions })
  }
  const keys = [0, 1, 2, 3]
  const tenants = program.tenants === undefined ? {} : ({ tenant: "both", callers: 2 } as const)
  const ways = [pick(loadingWays), "getOrElse"] as const
  const read = (key: number, takes: number): Read => ({ do: pick(ways), store: 0, key, takes })

  for (const key of keys) add(10, b, [{ do: "delete", store: 0, key }, read(key, 1)], tenants)
  if (ttl?.millis === 2000) now += 2200
  else for (const key of keys) add(100, b, [{ do: "expire", store: 0, key, keepStale: true }], tenants)

  const [fails, overlaps] = [pick([0, 0.4, 0.8]), chance(0.7)]
  // After such a long time, a reload is due again even if the last one has failed.
  const pauses = isListening(program) ? [400] : [400, 400, 7000]
  for (const _ of several(int(2, 3), () => 0)) {
    const client = pick([a, a, a, b])
    now += pick(pauses)
    for (const key of keys) {
      const one: Read = {
        ...read(key, overlaps ? pick([1, 80, 80]) : 1),
        ...flag(random, key < 2 ? 0.3 : 0, "withOther"),
        ...maybe(random, fails, () => ({ gives: "failure" }) as const)
      }
      add(overlaps ? pick([0, 0, 10]) : 200, client, [one], overlaps && chance(0.5) ? tenants : {})
    }
    const [key, keepStale] = [pick(keys), flag(random, 0.5, "keepStale")]
    if (chance(0.3))
      add(between(0, 80), b, [{ do: pick(["put", "delete", "expire"] as const), store: 0, key, ...keepStale }])
  }
  return { ...program, steps: [...program.steps, ...steps] }
}
