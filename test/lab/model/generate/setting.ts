/** Draws what a program runs on: its server, its stores and its clients. */
import type { ClientPlan, LayerPlan, NearPlan, Program, ServerPlan, StorePlan } from "../Program.ts"
import { type Draw, flag, maybe, several } from "./draws.ts"

export type Setting = Pick<Program, "clients" | "hasManyTags" | "server" | "stores" | "tenants">

/** How each option of a store is drawn, and in which share of the stores. A test compares the names with the package's. */
export const storeOptions: {
  readonly [Name in Exclude<keyof StorePlan, "isNamed" | "maxReloads" | "replacesStale">]-?: readonly [
    share: number,
    draw: (random: Draw) => NonNullable<StorePlan[Name]>
  ]
} = {
  prefix: [0.2, () => "é %:"],
  name: [0.2, () => "things"],
  key: [0.5, ({ pick }) => pick(["number", "struct", "arguments"] as const)],
  expiry: [0.85, () => "exact"],
  ttl: [
    0.85,
    (random) => ({ millis: random.pick([2000, 10_000, 3_600_000, 3_600_000]), ...flag(random, 0.3, "isFunction") })
  ],
  jitter: [0.1, () => 0.3],
  timeout: [0.15, ({ pick }) => pick([{ soft: 50 }, { hard: 100 }, { soft: 50, hard: 100 }])],
  lock: [0.2, () => true],
  onDecodeError: [0.3, () => "miss"],
  onOutage: [0.1, () => "fail"],
  transactional: [0.2, ({ chance }) => chance(0.5)],
  staleFor: [0.55, ({ pick }) => pick([3000, 60_000])],
  refreshAhead: [0.1, () => true],
  failure: [0.25, ({ pick }) => pick([2000, 60_000])],
  absenceTtl: [0.3, ({ pick }) => pick([2000, 60_000])],
  tags: [0.6, ({ pick }) => pick(["list", "list", "function"] as const)],
  extraTags: [0.15, () => "b"],
  clearable: [0.3, () => true],
  version: [0.15, ({ pick }) => pick(["auto", "by client"] as const)],
  inheritTags: [0.4, () => true],
  reloadBackoff: [0.3, () => 500],
  readTimeout: [0.15, () => 250],
  namespace: [0.5, ({ pick }) => pick(["common", "common", "required", "optional"] as const)],
  audit: [0.25, ({ pick }) => pick([300, 1500])]
}

const storeOf = (random: Draw): StorePlan =>
  Object.fromEntries(
    Object.entries(storeOptions).flatMap(([name, [share, draw]]) =>
      random.chance(share) ? [[name, draw(random)]] : []
    )
  )

export const nearOf = (random: Draw, mayListen: boolean): NearPlan => ({
  ...(mayListen && random.chance(0.8) ? { ttl: 60_000, listens: true } : { ttl: random.pick([1000, 3000]) }),
  ...flag(random, 0.1, "isTiny"),
  ...maybe(random, 0.5, () => ({ absenceTtl: random.pick([1000, 60_000]) })),
  ...flag(random, 0.3, "shareValues")
})

const clientOf = (random: Draw, tenants: Program["tenants"], mayListen: boolean): ClientPlan => {
  const layers = several(
    random.pick([0, 0, 1, 1, 2, 3]),
    (): LayerPlan =>
      random.weighted<LayerPlan>([
        [3, nearOf(random, mayListen)],
        [2, "count"],
        [1, "failOpen"]
      ])
  )
  // A near cache cannot tell tenants apart whose keys are renamed beneath it by the fiber.
  const lowest = tenants === "by fiber" ? layers.findLastIndex((layer) => typeof layer === "object") + 1 : 0
  return {
    layers: tenants === undefined ? layers : layers.toSpliced(random.int(lowest, layers.length), 0, "rename"),
    ...flag(random, 0.1, "failOpen"),
    ...maybe(random, 0.5, () => ({ failover: random.pick(["none", "whenDown"] as const) })),
    ...flag(random, 0.08, "isPerRequest")
  }
}

/** Which programs are drawn, and which servers and which code they may use. */
export interface Choices {
  readonly servers: ReadonlyArray<ServerPlan["kind"]>
  /** Whether no clients have the code of the previous release, one in some programs, or all. */
  readonly released: "none" | "some" | "all"
  /** Without this, there are programs of both kinds. */
  readonly kind?: "mixed" | "races" | undefined
}

export const settingOf = (random: Draw, { released, servers }: Choices): Setting => {
  const { chance, int, pick } = random
  // Far less can happen without a server.
  const kind = random.weighted(
    servers.map((kind) => [kind === "off" ? 0.1 : kind === "memory" ? 0.3 : 1, kind] as const)
  )
  const server: Program["server"] = {
    kind,
    ...(kind === "redis"
      ? { ...flag(random, 0.2, "refusesInfo"), ...flag(random, 0.15, "splitsGets") }
      : flag(random, 0.6, "isCluster"))
  }
  const isMixed = chance(0.15) && released === "some"
  const tenancy: Pick<Program, "tenants"> = maybe(random, 0.3, () => ({
    tenants: pick(["by wrapper", "by wrapper", "by fiber"] as const)
  }))
  const named = pick([0, 0.5, 1])
  const stores = several(3, () => ({ ...flag(random, named, "isNamed"), ...storeOf(random) }))
  // A channel costs requests for each second and node, which would be most of the work of a run.
  const listeners = pick("isCluster" in server ? [0, 0, 0, 1] : [0, 1, 1, 2])
  const clients = several(int(2, 3), (at): ClientPlan => {
    const client = clientOf(random, tenancy.tenants, at < listeners)
    return released === "all" || (isMixed && at === 0) ? { ...client, isReleased: true } : client
  })
  return { server, ...tenancy, stores, clients }
}

/** A channel makes requests all the time, so a program with one must not last long. */
export const isListening = ({ clients }: Setting): boolean =>
  clients.some(({ layers }) => layers.some((layer) => typeof layer === "object" && layer.listens))
