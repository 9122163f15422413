/**
 * A placement is a hash ring written as a text, such as `ring 500 a:7991 b:7991`. In the ledger of fault epochs, it
 * stands for the keys that it puts on other nodes than the reader's ring does: a removal that was routed by it has
 * missed the reader's entries of those keys.
 */
import * as Ring from "../../core/ring/Ring.ts"

const kind = "ring"

export const none = ""

export const make = (replicas: number, nodes: ReadonlyArray<string>): string =>
  // A single node has all keys, whatever the number of points.
  [kind, nodes.length > 1 ? replicas : 1, ...nodes.toSorted()].join(" ")

export const nodesOf = (placement: string): ReadonlyArray<string> => placement.split(" ").slice(2)

const replicasOf = (placement: string): number => Number(placement.split(" ")[1])

/** Whether a scope is a placement. A server may hold anything, and a ring of very many points would exhaust memory. */
export const is = (scope: string): boolean => /^ring [1-9]\d{0,4}(?: |$)/.test(scope)

/** The placement in which other nodes stand in for these. */
export const without = (placement: string, absent: ReadonlyArray<string>): string =>
  make(
    replicasOf(placement),
    nodesOf(placement).filter((node) => !absent.includes(node))
  )

export const ringOf = (placement: string): Ring.Ring =>
  Ring.make(nodesOf(placement), { replicas: replicasOf(placement) })
