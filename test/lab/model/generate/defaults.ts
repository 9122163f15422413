/** Draws programs whose stores have default options, and hold written values beside loaded ones. */
import { listedTag, type Program, type Read, type Step, tagOfKey, type Write } from "../Program.ts"
import { type Draw, maybe } from "./draws.ts"
import type { Setting } from "./setting.ts"

export const firstDefaultSeed = 4_000_001

/** Each store is a `GhostDB.store` with only a TTL, and perhaps tags. */
export const withDefaultOptions = (setting: Setting): Setting => ({
  ...setting,
  stores: setting.stores.map(({ tags }) => ({ isNamed: true, ...(tags && { tags }) }))
})

/**
 * Ends a program with two keys outside any namespace. One is loaded, and one is written, perhaps while a tenant writes
 * both. Every client then reads them. Two loads also meet in the batch of a plain resolver, whose tags are then expired.
 * A tenant then expires the tags of a loaded and a written value, and removes the latter. At last, a job outside any
 * namespace removes what a tenant has loaded, and perhaps what it has put.
 */
export const withWrittenValues = (random: Draw, program: Program): Program => {
  const { int, pick } = random
  const at = Math.max(...program.steps.map(({ at }) => at), ...program.troubles.map(({ at }) => at)) + 12_000
  const [client, store] = [() => int(0, program.clients.length - 1), int(0, 2)]
  const step = (after: number, ...actions: Step["actions"]): Step => ({ at: at + after, client: client(), actions })
  const byTenant: Write = { do: pick(["putMany", "deleteMany"] as const), store, key: 0, withOther: true }
  const page = (key: number): Read => ({
    do: "getOrElse",
    store: 0,
    key,
    inner: [{ do: "getOrElse", store: 1, key: 0, dependsOn: "c", isInResolver: "plain" }]
  })
  const steps: ReadonlyArray<Step> = [
    step(0, { do: "flush" }),
    step(4000, { do: "getOrElse", store, key: 0, ...maybe(random, 0.5, () => ({ takes: 200 })) }),
    step(pick([4000, 4099, 4100, 4101]), { do: pick(["put", "add"] as const), store, key: 1 }),
    { ...step(4100, byTenant), namespace: "x" },
    ...program.clients.map((_, client) => ({
      ...step(8000, { do: "getMany", store, key: 0, withOther: true }),
      client
    })),
    step(8500, { do: "flush" }),
    step(12_000, { do: "fork", actions: [page(0)] }, page(1)),
    step(12_500, { do: "expireTags", tags: ["c"] }),
    step(16_000, { do: "getMany", store: 0, key: 0, withOther: true }),
    step(16_500, { do: "put", store, key: 1 }, { do: "getOrElse", store, key: 0 }),
    { ...step(17_000, { do: "expireTags", tags: [listedTag, tagOfKey(0), tagOfKey(1)] }), namespace: "x" },
    step(20_500, { do: "getMany", store, key: 0, withOther: true }),
    { ...step(21_000, { do: "delete", store, key: 1, meetsWritten: true }), namespace: "x" },
    { ...step(21_500, { do: "getOrElse", store, key: 0 }), namespace: "y" },
    step(28_000, { do: "delete", store, key: 0 }),
    { ...step(32_000, { do: "getOrElse", store, key: 0 }), namespace: "y" },
    ...(random.chance(0.5)
      ? []
      : [
          { ...step(32_500, { do: "put", store, key: 0 }), namespace: "y" as const },
          step(36_000, { do: "delete", store, key: 0, meetsWritten: true }),
          { ...step(36_500, { do: "get", store, key: 0 }), namespace: "y" as const }
        ])
  ]
  return { ...program, steps: [...program.steps, ...steps] }
}
