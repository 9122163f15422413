/**
 * Predicts how a change of the nodes moves keys: which shares of the key space move between which nodes, which nodes
 * take over when a node dies, and how even the shares are. Pure. Shares are fractions of the hash space. With many
 * keys, the fractions of the keys are close to them.
 */
import * as Ring from "../../core/ring/Ring.ts"

/**
 * A share of the key space, from 0 to 1, whose keys move to another node.
 *
 * @category models
 * @since 0.1.0
 */
export interface Move {
  readonly from: string
  readonly to: string
  readonly share: number
}

/**
 * A node's share of the key space before and after a change; 0 if it is not in the ring.
 *
 * @category models
 * @since 0.1.0
 */
export interface ShareChange {
  readonly node: string
  readonly before: number
  readonly after: number
}

/**
 * The effect of a change of the ring.
 *
 * @category models
 * @since 0.1.0
 */
export interface Change {
  /** The nodes of both rings, in the order of the first, new ones last. */
  readonly shares: ReadonlyArray<ShareChange>
  /** The largest first. */
  readonly moves: ReadonlyArray<Move>
  /** The share of the key space that moves, from 0 to 1. */
  readonly moved: number
}

const space = 2 ** 32

interface Moving {
  readonly from: string
  readonly to: string
  hashes: number
}

/**
 * What moves when `before` becomes `after`. Neither may be empty. Takes linear time in the number of points.
 *
 * @category functions
 * @since 0.1.0
 */
export const compare = (before: Ring.Ring, after: Ring.Ring): Change => {
  const moving = new Map<number, Moving>()
  const lastOf = ({ points }: Ring.Ring) => points.at(-1) ?? 0
  // A point's rank is its position in the hash space. The first range begins at the last point, one turn earlier.
  let previousRank = Ring.rank(Math.max(lastOf(before), lastOf(after))) - space
  // This walks the points of both rings in order. In each ring, all hashes between two consecutive points of the walk
  // belong to the owner of that ring's next point.
  for (let i = 0, j = 0; i < before.points.length || j < after.points.length;) {
    const point = Math.min(before.points[i] ?? Infinity, after.points[j] ?? Infinity)
    const end = Ring.rank(point)
    // After the last point follows the first one.
    const old = before.owners[i] ?? before.owners[0]
    const next = after.owners[j] ?? after.owners[0]
    if (old !== undefined && next !== undefined && end > previousRank) {
      const [from, to] = [before.addresses[old]!, after.addresses[next]!]
      if (from !== to) {
        const pair = old * after.addresses.length + next
        const move = moving.get(pair)
        if (move === undefined) moving.set(pair, { from, to, hashes: end - previousRank })
        else move.hashes += end - previousRank
      }
    }
    previousRank = end
    while (before.points[i] === point) i++
    while (after.points[j] === point) j++
  }
  const [old, next] = [Ring.shares(before), Ring.shares(after)]
  const moves = Array.from(moving.values()).sort((a, b) => b.hashes - a.hashes)
  return {
    shares: Array.from(new Set([...Ring.nodes(before), ...Ring.nodes(after)]), (node) => ({
      node,
      before: old.get(node) ?? 0,
      after: next.get(node) ?? 0
    })),
    moves: moves.map(({ from, hashes, to }) => ({ from, to, share: hashes / space })),
    moved: moves.reduce((sum, { hashes }) => sum + hashes, 0) / space
  }
}

const largest = (shares: Iterable<number>): number => {
  let most = -Infinity
  for (const share of shares) if (share > most) most = share
  return most
}

/**
 * The largest share divided by the mean share: 1 if all shares are equal, `NaN` for an empty ring.
 *
 * @category functions
 * @since 0.1.0
 */
export const imbalance = (ring: Ring.Ring): number => {
  const shares = Ring.shares(ring)
  return shares.size === 0 ? Number.NaN : largest(shares.values()) * shares.size
}

/**
 * The load that the death of a node puts on the others.
 *
 * @category models
 * @since 0.1.0
 */
