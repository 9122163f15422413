/** A scenario is data generated from a seed: the nodes and clients of a world, what the clients do, and which faults happen. */
import type { Dialect } from "effect-ghostdb"
import * as Random from "./Random.ts"
import type { Garbage } from "./SimulatedNode.ts"

/** A client and its options. Times are in milliseconds. */
export interface ClientPlan {
  /** Absent if it asks the nodes. */
  readonly dialect?: Dialect
  readonly name: string
  readonly startsAt: number
  /** Whether it is closed as soon as its first operation has ended, as a command line or a scheduled job is. */
  readonly isJob?: boolean
  readonly attemptTimeout: number
  readonly deadline: number
  readonly failureThreshold: number
  readonly revive: number
  readonly connections: number
  readonly pipelining: number
  /** Whether a tracer is installed, because traced commands take another code path. */
  readonly traced: boolean
  readonly onRevival: "keep" | "flush"
  readonly nearCache: { readonly capacity: number; readonly ttl: number } | undefined
  readonly readFrom: "leaderPreferred" | "leader" | "any"
  readonly leaderLease: number
  readonly idleTimeout: number
  readonly failover: "standIn" | "whenDown" | "none"
}

/** How a lookup computes a missing value. */
export interface Loading {
  /** How long the effect takes. */
  readonly takes: number
  readonly fails: boolean
  readonly lock: boolean
  readonly staleFor: "1 minute" | undefined
  /** Whether its entry has the tag that `expireTags` expires. */
  readonly tagged: boolean
}

/** A command, or a cache operation that uses several. Every written value is unique. */
export type Command =
  | { readonly _tag: "get" | "delete"; readonly key: string }
  | { readonly _tag: "put" | "add"; readonly key: string; readonly value: string }
  | { readonly _tag: "getMany" | "deleteMany"; readonly keys: ReadonlyArray<string> }
  | { readonly _tag: "putMany" | "addMany"; readonly entries: ReadonlyArray<readonly [key: string, value: string]> }
  | { readonly _tag: "flush" | "ping" | "leader" | "getSnitchMetrics" | "expireTags" | "clear" }
  | { readonly _tag: "nodeSize"; readonly node: string }
  | { readonly _tag: "getOrElse"; readonly key: string; readonly value: string; readonly loading: Loading }
  | {
      readonly _tag: "getOrElseMany"
      readonly entries: ReadonlyArray<readonly [key: string, value: string]>
      readonly loading: Loading
    }
  /** Reads a version of a source through the cache, which takes so long to load, or changes it: see `fresh/ways.ts`. */
  | { readonly _tag: "read"; readonly of: number; readonly way: string; readonly takes: number }
  | { readonly _tag: "change"; readonly of: number; readonly way: string }
  /** Reads entries that nobody replaces, and answers the keys of those that are missing. */
  | { readonly _tag: "recall"; readonly keys: ReadonlyArray<string> }

/** Where a command runs: normally, in an uninterruptible region, or in a finalizer. */
export type Region = "plain" | "uninterruptible" | "finalizer"

/** A client's command, and when it runs. */
export interface Operation {
  readonly id: number
  readonly client: string
  readonly at: number
  readonly command: Command
  readonly region: Region
  /** When the caller interrupts it, in milliseconds after `at`. */
  readonly interruptAfter: number | undefined
  /** Runs long after the last fault has ended, so that it must succeed. */
  readonly healed: boolean
}

