/** Worlds of clients that only read and change values through the cache, in every way: some begin late, and know of no write. */
import { familyOf, isSweeping, keyCount } from "../fresh/ways.ts"
import * as Random from "./Random.ts"
import {
  type ClientPlan,
  clientPlans,
  type Fault,
  faultsOf,
  healedOperations,
  type Operation,
  places,
  revivalTakes,
  type Scenario
} from "./Scenario.ts"

/** Besides faults of all kinds: nodes that end and return, clocks that differ, a client that is cut off or ends. */
const troublesOf = (seed: number, { clients, nodes }: Pick<Scenario, "clients" | "nodes">, span: number) => {
  const random = Random.make(seed, "troubles")
  const time = () => {
    const at = random.between(0, 0.7 * span)
    return { at, until: Math.min(at + random.between(0, 0.6 * span), span) }
  }
  const faults = Array.from(
    { length: random.int(0, 3) },
    (): Fault => ({ ...time(), _tag: "down", node: random.pick(nodes).address, keep: random.chance(0.6) })
  )
  for (const { name: client } of clients) {
    const step = random.pick([0, 0, -3_600_000, -200, 200, 3_600_000])
    if (step !== 0) faults.push({ at: 0, until: 0, _tag: "wall clock", client, step })
  }
  const [{ name: client }, { address: node }, { at, until }] = [random.pick(clients), random.pick(nodes), time()]
  if (random.chance(0.2)) faults.push({ at, until, _tag: "cut", client, node, directions: ["request", "reply"] })
  if (random.chance(0.3)) faults.push({ at: until, until, _tag: "killed", client })
  return faults
}

type Cast = Pick<Scenario, "clients" | "nodes">

const bothWays = ["request", "reply"] as const

/** In some worlds, one trouble of a kind that needs several faults to agree. `clients` includes the jobs. */
const plotOf = (seed: number, { clients, nodes }: Cast, span: number): ReadonlyArray<Fault> => {
  const random = Random.make(seed, "plot")
  const at = random.between(0, 0.3 * span)
  const later = (from: number) => random.between(from, span)
  const [{ address: node }, { name: client }] = [random.pick(nodes), random.pick(clients.filter(({ isJob }) => !isJob))]
  return random.weighted<() => ReadonlyArray<Fault>>([
    [3, () => []],
    // A client loses its network, and gets it back node by node.
    [
      2,
      () =>
        nodes.map(({ address: node }) => ({
          _tag: "cut",
          at,
          until: later(0.7 * span),
          client,
          node,
          directions: bothWays
        }))
    ],
    // All nodes stop, and start in turn.
    [
      2,
      () =>
        nodes.map(({ address: node }) => ({
          _tag: "down",
          at: at + random.between(0, 100),
          until: later(at + 100),
          node,
          keep: true
        }))
    ],
    [2, () => [{ _tag: "frozen", at, until: later(0.8 * span), node }]],
    // Jobs cannot reach a node that others use, and that ends later.
    [
      2,
      () => [
        ...clients.flatMap(
          ({ isJob, name: client }): Array<Fault> =>
            isJob ? [{ _tag: "cut", at: 0, until: 0.6 * span, client, node, directions: bothWays }] : []
        ),
        { _tag: "down", at: later(0.6 * span), until: span + 400, node, keep: true }
      ]
    ],
    [0.3, () => [{ _tag: "busy", at, until: at, node, writes: 20_000 }]]
  ])()
}

/** A client that lives for one operation. */
export const jobOf = (like: ClientPlan, name: string, startsAt: number): ClientPlan => ({
  ...like,
  name,
  startsAt,
  isJob: true,
  attemptTimeout: 200,
  deadline: 1000,
  onRevival: "keep",
  nearCache: undefined,
  failover: "standIn"
})

const operationsOf = (
  seed: number,
  { isJob, name, startsAt }: ClientPlan,
  keys: ReadonlyArray<number>,
  span: number,
  firstId: number
): ReadonlyArray<Operation> => {
  const random = Random.make(seed, `reads of ${name}`)
  const operations: Array<Operation> = []
  for (let at = startsAt; at < span; at += random.between(0, span / 14)) {
    const of = random.pick(keys)
    const { reads, writes } = familyOf(of)
    const isRead = random.chance(isSweeping(of) ? 0.98 : isJob ? 0.5 : 0.8)
    operations.push({
      id: firstId + operations.length,
      client: name,
      at,
      command: isRead
        ? { _tag: "read", of, way: random.pick(Object.keys(reads)), takes: random.pick([2, 20, 200]) }
        : { _tag: "change", of, way: random.pick(Object.keys(writes)) },
      region: "plain",
      interruptAfter: random.chance(0.05) ? random.between(0, 100) : undefined,
      healed: false
    })
    if (isJob) break
  }
  return operations
}

