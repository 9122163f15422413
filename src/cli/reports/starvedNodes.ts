/** Finds the nodes that a ring gives hardly any keys, for `ghostdb ring` and `ghostdb ui`. */
import { advisedReplicas as advised, replicasLine } from "../../core/model/NodeList.ts"
import * as Ring from "../../core/ring/Ring.ts"

/** The numbers of ring points for each node whose spread of keys is shown as a comparison. */
export const replicasTried: ReadonlyArray<number> = [1, 10, 40, 50, 100, 200, advised]

export interface Starved {
  /** The nodes with less than half of an even share, the smallest share first. */
  readonly nodes: ReadonlyArray<string>
  /** A text that names the node with the smallest share, and the remedy. */
  readonly advice: string
}

/** `percent` writes a share as the caller's table does. */
export const starved = (ring: Ring.Ring, percent: (share: number) => string): Starved | undefined => {
  const shares = Ring.shares(ring)
  const even = 1 / shares.size
  const small = [...shares].filter(([, share]) => share < even / 2).sort(([, one], [, other]) => one - other)
  if (small[0] === undefined) return undefined
  const [node, share] = small[0]
  const others =
    small.length === 1 ? "" : small.length === 2 ? " So is one other." : ` So are ${small.length - 1} others.`
  const remedy =
    ring.replicas < advised
      ? `Set replicas: ${advised} by the line "${replicasLine(advised)}" in the nodes file, or by ghostdb serve --replicas ${advised}, unless other GhostDB SDKs share the cluster.`
      : "Another number of replicas may even the shares out."
  return {
    nodes: small.map(([node]) => node),
    advice: `${node} is starved: it gets ${percent(share)} of the keys, and an even share is ${percent(even)}.${others} ${remedy}`
  }
}
