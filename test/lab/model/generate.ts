/**
 * The program of a seed. Each program draws a few of the features and uses them often. One with all of them at once would
 * disturb every entry so much that the judges could demand little.
 */
import * as Random from "../simulation/Random.js"
import {
  type Action,
  type ClientPlan,
  type LayerPlan,
  listedTag,
  loadingWays,
  lookingWays,
  type NearPlan,
  type Program,
  type Read,
  type ServerPlan,
  type Step,
  type StorePlan,
  type Trouble,
  tagOfKey,
  writingWays
} from "./Program.js"
import { recoveryTime } from "./reference.js"

type Draw = Random.Random

/** How each option of a store is drawn, and in which share of the stores. A test compares the names with the package's. */
export const storeOptions: {
  readonly [Name in keyof StorePlan]-?: readonly [share: number, draw: (random: Draw) => NonNullable<StorePlan[Name]>]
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
  reloadBackoff: [0.3, () => 500]
}

const maybe = <A extends object>(random: Draw, share: number, draw: () => A): A | Record<never, never> =>
  random.chance(share) ? draw() : {}

const flag = <Name extends string>(random: Draw, share: number, name: Name): { readonly [Key in Name]?: true } =>
  (random.chance(share) ? { [name]: true } : {}) as { readonly [Key in Name]?: true }

/** Some of the values, and at least one. */
const someOf = <A>(random: Draw, values: ReadonlyArray<A>, share: number): ReadonlyArray<A> => [
  random.pick(values),
  ...values.filter(() => random.chance(share))
]

const several = <A>(count: number, draw: (at: number) => A): Array<A> =>
  Array.from({ length: count }, (_, at) => draw(at))

const storeOf = (random: Draw): StorePlan =>
  Object.fromEntries(
    Object.entries(storeOptions).flatMap(([name, [share, draw]]) =>
      random.chance(share) ? [[name, draw(random)]] : []
    )
  )