export interface Death {
  readonly node: string
  /** The nodes that take its keys, the largest share first. Empty for the only node. */
  readonly heirs: ReadonlyArray<{ readonly node: string; readonly share: number }>
  /** The node with the largest share afterwards, and that share. Undefined for the only node. */
  readonly busiest: { readonly node: string; readonly share: number } | undefined
}

/**
 * For each node, how many hashes each other node would take over if it died. Nodes are given by their indexes in
 * `addresses`.
 */
const takeovers = ({ addresses, owners, points }: Ring.Ring): ReadonlyArray<ReadonlyMap<number, number>> => {
  const all = addresses.map(() => new Map<number, number>())
  const last = points.length - 1
  // The keys of a dead node's point go to the next point of another node, which a backward walk knows at each step.
  let successor = owners.find((owner) => owner !== owners[last])
  if (successor === undefined) return all
  const lastRank = Ring.rank(points[last]!)
  let end = lastRank
  for (let i = last; i >= 0; i--) {
    const owner = owners[i]!
    if (i < last && owners[i + 1] !== owner) successor = owners[i + 1]!
    const start = i === 0 ? lastRank - space : Ring.rank(points[i - 1]!)
    if (end > start) all[owner]!.set(successor, (all[owner]!.get(successor) ?? 0) + end - start)
    end = start
  }
  return all
}

/**
 * What happens when a node of the ring dies, for each of its nodes, in their order. Takes linear time in the number of
 * points.
 *
 * @category functions
 * @since 0.1.0
 */
export const deaths = (ring: Ring.Ring): ReadonlyArray<Death> => {
  const shares = Array.from(Ring.shares(ring), ([node, share]) => ({ node, share }))
  const [first, second] = shares.toSorted((a, b) => b.share - a.share)
  return takeovers(ring).map((inherited, dead) => {
    const { node } = shares[dead]!
    const heirs = Array.from(inherited, ([heir, hashes]) => ({ node: shares[heir]!.node, share: hashes / space, heir }))
    // The busiest node is one that takes over keys, or the one that had the largest share.
    let busiest = first?.node === node ? second : first
    for (const { heir, node, share } of heirs) {
      const sum = shares[heir]!.share + share
      if (busiest === undefined || sum > busiest.share) busiest = { node, share: sum }
    }
    return {
      node,
      heirs: heirs.sort((a, b) => b.share - a.share).map(({ node, share }) => ({ node, share })),
      busiest
    }
  })
}

/**
 * What happens when a node of the ring dies; {@link deaths} tells it for all nodes at once.
 *
 * @category functions
 * @since 0.1.0
 */
export const death = (ring: Ring.Ring, node: string): Death => {
  const without = Ring.remove(ring, node)
  const { moves } = compare(ring, without)
  const [busiest] = [...Ring.shares(without)].sort(([, a], [, b]) => b - a)
  return {
    node,
    heirs: moves.map(({ share, to }) => ({ node: to, share })),
    busiest: busiest === undefined ? undefined : { node: busiest[0], share: busiest[1] }
  }
}

/**
 * How even the shares are with a number of points for each node.
 *
 * @category models
 * @since 0.1.0
 */
export interface Evenness {
  readonly replicas: number
  /** Shares of the key space, from 0 to 1. */
  readonly smallest: number
  readonly largest: number
  /** {@link imbalance} */
  readonly imbalance: number
}

/**
 * How even the shares of these nodes are with each number of replicas. All clients of a cluster must use the same
 * number.
 *
 * @category functions
 * @since 0.1.0
 */
export const evenness = (nodes: ReadonlyArray<string>, replicas: ReadonlyArray<number>): ReadonlyArray<Evenness> =>
  replicas.map((replicas) => {
    const shares = Float64Array.from(Ring.shares(Ring.make(nodes, { replicas })).values()).sort()
    const [smallest = Number.NaN, largest = Number.NaN] = [shares[0], shares.at(-1)]
    return { replicas, smallest, largest, imbalance: largest * shares.length }
  })
