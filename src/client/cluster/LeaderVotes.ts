/** Decides which member leads, from the answers of raft members: the leader that each names, and who acts as one. */
import * as NodeAddress from "../../core/model/NodeAddress.ts"
import * as ClusterState from "./ClusterState.ts"

/** A restarted member needs at least this many milliseconds to become the leader, as real servers are configured. */
export const shortestElection = 1000

/** For up to this many milliseconds, members may name a leader that is gone. Real servers notice in 1 to 2 seconds. */
const followerTimeout = 3000

/** A member that acts as the leader, by answering a leader-only command. It `isEmpty` if it reported no entries. */
export interface Contender {
  readonly node: string
  readonly isEmpty: boolean
}

/** The last leader that was found. `lostFor` is the milliseconds since it stopped counting as the leader, or 0. */
export interface FormerLeader {
  readonly node: string
  readonly lostFor: number
}

export const hostOf = (address: string, port: number): string => NodeAddress.parseAddress(address, port).host

/** The addresses that members name as their leader. */
export class Votes {
  private members: number
  readonly #counts = new Map<string, number>()

  constructor(members: number) {
    this.members = members
  }

  get namesAnyLeader(): boolean {
    return this.#counts.size > 0
  }

  get elected(): string | undefined {
    return [...this.#counts].find(([, count]) => count * 2 > this.members)?.[0]
  }

  add(address: string): void {
    this.#counts.set(address, (this.#counts.get(address) ?? 0) + 1)
  }

  /** Takes the vote from a node that was asked but turned out not to be a raft member. */
  dismiss(): void {
    this.members -= 1
  }

  /** The addresses without a majority, those with more votes first. */
  get others(): ReadonlyArray<string> {
    const { elected } = this
    return [...this.#counts]
      .filter(([address]) => address !== elected)
      .sort(([, a], [, b]) => b - a)
      .map(([address]) => address)
  }
}

/**
 * Whether to believe a member that acts as the leader. If its connection was lost, it may have been restarted empty,
 * and lead a cluster of its own. So a majority must name its host.
 *
 * That is not enough for an empty member that was the leader before, because the other members still name it for some
 * seconds. Such a member is believed in the first second after the client has lost it as the leader, when it cannot
 * have been restarted and elected yet, and after three seconds, when the others have noticed.
 */
export const isBelieved = (
  state: ClusterState.ClusterState,
  { isEmpty, node }: Contender,
  votes: Votes,
  former: FormerLeader | undefined,
  port: number
): boolean => {
  const member = state.nodes.get(node)
  if (member === undefined || !ClusterState.mayHaveRestarted(state, member)) return true
  const { elected } = votes
  if (elected === undefined || hostOf(elected, port) !== hostOf(node, port)) return false
  if (!isEmpty || former?.node !== node) return true
  return former.lostFor < shortestElection || former.lostFor >= followerTimeout
}