const nearOf = (random: Draw, mayListen: boolean): NearPlan => ({
  ...(mayListen && random.chance(0.8) ? { ttl: 60_000, listens: true } : { ttl: random.pick([1000, 3000]) }),
  ...flag(random, 0.1, "isTiny"),
  ...maybe(random, 0.3, () => ({ absenceTtl: random.pick([1000, 60_000]) })),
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

const tags = [listedTag, listedTag, "b", tagOfKey(0), tagOfKey(1), "unused"]

/** Draws the actions of one program. */
const actionsOf = (random: Draw) => {
  const { chance, int, pick } = random
  const share = (often: number) => (chance(0.5) ? often : 0)
  const [nests, fails, isAbsent, isUnkept, keepsStale, transacts, looks] = [
    share(0.7),
    share(0.3),
    share(0.2),
    share(0.15),
    share(0.7),
    share(0.25),
    share(0.2)
  ]
  const [callTags, dependsOn] = [share(0.2), share(0.3)]
  const stores = nests > 0 ? [0, 0, 1, 2] : pick([[0], [0], [0, 1]])
  const keys = pick([[0], [0, 1]])
  const loading = someOf(random, loadingWays, 0.3)
  const writes = someOf(
    random,
    [
      ...writingWays,
      "refresh",
      "expireTags",
      "expireTags",
      "expireTags",
      "clear",
      "expireAll",
      "delete",
      "expire"
    ] as const,
    0.15
  )

  const read = (store: number, way: Read["do"] = pick(chance(looks) ? lookingWays : loading)): Read => ({
    do: way,
    store,
    key: pick(keys),
    ...flag(random, 0.4, "withOther"),
    takes: pick([1, 5, 20, 200, 1500]),
    ...maybe(random, isUnkept, () => ({ gives: "a value not worth keeping" }) as const),
    ...maybe(random, isAbsent, () => ({ gives: "absence" }) as const),
    ...maybe(random, fails, () => ({ gives: "failure" }) as const),
    ...maybe(random, callTags, () => ({ extraTag: pick(tags) })),
    ...maybe(random, dependsOn, () => ({ dependsOn: pick(tags) })),
    ...maybe(random, store < 2 ? nests : 0, () => ({
      inner: several(pick([1, 1, 2]), () => {
        const inner = read(int(store + 1, 2))
        return chance(transacts / 4) ? ({ do: "transaction", actions: [inner] } as const) : inner
      })
    }))
  })

  const write = (store: number): Action => {
    const way = pick(writes)
    const keepStale = flag(random, keepsStale, "keepStale")
    if (way === "refresh") return read(store, way)
    if (way === "expireTags")
      return { do: way, tags: [...new Set(several(pick([1, 1, 2]), () => pick(tags)))], ...keepStale }
    if (way === "clear" || way === "expireAll") return { do: way, store, ...keepStale }
    const gives = maybe(random, 2 * isUnkept, () => ({ gives: "a value not worth keeping" }) as const)
    return { do: way, store, key: pick(keys), ...flag(random, 0.4, "withOther"), ...keepStale, ...gives }
  }

  /** A careful writer invalidates the parts first, and then what is made of them. */
  const change = (): ReadonlyArray<Action> => {
    if (chance(0.02)) return [{ do: "flush" }]
    const all =
      nests > 0 && chance(0.6)
        ? pick([
            [1, 0],
            [2, 0],
            [2, 1],
            [2, 1, 0]
          ]).map(write)
        : [write(pick(stores))]
    if (!chance(2 * transacts)) return all
    return [
      { do: "transaction", actions: [...all, ...(chance(0.4) ? [read(pick(stores))] : [])], takes: pick([1, 30]) }
    ]
  }
  return { change, keys, read: () => read(pick(stores)), stores }
}

const troubleOf = (
  random: Draw,
  { clients, server, stores }: Pick<Program, "clients" | "server" | "stores">,
  near: Step,
  used: ReadonlyArray<number>
): Trouble => {
  const { int, pick } = random
  const [client, store, key] = [pick([near.client, int(0, clients.length - 1)]), pick(used), pick([0, 0, 1])]
  const at = near.at + pick([-20, -20, 0.4, 3, 50])
  const where = { at, ...maybe(random, server.isCluster ? 0.8 : 0, () => ({ node: int(0, 2) })) }
  const lasts = pick([30, 500, 3000, 3000, 6000])
  const isForeignRead = server.kind === "redis" && stores[store]?.onDecodeError === "miss"
  return random.weighted<Trouble>([
    [3, { ...where, is: "eviction", tag: pick(tags) }],
    [2, { ...where, is: "eviction", ...pick([{ store, key }, { store }, {}]) }],
    [isForeignRead ? 1 : 0, { at, is: "foreign text", store, key }],
    [1, { ...where, is: "reset" }],
    [2, { ...where, is: "cut", lasts, client }],
    [2, { at, is: "pause", lasts, client }],
    [2, { ...where, is: "restart", lasts }],
    [2, { ...where, is: "restart", lasts, loses: pick([100, 3000]) }]
  ])
}

/** Which servers and which code the programs may use. */
export interface Choices {
  readonly servers: ReadonlyArray<ServerPlan["kind"]>
  /** Whether no clients have the code of the last release, one in some programs, or all. */
  readonly released: "none" | "some" | "all"
}

export const generate = (seed: number, { released, servers }: Choices): Program => {
  const random = Random.make(seed, "model")
  const { chance, int, pick } = random
  const kind = pick(servers)
  const server: Program["server"] = {
    kind,
    ...(kind === "redis"
      ? { ...flag(random, 0.2, "refusesInfo"), ...flag(random, 0.15, "splitsGets") }
      : flag(random, 0.6, "isCluster"))
  }
  // The last release has known faults behind wrappers and proxies, which would hide those of the sources.
  const isMixed = chance(0.15) && released === "some" && server.splitsGets !== true
  const tenancy: Pick<Program, "tenants"> = maybe(random, isMixed ? 0 : 0.3, () => ({
    tenants: pick(["by wrapper", "by wrapper", "by fiber"] as const)
  }))
  const stores = several(3, () => storeOf(random))
  // A channel costs requests for each second and node, which would be most of the work of a run.
  const listeners = pick("isCluster" in server ? [0, 0, 0, 1] : [0, 1, 1, 2])
  const clients = several(int(2, 3), (at): ClientPlan => {
    const client = clientOf(random, tenancy.tenants, at < listeners)
    if (isMixed && at === 0) return { layers: [], isReleased: true }
    return released === "all" ? { ...client, isReleased: true } : client
  })

  const actions = actionsOf(random)
  // Many faults need several calls of one process.
  const isBusy = pick([0, 0.6, 0.8])
  const who = () => ({
    client: chance(isBusy) ? 1 : int(0, clients.length - 1),
    ...maybe(random, tenancy.tenants ? 0.4 : 0, () => ({ tenant: pick([1, 1, "both"] as const) }))
  })
  const isListening = clients.some(({ layers }) => layers.some((layer) => typeof layer === "object" && layer.listens))
  const long = isListening ? [] : pick([[], [7000], [7000], [70_000, 2_000_000]])
  const gaps = [
    ...pick([
      [0, 0.3, 1, 3, 30, 300, 2500],
      [1, 30, 100, 100, 300, 1200],
      [0, 0.3, 10, 100, 100, 300]
    ]),
    ...long
  ]
  const changes = pick([0.1, 0.25, 0.4])
  const batches = pick([0, 0, 0, 0.5])
  let at = 100
  const steps = several(int(8, 30), (): Step => {
    at += pick(gaps)
    return {
      at,
      ...who(),
      ...maybe(random, 0.25, () => ({ callers: pick([2, 2, 4]) })),
      ...flag(random, batches, "isBatched"),
      ...maybe(random, 0.04, () => ({ givesUpAfter: pick([1, 10, 100]) })),
      actions: chance(changes) ? actions.change() : [actions.read()]
    }
  })
  const troubles = several(pick([0, 0, 1, 1, 2, 3]), () =>
    troubleOf(random, { clients, server, stores }, pick(steps), actions.stores)
  ).sort((a, b) => a.at - b.at)

  // When all is over, each client reads an entry, before and after one more change.
  at = Math.max(
    at + 500,
    ...troubles.map((trouble) => trouble.at + ("lasts" in trouble ? trouble.lasts : 0) + recoveryTime + 100)
  )
  const last: Read = { do: "getOrElse", store: pick(actions.stores), key: pick(actions.keys) }
  const round = () =>
    [...clients.keys()].map((client): Step => {
      at += 250
      return { at, client, isClosing: true, actions: [last] }
    })
  const closing = round()
  closing.push({ at: at + 100, ...who(), isClosing: true, actions: actions.change() })
  at += 1200
  closing.push(...round())
  return { seed, server, ...tenancy, stores, clients, steps: [...steps, ...closing], troubles }
}
