/**
 * Worlds in which the last message of a handoff arrives late. A handoff takes about a millisecond, so faults at random
 * times almost never meet one. These worlds are therefore run once to find the moment, and then get a fault there.
 */
import { longPause } from "../../../src/server/handoff/HandoffState.ts"
import * as Freshness from "./freshness.ts"
import * as Random from "./Random.ts"
import type { Fault, Scenario } from "./Scenario.ts"
import type { Execution } from "./SimulatedNode.ts"
import * as World from "./World.ts"

/** Whether a request is a `Settle`, which ends a handoff. */
const isSettle = ({ handover }: Execution): boolean => handover?.Known !== undefined

/** A world of `freshness.ts` that has time for a long pause. The judge excuses the old values of a short pause. */
const longWorld = (random: Random.Random): Scenario => {
  const world = Freshness.generate(random.int(1, 1_000_000))
  return world.healedAt > 3000 ? world : longWorld(random)
}

/** The node freezes with the request in its socket, or the network holds back all requests to it. */
const delaying = (
  { clients }: Scenario,
  { node, time }: Execution,
  until: number,
  random: Random.Random
): ReadonlyArray<Fault> => {
  if (random.chance(0.7)) return [{ _tag: "frozen", at: time - 0.01, until, node }]
  // A request is on its way for up to half a millisecond, and a cut holds only what is sent later.
  const at = time - 0.55
  return clients.map(({ name: client }) => ({ _tag: "cut", at, until, node, client, directions: ["request"] }))
}

/** Adds jobs that repeat some reads at `at`. They have not lost any node, so they pass no hints on by themselves. */
const withReaders = (world: Scenario, at: number, random: Random.Random): Scenario => {
  const reads = world.operations.filter(({ command }) => command._tag === "read")
  const jobs = [1, 2, 3, 4].map((n) => Freshness.jobOf(random.pick(world.clients), `late-reader-${n}`, at))
  const repeated = jobs.map(({ name }, i) => ({
    ...random.pick(reads),
    id: world.operations.length + i,
    client: name,
    at
  }))
  return { ...world, clients: [...world.clients, ...jobs], operations: [...world.operations, ...repeated] }
}

/**
 * The world of a seed: the nodes restart, the first `Settle` is delayed, and jobs read when it has arrived. `settle`
 * is that request as the node executes it without the delay. A world without a handoff in time is drawn again.
 */
export const generate = (
  seed: number,
  random = Random.make(seed, "late message")
): Scenario & { readonly settle: Execution } => {
  const drawn = longWorld(random)
  const at = random.between(500, 1200)
  // All nodes restart, so that the first handoff is that of a node which clients use.
  const restarts = drawn.nodes.map(
    ({ address: node }): Fault => ({ _tag: "down", at, until: at + 1, node, keep: true })
  )
  // Other faults would excuse most old values, so the world keeps only its clocks.
  const world = { ...drawn, faults: [...drawn.faults.filter(({ _tag }) => _tag === "wall clock"), ...restarts] }
  const settle = World.run(world).executions.find(isSettle)
  if (settle === undefined) return generate(seed, random)
  // Nodes start a second before their world, so the delay is about as long as they have run. That brings out both
  // faults of a frozen node that heeds the message: it misses hints, or takes them for too young and drops its entries.
  const until = settle.time + longPause + random.between(50, 600)
  if (until > world.healedAt) return generate(seed, random)
  const faults = [...world.faults, ...delaying(world, settle, until, random)]
  return { ...withReaders({ ...world, faults }, until + 5, random), settle }
}
