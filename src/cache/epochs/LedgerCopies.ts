/**
 * Reads and updates the nodes' copies of the **ledger**, which lists the faults in which a node may have missed
 * removals. Each copy also names its **holder**: the placement (hash ring) by which clients have written lately.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import * as Ledger from "../../core/model/Ledger.ts"
import * as Placement from "./Placement.ts"
import * as Topology from "./Topology.ts"

/** So many nodes are read at most, since all get each change. */
const sampleSize = 5

/** Once one node has answered, or most have, the others get this share of `deadline`: 100 or 10 ms by default. */
const grace = { one: 1 / 50, most: 1 / 500 }

const atOnce = { concurrency: "unbounded", discard: true } as const

/** What a read has found. A node without a copy has the answer undefined, and one that is too slow is left out. */
export interface Found {
  readonly answers: ReadonlyMap<string, Ledger.Copy | undefined>
  readonly failed: ReadonlyArray<string>
}

const sampleOf = (nodes: ReadonlyArray<string>) => {
  const size = Math.min(sampleSize, nodes.length)
  return Array.from({ length: size }, (_, at) => nodes[Math.floor((at * nodes.length) / size)] ?? "")
}

export const read = Effect.fnUntraced(function* (nodes: Nodes, topology: Topology.Topology, deadline: number) {
  const sample = sampleOf(Topology.liveNodes(topology))
  const [answers, failed] = [new Map<string, Ledger.Copy | undefined>(), Array.of<string>()]
  const [byOne, byMost] = [yield* Latch.make(), yield* Latch.make()]
  const ask = (node: string) =>
    Effect.matchEffect(nodes.get(node, Ledger.key), {
      onFailure: () => Effect.succeed(failed.push(node)),
      onSuccess: (found) => {
        answers.set(node, found._tag === "Hit" ? Ledger.fromJson(found.value) : undefined)
        return answers.size > sample.length / 2 ? byMost.open : byOne.open
      }
    })
  const after = (answered: Latch.Latch, share: number) => Effect.andThen(answered.await, Effect.sleep(deadline * share))
  yield* Effect.raceAllFirst([Effect.forEach(sample, ask, atOnce), after(byOne, grace.one), after(byMost, grace.most)])
  return { answers, failed } satisfies Found
})

/** The latest epoch of a scope. A scope that the ledger does not list has the epoch of the scope for all keys. */
const epochOf = (ledger: Ledger.Ledger, scope: string) => ledger.get(scope) ?? ledger.get(Ledger.everything) ?? 0

/**
 * The placements by which clients have written, according to these copies. A holder is ignored if the `merged` ledger
 * has a later epoch for it than its copy. That copy is outdated, as on a node that refuses writes.
 */
export const holdersOf = (copies: ReadonlyArray<Ledger.Copy>, merged: Ledger.Ledger, topology: Topology.Topology) =>
  copies.flatMap(({ holder, ledger }) => {
    if (!Placement.is(holder) || epochOf(ledger, holder) !== epochOf(merged, holder)) return []
    return Topology.isSingleNode(topology, holder) ? topology.own : holder
  })

/** If a node that was read differs from `next`, stores that on all live nodes that may differ and have not failed. */
export const update = (nodes: Nodes, topology: Topology.Topology, { answers, failed }: Found, next: Ledger.Copy) => {
  const isSingleNode = (placement: string) => Topology.isSingleNode(topology, placement)
  const isCurrent = (copy: Ledger.Copy | undefined) =>
    copy !== undefined &&
    Ledger.isSame(copy.ledger, next.ledger) &&
    (copy.holder === next.holder || (isSingleNode(copy.holder) && isSingleNode(next.holder)))
  if ([...answers.values()].every(isCurrent)) return Effect.void
  const outdated = Topology.liveNodes(topology).filter(
    (node) => !isCurrent(answers.get(node)) && !failed.includes(node)
  )
  return Effect.forEach(outdated, (node) => Effect.ignore(nodes.put(node, Ledger.key, Ledger.toJson(next))), atOnce)
}
