/** Draws faults by which a server misses a removal that no client remembers. */
import { type Action, listedTag, type Program, type Step, type Trouble, tagOfKey } from "../Program.ts"
import type { Draw } from "./draws.ts"

export const firstLostRemovalSeed = 9_000_001

/**
 * Ends a program with a loaded and a written value in each store. A client that then ends invalidates the loaded ones,
 * while Redis is about to lose that, or a node is out of the list. All clients read afterwards, twice, since one load must be enough.
 */
export const withLostRemovals = (random: Draw, program: Program): Program => {
  const { int, pick } = random
  const at = Math.max(...program.steps.map(({ at }) => at), ...program.troubles.map(({ at }) => at)) + 40_000
  const clients = [...program.clients, { layers: [], isPerRequest: true } as const]
  const inStores = (action: (store: number) => Action) => [0, 1, 2].map(action)
  const step = (after: number, client: number, actions: ReadonlyArray<Action>): Step => ({
    at: at + after,
    client,
    actions
  })
  const removal = (store: number): Action =>
    program.stores[store]?.tags === undefined || pick([true, false])
      ? { do: "delete", store, key: 0 }
      : { do: "expireTags", tags: [listedTag, tagOfKey(0)] }
  const reads = (after: number) =>
    clients.map((_, client) =>
      step(after + 100 * client, client, [
        ...inStores((store) => ({ do: pick(["get", "getOrElse"] as const), store, key: 0 })),
        ...inStores((store) => ({ do: "get", store, key: 1 }))
      ])
    )
  const steps = [
    step(0, int(0, clients.length - 1), [
      ...inStores((store) => ({ do: "getOrElse", store, key: 0 })),
      ...inStores((store) => ({ do: "put", store, key: 1 }))
    ]),
    step(3000, clients.length - 1, inStores(removal)),
    ...reads(6000),
    ...reads(12_000)
  ]
  const isRedis = program.server.kind === "redis"
  const fault: Trouble = isRedis
    ? { is: "restart", at: at + 4000, lasts: 100, loses: 2000 }
    : { is: "unlisted", at: at + 2000, lasts: 2000, node: int(0, 2) }
  const server = isRedis ? program.server : ({ ...program.server, isCluster: true } as const)
  return { ...program, server, clients, steps: [...program.steps, ...steps], troubles: [...program.troubles, fault] }
}