/** When everything works again, each client reads each key. */
const lastReads = (
  clients: ReadonlyArray<ClientPlan>,
  keys: ReadonlyArray<number>,
  at: number,
  firstId: number
): ReadonlyArray<Operation> =>
  clients.flatMap(({ name }, i) =>
    keys.map((of, j): Operation => {
      const ways = Object.keys(familyOf(of).reads)
      return {
        id: firstId + i * keys.length + j,
        client: name,
        at: at + 10 * j,
        command: { _tag: "read", of, way: ways[i % ways.length] ?? "", takes: 20 },
        region: "plain",
        interruptAfter: undefined,
        healed: false
      }
    })
  )

/** The world of a seed. */
export const generate = (seed: number): Scenario => {
  const random = Random.make(seed, "fresh world")
  // Raft clusters exist only as published servers, whose followers lag behind.
  const dialect = random.pick(["v1", "v2"] as const)
  const span = random.pick([1000, 3000])
  const nodes = places(random).map(({ address }) => ({ address, dialect }))
  const clients = [...clientPlans(seed, random), ...clientPlans(seed, random)].slice(0, 4).map((plan, at) => ({
    ...plan,
    name: `client-${at + 1}`,
    startsAt: random.chance(0.5) ? 0 : random.between(0, span / 2),
    // Its spans do not tell of what comes with a lookup.
    traced: false
  }))
  // Few keys, so that clients meet.
  const keys = Array.from({ length: random.int(1, 3) }, () => random.int(0, keyCount - 1))
  const operations: Array<Operation> = []
  const jobs = Array.from({ length: random.pick([0, 3, 8]) }, (_, at) =>
    jobOf(random.pick(clients), `job-${at + 1}`, random.between(0, span))
  )
  for (const client of [...clients, ...jobs])
    operations.push(...operationsOf(seed, client, keys, span, operations.length))
  const healedAt = span + 500
  const worksAt = healedAt + Math.max(...clients.map((client) => revivalTakes(client) + client.deadline)) + 1000
  const keyspaceSize = random.chance(0.1) ? random.int(5, 8) : undefined
  // A full node may evict what these have just stored.
  if (keyspaceSize === undefined) operations.push(...healedOperations(clients, worksAt, operations.length))
  // Any reads let a node remind a client of what it has written for one that has ended.
  const others = Array.from({ length: 6 * nodes.length }, (_, i) => `other-${i}`)
  for (const [at, { name: client }] of clients.entries()) {
    const command = { _tag: "getMany", keys: others } as const
    operations.push({
      id: operations.length,
      client,
      at: worksAt - 300 * (at + 1),
      command,
      region: "plain",
      interruptAfter: undefined,
      healed: false
    })
  }
  operations.push(...lastReads(clients, [...new Set(keys)], worksAt, operations.length))
  // The first job lets nodes that wait for others catch up. The second one must then find all entries.
  const kept = Array.from({ length: 4 * nodes.length }, (_, at) => `kept-${at}`)
  const recallers = [0, 1000].map((after, at) => jobOf(random.pick(clients), `recaller-${at + 1}`, worksAt + after))
  for (const { name: client, startsAt: at } of recallers) {
    const command = { _tag: "recall", keys: kept } as const
    operations.push({
      id: operations.length,
      client,
      at,
      command,
      region: "plain",
      interruptAfter: undefined,
      healed: false
    })
  }
  const plot = plotOf(seed, { clients: [...clients, ...jobs], nodes }, span)
  const isPlotAlone = plot.length > 0 && random.chance(0.5)
  const faults = [
    ...plot,
    ...(isPlotAlone ? [] : troublesOf(seed, { clients, nodes }, span)),
    ...(!isPlotAlone && random.chance(0.5) ? faultsOf(seed, nodes, clients, healedAt) : [])
  ]
  const isDialectFixed = faults.every(({ _tag }) => _tag !== "upgraded")
  return {
    seed,
    replicas: 20,
    raft: { electionTime: 1000, leaseTime: 500, replicationDelay: 20 },
    nodes,
    keyspaceSize,
    kept,
    clients: [...clients, ...jobs, ...recallers].map((plan) =>
      isDialectFixed && random.chance(0.2) ? { ...plan, dialect } : plan
    ),
    operations,
    faults,
    healedAt,
    worksAt,
    closedAt: worksAt + 10_000
  }
}

/** The same world with `failover: "whenDown"` in all clients, for which no partition excuses an old value. */
export const whenDown = (seed: number): Scenario => {
  const scenario = generate(seed)
  return { ...scenario, clients: scenario.clients.map((plan) => ({ ...plan, failover: "whenDown" })) }
}