/** A fault that lasts from `at` to `until`. */
export type Fault = { readonly at: number; readonly until: number } & (
  | { readonly _tag: "down"; readonly node: string; readonly keep: boolean }
  | { readonly _tag: "frozen"; readonly node: string }
  /** Other programs write so many other keys while the node's {@link Scenario.kept} entries are loaded again. */
  | { readonly _tag: "busy"; readonly node: string; readonly writes: number }
  | { readonly _tag: "slow"; readonly node: string; readonly latency: number }
  | { readonly _tag: "paced"; readonly node: string; readonly serviceTime: number }
  | {
      readonly _tag: "garbage"
      readonly node: string
      readonly form: Garbage
      /** The only command that gets this answer. If absent, all of them do. */
      readonly only?: "put"
    }
  | { readonly _tag: "closing"; readonly node: string; readonly replies: number; readonly announced: boolean }
  | { readonly _tag: "reset"; readonly node: string }
  | { readonly _tag: "upgraded"; readonly node: string; readonly dialect: Dialect }
  | {
      readonly _tag: "cut"
      readonly node: string
      readonly client: string
      readonly directions: ReadonlyArray<"request" | "reply">
    }
  | {
      readonly _tag: "lossy"
      readonly node: string
      readonly client: string
      readonly direction: "request" | "reply"
      readonly probability: number
    }
  | { readonly _tag: "stalled"; readonly client: string }
  | { readonly _tag: "wall clock"; readonly client: string; readonly step: number }
  | { readonly _tag: "no files"; readonly client: string }
  | { readonly _tag: "closed" | "killed"; readonly client: string }
  | { readonly _tag: "nodes file"; readonly without: ReadonlyArray<string> }
  /** The file is rewritten line by line, and is incomplete in the meantime. */
  | { readonly _tag: "half a nodes file" }
  | { readonly _tag: "stepDown" }
  | { readonly _tag: "raft partition"; readonly members: ReadonlyArray<string> }
  /** Messages from the first member to the second are lost. */
  | { readonly _tag: "raft cut"; readonly from: string; readonly to: string }
  | { readonly _tag: "raft lag"; readonly member: string; readonly delay: number }
)

/** A whole world. */
export interface Scenario {
  readonly seed: number
  readonly replicas: number
  /** The timing in milliseconds of the raft group, which has all raft nodes. */
  readonly raft: { readonly electionTime: number; readonly leaseTime: number; readonly replicationDelay: number }
  readonly nodes: ReadonlyArray<{ readonly address: string; readonly dialect: Dialect }>
  /** How many entries a node holds, if they are to be few. */
  readonly keyspaceSize?: number | undefined
  /** The keys of entries that their owners have from the beginning, and that nobody replaces. */
  readonly kept?: ReadonlyArray<string>
  /** Whether the commands on each key follow each other, so that each read has one right answer. */
  readonly takesTurns?: boolean
  readonly clients: ReadonlyArray<ClientPlan>
  readonly operations: ReadonlyArray<Operation>
  readonly faults: ReadonlyArray<Fault>
  /** All faults have ended by then. */
  readonly healedAt: number
  /** By then the clients have recovered, and everything works again. */
  readonly worksAt: number
  /** When all clients are closed. */
  readonly closedAt: number
}

/** How long a client may take to revive a healthy node: the rest of a running probe, and another one. */
export const revivalTakes = ({ attemptTimeout, onRevival, revive }: ClientPlan): number =>
  2 * (1.2 * revive + attemptTimeout * (onRevival === "flush" ? 2 : 1)) + 50

export const places = (random: Random.Random): Scenario["nodes"] => {
  const count = random.weighted<number>([
    [2, 1],
    [3, 2],
    [5, 3],
    [3, 5],
    [1, 9]
  ])
  const addresses = Array.from({ length: count }, (_, i) => `10.0.0.${i + 1}:7991`)
  const dialects = random.weighted<ReadonlyArray<Dialect>>([
    [4, ["v2"]],
    [2, ["v1"]],
    [4, ["raft"]],
    [1, ["v1", "v2"]],
    [1, ["v2", "raft"]]
  ])
  return addresses.map((address) => ({ address, dialect: random.pick(dialects) }))
}

export const clientPlans = (seed: number, random: Random.Random): ReadonlyArray<ClientPlan> =>
  Array.from({ length: random.pick([1, 1, 1, 2, 2, 3, 3, 4, 5]) }, (_, i) => {
    const attemptTimeout = random.pick([200, 500, 1000])
    const name = `client-${i + 1}`
    // Uses its own stream, so that the seed's other choices do not change.
    const routing = Random.make(seed, `routing of ${name}`)
    return {
      name,
      startsAt: random.chance(0.5) ? 0 : random.int(0, 500),
      attemptTimeout,
      deadline: attemptTimeout * random.pick([1, 3, 5]),
      failureThreshold: random.pick([1, 3, 3, 5]),
      revive: random.pick([300, 1000, 2000]),
      connections: random.pick([1, 1, 1, 2]),
      pipelining: random.pick([1, 8, 256]),
      traced: random.chance(0.3),
      onRevival: random.pick(["keep", "keep", "flush"]),
      nearCache: random.chance(0.2) ? { capacity: random.int(1, 4), ttl: random.pick([100, 1000]) } : undefined,
      readFrom: routing.pick(["leaderPreferred", "leaderPreferred", "leader", "any"]),
      leaderLease: routing.pick([500, 2000, 2000]),
      failover: routing.pick(["standIn", "standIn", "none"]),
      idleTimeout: routing.pick([200, 1000, 90_000])
    }
  })

