/** Worlds in which clients with the default options send plain commands, while replies are lost and nodes are down. */
import * as Random from "./Random.ts"
import {
  type ClientPlan,
  type Command,
  type Fault,
  healedOperations,
  type Operation,
  type Scenario
} from "./Scenario.ts"

const span = 6000

/** A client with the default options. */
export const planOf = (name: string, startsAt: number, isJob: boolean): ClientPlan => ({
  name,
  startsAt,
  isJob,
  attemptTimeout: 1000,
  deadline: 5000,
  failureThreshold: 3,
  revive: 1000,
  connections: 1,
  pipelining: 256,
  traced: false,
  onRevival: "keep",
  nearCache: undefined,
  readFrom: "leaderPreferred",
  leaderLease: 2000,
  idleTimeout: 90_000,
  failover: "standIn"
})

const commandOf = (random: Random.Random, id: number): Command => {
  const [key, value] = [`key-${random.int(1, 2)}`, `value-${id}`]
  return random.weighted<Command>([
    [8, { _tag: "get", key }],
    [4, { _tag: "put", key, value }],
    [2, { _tag: "delete", key }],
    [3, { _tag: "add", key: `fresh-${id}`, value }],
    [1, { _tag: "flush" }]
  ])
}

/** The world of a seed. The first client loses some replies of a node, and later a node is down. */
export const generate = (seed: number): Scenario => {
  const random = Random.make(seed, "default world")
  const nodes = [1, 2].map((at) => ({ address: `10.0.0.${at}:7991`, dialect: "v2" as const }))
  const clients = [1, 2].map((at) => planOf(`client-${at}`, 0, false))
  const operations: Array<Operation> = []
  for (const { name: client } of clients) {
    for (let at = 0; at < span; at += random.between(0, 300)) {
      const id = operations.length
      const command = commandOf(random, id)
      operations.push({ id, client, at, command, region: "plain", interruptAfter: undefined, healed: false })
    }
  }
  const [at, node] = [random.between(500, 1000), () => random.pick(nodes).address]
  const faults: ReadonlyArray<Fault> = [
    { _tag: "lossy", at, until: at + 2000, client: "client-1", node: node(), direction: "reply", probability: 0.3 },
    { _tag: "down", at: random.between(3500, 4000), until: span, node: node(), keep: true }
  ]
  const [healedAt, worksAt] = [span + 500, span + 11_000]
  operations.push(...healedOperations(clients, worksAt, operations.length))
  return {
    seed,
    replicas: 20,
    raft: { electionTime: 1000, leaseTime: 500, replicationDelay: 20 },
    nodes,
    clients,
    operations,
    faults,
    healedAt,
    worksAt,
    closedAt: worksAt + 10_000
  }
}
