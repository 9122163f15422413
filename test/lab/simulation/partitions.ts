/** Worlds in which clients with the default options lose single nodes for seconds, while all go on reading and writing. */
import { familyOf, isSweeping, keyCount } from "../fresh/ways.ts"
import { planOf } from "./defaults.ts"
import * as Random from "./Random.ts"
import { type Fault, healedOperations, type Operation, type Scenario } from "./Scenario.ts"

const span = 10_000

/** The world of a seed. The first client is cut off from one node, and sometimes a second one from any. */
export const generate = (seed: number): Scenario => {
  const random = Random.make(seed, "partitioned world")
  const nodes = Array.from({ length: random.int(2, 3) }, (_, at) => ({
    address: `10.0.0.${at + 1}:7991`,
    dialect: "v2" as const
  }))
  const services = Array.from({ length: random.int(2, 3) }, (_, at) => planOf(`client-${at + 1}`, 0, false))
  const jobs = Array.from({ length: 3 }, (_, at) => planOf(`job-${at + 1}`, random.between(0, span), true))
  const keys = Array.from({ length: 6 }, () => random.int(0, keyCount - 1)).filter((key) => !isSweeping(key))
  const operations: Array<Operation> = []
  for (const { isJob, name: client, startsAt } of [...services, ...jobs]) {
    for (let at = startsAt; at < span; at += isJob ? span : random.between(0, 300)) {
      const of = random.pick(keys)
      const { reads, writes } = familyOf(of)
      const command = random.chance(isJob ? 0.5 : 0.92)
        ? ({ _tag: "read", of, way: random.pick(Object.keys(reads)), takes: random.pick([2, 20]) } as const)
        : ({ _tag: "change", of, way: random.pick(Object.keys(writes)) } as const)
      const id = operations.length
      operations.push({ id, client, at, command, region: "plain", interruptAfter: undefined, healed: false })
    }
  }
  const faults = ["client-1", ...(random.chance(0.4) ? [random.pick([...services, ...jobs]).name] : [])].map(
    (client): Fault => ({
      _tag: "cut",
      at: random.between(0, 1000),
      until: random.between(0.8 * span, span),
      client,
      node: random.pick(nodes).address,
      directions: ["request", "reply"]
    })
  )
  const [healedAt, worksAt] = [span + 500, span + 11_000]
  operations.push(...healedOperations(services, worksAt, operations.length))
  return {
    seed,
    replicas: 20,
    raft: { electionTime: 1000, leaseTime: 500, replicationDelay: 20 },
    nodes,
    clients: [...services, ...jobs],
    operations,
    faults,
    healedAt,
    worksAt,
    closedAt: worksAt + 10_000
  }
}