/** The keys used for lookups, grouped by options: all callers of a key must use the same ones. */
const lookups: ReadonlyArray<Partial<Loading> & { readonly keys: ReadonlyArray<string> }> = [
  { keys: ["store-1", "store-6"], lock: true },
  { keys: ["store-2", "store-7"] },
  { keys: ["store-3", "store-8"], staleFor: "1 minute" },
  { keys: ["store-4"], tagged: true },
  // In the store that can be cleared.
  { keys: ["store-5"] }
]

/** A lookup of one key, or of several keys with one loader. */
const lookup = (random: Random.Random, value: string): Command => {
  const { keys, ...options } = random.pick(lookups)
  const loading = {
    lock: false,
    staleFor: undefined,
    tagged: false,
    takes: random.pick([1, 20, 300]),
    fails: random.chance(0.1),
    ...options
  }
  return keys.length > 1 && random.chance(0.4)
    ? { _tag: "getOrElseMany", entries: keys.map((key, i) => [key, `${value}-${i + 1}`]), loading }
    : { _tag: "getOrElse", key: random.pick(keys), value, loading }
}

/** A command on several keys. The history has a separate entry for each key. */
const manyOf = (random: Random.Random, id: number, keys: number): Command => {
  const some = Array.from({ length: keys }, (_, i) => `key-${i + 1}`).filter(() => random.chance(0.6))
  const entries = some.map((key, i) => [key, `value-${id}-${i + 1}`] as const)
  return random.weighted<Command>([
    [4, { _tag: "getMany", keys: some }],
    [3, { _tag: "putMany", entries }],
    [1, { _tag: "addMany", entries }],
    [1, { _tag: "deleteMany", keys: some }]
  ])
}

const commandOf = (random: Random.Random, id: number, keys: number, scenario: Pick<Scenario, "nodes">): Command => {
  const key = `key-${random.int(1, keys)}`
  const value = `value-${id}`
  return random.weighted<() => Command>([
    [40, () => ({ _tag: "get", key })],
    [25, () => ({ _tag: "put", key, value })],
    [10, () => ({ _tag: "add", key, value })],
    [10, () => ({ _tag: "delete", key })],
    // No other command uses these keys, so that the answer to an add is certain.
    [5, () => ({ _tag: "add", key: `fresh-${id}`, value })],
    [15, () => lookup(random, value)],
    [2, () => ({ _tag: "delete", key: `store-${random.int(1, 8)}` })],
    [2, () => ({ _tag: "expireTags" })],
    [1, () => ({ _tag: "clear" })],
    [5, () => manyOf(random, id, keys)],
    [0.5, () => ({ _tag: "flush" })],
    [1, () => ({ _tag: "ping" })],
    [1, () => ({ _tag: "leader" })],
    [1, () => ({ _tag: "getSnitchMetrics" })],
    [1, () => ({ _tag: "nodeSize", node: random.pick(scenario.nodes).address })]
  ])()
}

const operationsOf = (
  seed: number,
  { name, startsAt }: ClientPlan,
  nodes: Scenario["nodes"],
  keys: number,
  span: number,
  firstId: number,
  isOverloaded: boolean
): ReadonlyArray<Operation> => {
  const random = Random.make(seed, `operations of ${name}`)
  const operations: Array<Operation> = []
  const add = (at: number) => {
    const id = firstId + operations.length
    operations.push({
      id,
      client: name,
      at,
      command: commandOf(random, id, keys, { nodes }),
      region: random.weighted<Region>([
        [8, "plain"],
        [1, "uninterruptible"],
        [1, "finalizer"]
      ]),
      interruptAfter: random.chance(0.15) ? random.pick([0, random.between(0, 2), random.between(0, 1500)]) : undefined,
      healed: false
    })
  }
  const pace = random.pick([50, 150, 400])
  for (let at = startsAt; at < startsAt + span; at += random.between(0, 2 * pace)) {
    const together = random.chance(0.1) ? 5 : 1
    for (let i = 0; i < together; i++) add(at)
  }
  if (random.chance(isOverloaded ? 0.6 : 0.05)) {
    const [at, burst] = [startsAt + random.between(0, span), random.pick(isOverloaded ? [200, 400] : [50, 200])]
    for (let i = 0; i < burst; i++) add(at)
  }
  return operations
}

