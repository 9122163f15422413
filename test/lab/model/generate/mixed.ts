/**
 * Draws calls and troubles at random. Each program takes a few of the features and uses them often. One with all of them
 * at once would disturb every entry so much that the judges could demand little.
 */
import {
  type Action,
  effective,
  isRemoval,
  listedTag,
  loadingWays,
  lookingWays,
  type Program,
  type Read,
  recoveryTime,
  type Step,
  type Trouble,
  tagOfKey,
  unstorables,
  writingWays
} from "../Program.ts"
import { type Draw, flag, maybe, several, someOf } from "./draws.ts"
import { isListening, type Setting } from "./setting.ts"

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
  const [callTags, dependsOn, timesOut] = [share(0.2), share(0.3), share(0.15)]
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
    ...maybe(random, isUnkept, () => ({ gives: pick(unstorables) })),
    ...maybe(random, isAbsent, () => ({ gives: "absence" }) as const),
    ...maybe(random, fails, () => ({ gives: "failure" }) as const),
    ...maybe(random, callTags, () => ({ extraTag: pick(tags) })),
    ...maybe(random, dependsOn, () => ({ dependsOn: pick(tags) })),
    ...maybe(random, store < 2 ? nests : 0, () => ({
      inner: several(pick([1, 1, 2]), () => {
        const inner = {
          ...read(int(store + 1, 2)),
          ...maybe(random, timesOut, () => ({ givesUpAfter: pick([3, 50]) }))
        }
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
    const gives = maybe(random, 2 * isUnkept, () => ({ gives: pick(unstorables) }))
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
    if (all.every(isRemoval) && chance(0.3))
      return [
        { do: "transaction", isPipeline: true, actions: all, takes: pick([1, 30]), ...flag(random, 0.2, "rollsBack") }
      ]
    if (!chance(2 * transacts)) return all
    const body: ReadonlyArray<Action> = chance(0.3) ? [{ do: "transaction", actions: all }] : all
    const actions = [...body, ...(chance(0.4) ? [read(pick(stores))] : [])]
    return [{ do: "transaction", actions, takes: pick([1, 30]), ...flag(random, 0.2, "rollsBack") }]
  }
  return { change, keys, read: () => read(pick(stores)), stores }
}

const troubleOf = (
  random: Draw,
  { clients, server, stores }: Setting,
  near: Step,
  used: ReadonlyArray<number>
): Trouble => {
  const { int, pick } = random
  const [client, store, key] = [pick([near.client, int(0, clients.length - 1)]), pick(used), pick([0, 0, 1])]
  const at = near.at + pick([-20, -20, 0.4, 3, 50])
  const where = { at, ...maybe(random, server.isCluster ? 0.8 : 0, () => ({ node: int(0, 2) })) }
  const lasts = pick([30, 500, 3000, 3000, 6000])
  const isForeignRead = server.kind === "redis" && effective(stores[store] ?? {}).onDecodeError === "miss"
  return random.weighted<Trouble>([
    [3, { ...where, is: "eviction", tag: pick(tags) }],
    [2, { ...where, is: "eviction", ...pick([{ store, key }, { store }, {}]) }],
    [isForeignRead ? 1 : 0, { at, is: "foreign text", store, key }],
    [1, { ...where, is: "reset" }],
    [2, { ...where, is: "cut", lasts, client }],
    [2, { ...where, is: "lag", lasts, client, delay: pick([10, 60]) }],
    [2, { at, is: "pause", lasts, client }],
    [2, { ...where, is: "restart", lasts }],
    [2, { ...where, is: "restart", lasts, loses: pick([100, 3000]) }]
  ])
}

export const mixed = (random: Draw, setting: Setting): Omit<Program, "seed"> => {
  const { chance, int, pick } = random
  const { clients, tenants } = setting
  const actions = actionsOf(random)
  // Many faults need several calls of one process.
  const isBusy = pick([0, 0.6, 0.8])
  const who = () => ({
    client: chance(isBusy) ? 1 : int(0, clients.length - 1),
    ...maybe(random, tenants ? 0.4 : 0, () => ({ tenant: pick([1, 1, "both"] as const) }))
  })
  const long = isListening(setting) ? [] : pick([[], [7000], [7000], [70_000, 2_000_000]])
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
    troubleOf(random, setting, pick(steps), actions.stores)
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
      return { at, client, actions: [last] }
    })
  const closing = round()
  closing.push({ at: at + 100, ...who(), actions: actions.change() })
  at += 1200
  closing.push(...round())
  return { ...setting, steps: [...steps, ...closing], troubles }
}
