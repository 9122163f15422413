/**
 * Remembers which Redis Cluster a client uses, and decides when it switches to another: when most **seeds**, the
 * addresses in the options, lead there, or when only that one still answers.
 *
 * Each node's answer is a **layout**, its view of the masters. `Vote.isSameCluster` holds if the node knows most
 * masters of another layout, and the weaker `mayBeSameCluster` even if it knows one. Failing that, it is **foreign**.
 */
import type { Layout } from "./Layout.ts"
import { type Address, distinct, foreignNodeWarning, isAmong, nameOf, seedsMovedWarning } from "./MasterSource.ts"
import * as Vote from "./Vote.ts"

/** After this many ms without an answer from its Cluster, a process follows even a minority of seeds to another. */
const lostAfter = 60_000

const switchWarning = ({ queriedNode }: Layout) =>
  `GhostDB: no node of the Cluster answers any more, so the one that ${nameOf(queriedNode)} belongs to is used in its place`

export class ClusterInUse {
  current: Layout | undefined
  /** Since when only foreign nodes have answered. */
  onlyForeignSince: number | undefined
  /** The names of the foreign nodes that the log has already warned of. */
  readonly foreignNodes = new Set<string>()
  /** The IDs and the addresses that the Cluster's nodes have ever had. */
  readonly #seenNodeIds = new Set<string | undefined>()
  readonly #seenAddresses = new Set<string>()
  readonly #seeds: () => ReadonlyArray<Address>
  readonly #warn: (message: string) => void

  constructor(seeds: () => ReadonlyArray<Address>, warn: (message: string) => void) {
    this.#seeds = seeds
    this.#warn = warn
  }

  adopt(layout: Layout): void {
    this.current = layout
    for (const { address, node } of layout.members) {
      this.#seenNodeIds.add(node)
      this.#seenAddresses.add(nameOf(address))
    }
  }

  /**
   * Whether a node is foreign, and has never had to do with the Cluster in use. Only that shows that a seed has moved:
   * a former member was itself moved to the other Cluster, and a node at a member's address has only replaced it.
   */
  isStranger(answer: Layout, endpoints: ReadonlyArray<Address>): boolean {
    if (this.current === undefined || Vote.mayBeSameCluster(this.current, answer)) return false
    return (
      !this.#seenNodeIds.has(answer.queriedNodeId) && !endpoints.some((one) => this.#seenAddresses.has(nameOf(one)))
    )
  }

  recordForeignNodes(answers: ReadonlyArray<Layout>): void {
    if (this.current === undefined) return
    for (const answer of answers) {
      if (Vote.mayBeSameCluster(this.current, answer)) this.foreignNodes.delete(nameOf(answer.queriedNode))
      else this.ignore(answer.queriedNode)
    }
  }

  readonly ignore = (foreignNode: Address): void => {
    if (!this.foreignNodes.has(nameOf(foreignNode))) this.#warn(foreignNodeWarning(foreignNode, "another Cluster"))
    this.foreignNodes.add(nameOf(foreignNode))
  }

  /** Switches to the Cluster that most seeds lead to, unless a query has done so meanwhile. */
  readonly follow = (layout: Layout, movedSeeds: ReadonlyArray<Address>): void => {
    if (this.current !== undefined && Vote.mayBeSameCluster(this.current, layout)) return
    this.#leave(seedsMovedWarning(movedSeeds, "another Cluster"))
    this.adopt(layout)
  }

  /** An answer about the Cluster that most of the answering seeds belong to. */
  meantBySeeds(answers: ReadonlyArray<Layout>): Layout | undefined {
    return Vote.mostCommon(this.#ofSeeds(answers))
  }

  /**
   * Decides whether to switch when all answers are foreign, as after the Cluster was set up anew. It gives the layout
   * to adopt, or undefined to stay. `isConnected` says whether the client still has a connection to any master.
   */
  successorIn(answers: ReadonlyArray<Layout>, isConnected: boolean): Layout | undefined {
    const old = this.current
    const next = old && this.meantBySeeds(answers)
    if (old === undefined || next === undefined) return undefined
    this.onlyForeignSince ??= performance.now()
    const ofNext = answers.filter((answer) => Vote.isSameCluster(next, answer))
    const oldMasters = old.masters.map(({ address }) => address)
    // A connection shows that the old Cluster lives, unless the new one has taken over a master's address.
    if (isConnected && !ofNext.some(({ queriedNode }) => isAmong(oldMasters, queriedNode))) return undefined
    // A seed whose node was moved out of the old Cluster says nothing about which Cluster the options mean.
    const newcomers = this.#ofSeeds(ofNext).filter(({ queriedNodeId }) => !this.#seenNodeIds.has(queriedNodeId))
    const hasSeedMajority = 2 * newcomers.length > distinct(this.#seeds()).length
    if (!hasSeedMajority && performance.now() <= this.onlyForeignSince + lostAfter) return undefined
    this.#leave(switchWarning(next))
    return Vote.winner(ofNext, next)
  }

  /** Picks the answers that came from seeds, in the order of the options. */
  #ofSeeds(answers: ReadonlyArray<Layout>): ReadonlyArray<Layout> {
    return distinct(this.#seeds()).flatMap((seed) => answers.filter((one) => nameOf(one.queriedNode) === nameOf(seed)))
  }

  /** Warns of a switch, and forgets the nodes of the Cluster in use, so that a switch back is possible. */
  #leave(warning: string): void {
    this.#warn(warning)
    for (const names of [this.#seenNodeIds, this.#seenAddresses, this.foreignNodes]) names.clear()
  }
}