const onNode = (random: Random.Random, node: string, dialect: Dialect, at: number, until: number): Fault => {
  const time = { at, until, node }
  return random.weighted<() => Fault>([
    [3, () => ({ ...time, _tag: "down", keep: random.chance(0.4) })],
    [3, () => ({ ...time, _tag: "frozen" })],
    [2, () => ({ ...time, _tag: "slow", latency: random.pick([1, 5, 10, 150, 1500]) })],
    [2, () => ({ ...time, _tag: "paced", serviceTime: random.pick([0.5, 2, 5]) })],
    [
      2,
      () => ({
        ...time,
        _tag: "garbage",
        form: random.pick<Garbage>(["bad gateway", "no HTTP", "two documents", "empty", "foreign JSON"])
      })
    ],
    [2, () => ({ ...time, _tag: "garbage", form: "bad gateway", only: "put" })],
    [2, () => ({ ...time, _tag: "closing", replies: random.int(1, 10), announced: random.chance(0.7) })],
    [2, () => ({ ...time, _tag: "reset" })],
    [dialect === "raft" ? 0 : 1, () => ({ ...time, _tag: "upgraded", dialect: dialect === "v1" ? "v2" : "v1" })]
  ])()
}

const onLink = (random: Random.Random, node: string, client: string, at: number, until: number): Fault =>
  random.chance(0.5)
    ? {
        _tag: "cut",
        at,
        until,
        node,
        client,
        directions: random.pick<ReadonlyArray<"request" | "reply">>([["request", "reply"], ["request"], ["reply"]])
      }
    : {
        _tag: "lossy",
        at,
        until,
        node,
        client,
        direction: random.pick(["request", "reply"]),
        probability: random.pick([0.01, 0.1, 0.5])
      }

const onClient = (random: Random.Random, client: string, at: number, until: number): Fault => {
  const time = { at, until, client }
  return random.weighted<() => Fault>([
    [3, () => ({ ...time, _tag: "stalled" })],
    [3, () => ({ ...time, _tag: "wall clock", step: random.pick([-3_600_000, -1000, 1000, 3_600_000]) })],
    [1, () => ({ ...time, _tag: "no files" })],
    [0.5, () => ({ ...time, _tag: "closed" })],
    [0.5, () => ({ ...time, _tag: "killed" })]
  ])()
}

const onRaft = (random: Random.Random, members: ReadonlyArray<string>, at: number, until: number): Fault => {
  const time = { at, until }
  return random.weighted<() => Fault>([
    [1, () => ({ ...time, _tag: "stepDown" })],
    // Mostly one member, so that the others usually have a majority.
    [2, () => ({ ...time, _tag: "raft partition", members: members.slice(0, random.pick([1, 1, 2])) })],
    [1, () => ({ ...time, _tag: "raft cut", from: random.pick(members), to: random.pick(members) })],
    [1, () => ({ ...time, _tag: "raft lag", member: random.pick(members), delay: random.pick([100, 2000]) })]
  ])()
}

