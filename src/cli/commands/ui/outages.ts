/**
 * Tells an operator which servers are down, and what that means for an answer of `ghostdb ui`. Pure. While a key's own
 * node, its owner, is down (`absent`), a **fallback node** serves the key.
 */
import type { NodeFailure } from "../../../core/model/GhostDBError.ts"
import type { Topology } from "../../../core/model/Topology.ts"
import type { Route } from "../../entries/Route.ts"
import { faultText } from "../../terminal/faults.ts"

/**
 * What a server's outage does to its entries. A `node` of this package drops those that were written in its absence,
 * a `go` server and `redis` do not, and a `gateway` has none of its own.
 */
export type ServerKind = "node" | "go" | "gateway" | "redis"

/** The servers that a client has found dead, except for members of a raft cluster, whose keys the others hold. */
export const downIn = ({ dead, placement }: Topology): ReadonlyArray<NodeFailure> =>
  placement === "replicated" ? [] : dead.map(({ failure }) => failure)

const areDown = (kind: ServerKind, down: ReadonlyArray<NodeFailure>): string =>
  down.map((one) => `${one.node} is down${kind === "redis" ? "" : ` (${faultText(one)})`}`).join(", and ")

const meanings = {
  lookup: (kind: ServerKind, node: string) =>
    kind === "node"
      ? `The fallback node ${node} has only what was stored since, so an earlier value is out of reach`
      : `The owner's value is out of reach, and the fallback node ${node} has only what was stored during outages`,
  put: (kind: ServerKind, node: string) =>
    `The put went to the fallback node ${node}. ${
      kind === "node"
        ? "When the owner returns, the key is a miss"
        : "The owner may return with an old value, so put the key again then"
    }`,
  delete: (kind: ServerKind, node: string) =>
    `The answer is that of the fallback node ${node}. ${
      kind === "node"
        ? "The owner drops its own value before it serves again"
        : "The owner may return with its own value, so delete the key again then"
    }`
}

/** The note for a command on a key that a fallback node has served. Like all notes, it has no final full stop. */
export const ofKey = (kind: ServerKind, command: keyof typeof meanings, { absent, node }: Route): string =>
  `The key's owner ${areDown(kind, absent)}. ${
    kind === "gateway" ? `The gateway ${node} serves the same data` : meanings[command](kind, node)
  }`

/** The note for a miss that may be due to other servers than the key's own. */
export const ofOthers = (kind: ServerKind, down: ReadonlyArray<NodeFailure>): string =>
  `${areDown(kind, down)}. That may be why this is a miss: the version of a tag, or a query's entry, can be on another server than the key`

/** The note for a flush that was not whole, given the servers that its client counts as down. */
export const ofFlush = (kind: ServerKind, down: ReadonlyArray<NodeFailure>): string => {
  if (down.length === 0) return "Not every server has flushed, so entries may be left. Flush again"
  const meaning = {
    node: "A node that is down was not flushed, but drops its entries before it serves again",
    go: "A node that is down was not flushed, and may return with its entries. Flush again then",
    gateway: "The other gateways flush the same data",
    redis: "A server that is down was not flushed. Flush again when it is back or replaced"
  }
  return `${areDown(kind, down)}. ${meaning[kind]}`
}
