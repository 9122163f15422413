/**
 * Worlds in which clients with the default options take turns at writing the keys of one node, so that each read has
 * one right answer. Either a client is cut off from that node, or the node has two outages in which new clients read.
 */
import { Ring } from "effect-ghostdb"
import { planOf } from "./defaults.ts"
import * as Random from "./Random.ts"
import type { ClientPlan, Command, Fault, Scenario } from "./Scenario.ts"

const addresses = ["10.0.0.1:7991", "10.0.0.2:7991", "10.0.0.3:7991"] as const
const [node] = addresses
const replicas = 20
const ring = Ring.make(addresses, { replicas })
const { keys = [], others = [] } = Object.groupBy(
  Array.from({ length: 30 }, (_, at) => `key-${at}`),
  (key) => (Ring.owners(ring, key)[0] === node ? "keys" : "others")
)

interface Plot {
  readonly jobs: ReadonlyArray<ClientPlan>
  readonly tasks: ReadonlyArray<{ readonly client: string; readonly at: number; readonly command: Command }>
  readonly faults: ReadonlyArray<Fault>
}

const writeOf = (random: Random.Random, key: string, value: string, mayAdd: boolean): Command =>
  random.weighted<Command>([
    [3, { _tag: "put", key, value }],
    [1, { _tag: "putMany", entries: [[key, value]] }],
    [2, { _tag: "delete", key }],
    [1, { _tag: "deleteMany", keys: [key] }],
    [mayAdd ? 2 : 0, { _tag: "add", key, value }]
  ])

/** The first client is cut off. In some worlds the second one reads elsewhere, and so passes hints on during the cut. */
const partition = (random: Random.Random): Plot => {
  const writes = keys.flatMap((key) => {
    let at = random.between(3000, 5000)
    return Array.from({ length: random.int(2, 5) }, (_, turn) => {
      const client = random.pick(["client-1", "client-2"])
      at += random.pick([30, 100, 700])
      return { client, at, command: writeOf(random, key, `value-${key}-${turn}`, client === "client-2") }
    })
  })
  const reads = Array.from({ length: random.pick([0, 20]) }, () => ({
    client: "client-2",
    at: random.between(3000, 9000),
    command: { _tag: "getMany", keys: others } as const
  }))
  const step = random.pick([0, -3_600_000, 3_600_000])
  return {
    jobs: [],
    tasks: [{ client: "client-1", at: 100, command: { _tag: "getMany", keys } }, ...writes, ...reads],
    faults: [
      { _tag: "cut", at: 0, until: 9000, client: "client-1", node, directions: ["request", "reply"] },
      { _tag: "wall clock", at: 0, until: 0, client: "client-1", step }
    ]
  }
}

/** The node freezes, ends, or does one after the other. The first client writes during each outage, and between them. */
const outages = (random: Random.Random): Plot => {
  const writesAt = (at: number) =>
    keys
      .filter(() => random.chance(0.6))
      .map((key) => ({ client: "client-1", at, command: writeOf(random, key, `value-${key}-${at}`, false) }))
  const starts = [1000, 61_000]
  const jobs = starts.flatMap((start) =>
    [1, 2, 3].map((at) => planOf(`job-${start + at}`, start + random.between(4000, 45_000), true))
  )
  const faults = starts.flatMap((at): ReadonlyArray<Fault> => {
    const until = at + 50_000
    const [frozen, down] = [
      { _tag: "frozen", at, until, node } as const,
      { _tag: "down", until, node, keep: true } as const
    ]
    return random.pick([[frozen], [{ ...down, at }], [frozen, { ...down, at: at + random.between(4000, 20_000) }]])
  })
  return {
    jobs,
    tasks: [
      ...starts.flatMap((at) => [
        ...writesAt(at - 500),
        ...writesAt(at + 100),
        { client: "client-1", at: at + 49_000, command: { _tag: "getMany", keys } as const }
      ]),
      ...jobs.map(({ name: client, startsAt: at }) => ({ client, at, command: { _tag: "getMany", keys } as const }))
    ],
    faults
  }
}

/** The world of a seed. */
export const generate = (seed: number): Scenario => {
  const random = Random.make(seed, "world of turns")
  const { faults, jobs, tasks } = random.pick([partition, outages])(random)
  const healedAt = Math.max(...faults.map(({ until }) => until)) + 500
  const worksAt = healedAt + 10_000
  const last = { client: "client-2", at: worksAt, command: { _tag: "getMany", keys } } as const
  return {
    seed,
    replicas,
    raft: { electionTime: 1000, leaseTime: 500, replicationDelay: 20 },
    nodes: addresses.map((address) => ({ address, dialect: "v2" })),
    takesTurns: true,
    clients: [planOf("client-1", 0, false), planOf("client-2", 0, false), ...jobs],
    operations: [...tasks, last].map((task, id) => ({
      ...task,
      id,
      region: "plain",
      interruptAfter: undefined,
      healed: false
    })),
    faults,
    healedAt,
    worksAt,
    closedAt: worksAt + 10_000
  }
}