export const faultsOf = (
  seed: number,
  nodes: Scenario["nodes"],
  clients: ReadonlyArray<ClientPlan>,
  healedAt: number
): ReadonlyArray<Fault> => {
  const random = Random.make(seed, "faults")
  const members = nodes.filter(({ dialect }) => dialect === "raft").map(({ address }) => address)
  return Array.from(
    {
      length: random.weighted<number>([
        [1, 0],
        [3, 1],
        [4, 3],
        [3, 6]
      ])
    },
    (): Fault => {
      const at = random.between(0, healedAt * 0.8)
      const until = Math.min(healedAt, at + random.pick([1, 100, 1500, 4000]) * random.between(0.5, 1.5))
      const { address, dialect } = random.pick(nodes)
      const { name } = random.pick(clients)
      return random.weighted<() => Fault>([
        [6, () => onNode(random, address, dialect, at, until)],
        [2, () => onLink(random, address, name, at, until)],
        [2, () => onClient(random, name, at, until)],
        [
          nodes.length > 1 ? 1 : 0,
          () => ({
            _tag: "nodes file",
            at,
            until,
            without: nodes.slice(1).flatMap((node) => (random.chance(0.5) ? [node.address] : []))
          })
        ],
        [members.length > 0 ? 4 : 0, () => onRaft(random, members, at, until)]
      ])()
    }
  )
}

/** Sometimes the nodes file is rewritten in place. */
const rewriting = (seed: number, nodes: Scenario["nodes"], healedAt: number): ReadonlyArray<Fault> => {
  const random = Random.make(seed, "writing of the nodes file")
  if (nodes.length === 1 || !random.chance(0.15)) return []
  const at = random.between(0, healedAt * 0.8)
  return [{ _tag: "half a nodes file", at, until: Math.min(healedAt, at + random.pick([10, 800, 1500])) }]
}

/** All nodes are so slow that bursts must wait, but none of them hangs. */
const overload = (random: Random.Random, nodes: Scenario["nodes"], until: number): ReadonlyArray<Fault> => {
  const serviceTime = random.pick([2, 5])
  return nodes.map(({ address }) => ({ _tag: "paced", at: 0, until, node: address, serviceTime }))
}

/** Each client's final commands, which must succeed because everything works again. */
export const healedOperations = (
  clients: ReadonlyArray<ClientPlan>,
  at: number,
  firstId: number
): ReadonlyArray<Operation> =>
  clients.flatMap(({ name }, i) =>
    (["put", "get", "delete"] as const).map((tag, j): Operation => {
      const id = firstId + i * 3 + j
      const key = `healed-${name}`
      return {
        id,
        client: name,
        at: at + j * 100,
        command: tag === "put" ? { _tag: tag, key, value: `value-${id}` } : { _tag: tag, key },
        region: "plain",
        interruptAfter: undefined,
        healed: true
      }
    })
  )

/** In some worlds, every caller has a timeout that is shorter than its client's `attemptTimeout`. */
const withTimeouts = (seed: number, { attemptTimeout }: ClientPlan, operations: ReadonlyArray<Operation>) => {
  const random = Random.make(seed, "timeouts of the callers")
  if (!random.chance(0.25)) return operations
  const interruptAfter = random.pick([1, 10, attemptTimeout / 4, attemptTimeout / 2])
  return operations.map((operation): Operation => ({ ...operation, region: "plain", interruptAfter }))
}

/** Generates the scenario of a seed. */
export const generate = (seed: number): Scenario => {
  const random = Random.make(seed, "world")
  const nodes = places(random)
  const clients = clientPlans(seed, random)
  const span = random.weighted<number>([
    [5, 500],
    [3, 1500],
    [1, 5000]
  ])
  const keys = random.int(1, 6)
  const operations: Array<Operation> = []
  const isOverloaded = random.chance(0.08)
  for (const client of clients) {
    const own = operationsOf(seed, client, nodes, keys, span, operations.length, isOverloaded)
    operations.push(...withTimeouts(seed, client, own))
  }
  const healedAt = span + 500
  const worksAt = healedAt + Math.max(...clients.map((client) => revivalTakes(client) + client.deadline)) + 1000
  operations.push(...healedOperations(clients, worksAt, operations.length))
  return {
    seed,
    replicas: random.pick([1, 1, 20]),
    raft: {
      electionTime: random.pick([100, 1000]),
      leaseTime: random.pick([0, 500, 3000]),
      replicationDelay: random.pick([0, 20, 200])
    },
    nodes,
    clients,
    operations,
    faults: [
      ...faultsOf(seed, nodes, clients, healedAt),
      ...rewriting(seed, nodes, healedAt),
      ...(isOverloaded ? overload(random, nodes, healedAt) : [])
    ],
    healedAt,
    worksAt,
    closedAt: worksAt + 10_000
  }
}
