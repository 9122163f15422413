/**
 * Asks the nodes of a Cluster for its **layout**: the masters and their slots. No single node's answer is trusted: it
 * may be cut off from the others, name an address that it has left, or belong to another Cluster by now. So each query
 * asks a quorum of nodes, and `Vote.ts` picks the answer that becomes the `current` layout.
 *
 * A **seed** is an address in the options. Between the queries, `Seeds` checks whether the seeds still lead to the
 * Cluster in use. A **foreign** node is one of another Cluster.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Connection } from "../connection/Connection.ts"
import { notConnected } from "../connection/Faults.ts"
import { fullGracePeriod } from "./HedgedQuery.ts"
import * as Layout from "./Layout.ts"
import {
  type Address,
  distinct,
  foreignNodeWarning,
  type MakeSource,
  type MasterQuery,
  nameOf,
  type QueryContext,
  type SeedCheck,
  type Source,
  seedsMovedWarning,
  shuffled
} from "./MasterSource.ts"
import { Seeds } from "./Seeds.ts"
import * as Vote from "./Vote.ts"

export interface ClusterOptions {
  /** The addresses in the options. */
  readonly seeds: () => ReadonlyArray<Address>
  readonly dial: Source["dial"]
  /** Gives the address at which a node is reached, from the one that it announces. */
  readonly translate: (announced: Address) => Address
}

type Answers = ReadonlyArray<Layout.Layout>

/**
 * How many nodes must answer a query for the masters: `usualQuorum` while they confirm the known layout, at most
 * `startupQuorum` when the client starts, and `conflictQuorum` when the answers differ.
 */
const [usualQuorum, startupQuorum, conflictQuorum] = [2, 3, 5]

/** With only two seeds, a majority needs both, so the first query waits this many ms for the slower one. */
const shortGracePeriod = 50

/** A node that has not answered is asked last for this many milliseconds. */
const deprioritizedFor = 60_000

/** After this many ms without an answer from its Cluster, a process follows even a minority of seeds to another. */
const lostAfter = 60_000

const noSlots: Fault = { reason: "BadReply", detail: "CLUSTERDOWN: some hash slots are not served by any node" }

const onlyForeignNodes: Fault = { reason: "Reset", detail: "the nodes that answer belong to another Cluster" }

const switchWarning = ({ queriedNode }: Layout.Layout) =>
  `GhostDB: no node of the Cluster answers any more, so the one that ${nameOf(queriedNode)} belongs to is used in its place`

const isAmong = (addresses: ReadonlyArray<Address>, address: Address) =>
  addresses.some((other) => nameOf(other) === nameOf(address))

/**
 * The addresses of the masters that `one` has and `other` lacks. Such a master knows its own role best, so it is asked
 * before it is dropped. A layout's `fingerprint` is a text of its masters, with their addresses and slots.
 */
const mastersOnlyIn = (one: Layout.Layout, other: Layout.Layout): ReadonlyArray<Address> =>
  one.masters.filter(({ id }) => !other.fingerprint.includes(id)).map(({ address }) => address)

/** The address by which a node was asked, and the remote address of the socket that this has led to. */
const endpointsOf = ({ socket }: Connection, queriedNode: Address): ReadonlyArray<Address> => [
  queriedNode,
  { host: socket?.remoteAddress ?? queriedNode.host, port: socket?.remotePort ?? queriedNode.port }
]

/**
 * Makes the discovery for one client. It calls `changed` to ask for a new query, which begins with the given node, if
 * any. `moved` says that the seeds lead to another Cluster, so that a query under way is about the wrong one.
 */
export const source =
  ({ dial, seeds, translate }: ClusterOptions): MakeSource =>
  ({ changed, moved, warn }, timeouts) => {
    let current: Layout.Layout | undefined
    /** Since when only other Clusters have answered. */
    let lostAt: number | undefined
    /** When each asked node last failed to answer. */
    const unresponsiveAt = new Map<string, number>()
    /** The IDs of all nodes that the Cluster in use has ever had. One that is found in another was moved there. */
    const seenNodeIds = new Set<string | undefined>()
    /**
     * The addresses that the Cluster's nodes have ever had. An unknown node that answers at one of them has only
     * replaced a node, and is no sign that a seed has moved to another Cluster.
     */
    const seenAddresses = new Set<string>()
    /** The nodes of other Clusters that the log has already warned of. */
    const foreignNodes = new Set<string>()
    /** The seed that last confirmed the layout, and the remote address that it has led to. */
    let confirmingSeed: ReadonlyArray<Address> = []

    const adopt = (layout: Layout.Layout) => {
      current = layout
      for (const { address, node } of layout.members) {
        seenNodeIds.add(node)
        seenAddresses.add(nameOf(address))
      }
    }

    /** Forgets the nodes of the Cluster in use before a switch to another, so that a switch back is possible. */
    const forgetCluster = () => {
      for (const names of [seenNodeIds, seenAddresses, foreignNodes]) names.clear()
    }

    /**
     * Asks a node for its layout. `CLUSTER NODES` is the far longer reply, so it is left out if `suffices` holds for
     * the reply to `CLUSTER SLOTS`, and the current layout is then returned as the answer.
     */
    const layoutAt = async (
      connection: Connection,
      queriedNode: Address,
      suffices?: (answer: Layout.Layout, current: Layout.Layout) => boolean
    ): Promise<Layout.Layout> => {
      const askNodes = () => connection.ask("cluster", "NODES").then(String, () => "")
      const [slots, nodes] = await Promise.all([connection.ask("cluster", "SLOTS"), suffices ? undefined : askNodes()])
      const expected = current?.members.find(({ address }) => nameOf(address) === nameOf(queriedNode))?.node
      const context = { expected, queriedNode, translate }
      if (current !== undefined && suffices?.(Layout.read(slots, "", context), current) === true) {
        return { ...current, queriedNode, queriedNodeId: expected }
      }
      const answer = Layout.read(slots, nodes ?? (await askNodes()), context)
      return answer.masters.length === 0 ? Promise.reject(noSlots) : answer
    }

    /** Whether a foreign node has never been a member of the Cluster in use, nor has a former member's address. */
    const isUnknownNode = ({ queriedNodeId }: Layout.Layout, endpoints: ReadonlyArray<Address>) =>
      !seenNodeIds.has(queriedNodeId) && !endpoints.some((endpoint) => seenAddresses.has(nameOf(endpoint)))

    /**
     * Finds out whether a seed leads to the Cluster in use (`Confirmed`), or to an unknown one (`Elsewhere`). Any other
     * answer is `Unclear`, and starts a query, since slots may have moved, unless the seed is known to be foreign.
     */
    const checkSeed = async (connection: Connection, seed: Address): Promise<SeedCheck<Layout.Layout>> => {
      const answer = await layoutAt(connection, seed, Layout.haveSameOwners)
      if (current === undefined) return { _tag: "Unclear" }
      const endpoints = endpointsOf(connection, seed)
      if (Layout.haveSameOwners(answer, current)) {
        confirmingSeed = endpoints
        foreignNodes.delete(nameOf(seed))
        return { _tag: "Confirmed" }
      }
      if (!Vote.mayBeSameCluster(current, answer) && isUnknownNode(answer, endpoints))
        return { _tag: "Elsewhere", servers: answer }
      if (!foreignNodes.has(nameOf(seed))) changed(seed)
      return { _tag: "Unclear" }
    }

    const ignore = (foreignNode: Address) => {
      if (!foreignNodes.has(nameOf(foreignNode))) warn(foreignNodeWarning(foreignNode, "another Cluster"))
      foreignNodes.add(nameOf(foreignNode))
    }

    /** `Seeds` calls this when most seeds lead to another Cluster. While only a few do, it calls `ignore`. */
    const follow = (layout: Layout.Layout, movedSeeds: ReadonlyArray<Address>) => {
      // A query for the masters may have switched to this Cluster meanwhile, because the old one is gone.
      if (current !== undefined && Vote.mayBeSameCluster(current, layout)) return
      warn(seedsMovedWarning(movedSeeds, "another Cluster"))
      forgetCluster()
      adopt(layout)
    }

    const needsCheck = () => current !== undefined
    const seedWatch = new Seeds(
      { seeds, dial, needsCheck, checkSeed, isSameDeployment: Vote.isSameCluster, follow, ignore },
      timeouts,
      moved
    )

    /** Shuffles addresses, so that all processes' queries spread over all nodes. Silent nodes come last. */
    const inQueryOrder = (addresses: ReadonlyArray<Address>): ReadonlyArray<Address> =>
      shuffled(addresses).toSorted(
        (a, b) => Number(unresponsiveAt.has(nameOf(a))) - Number(unresponsiveAt.has(nameOf(b)))
      )

    const membersOf = (layout: Layout.Layout | undefined) =>
      inQueryOrder(layout?.members.map(({ address }) => address) ?? []).slice(0, conflictQuorum + 1)

    /** Picks the answers that came from seeds, in the order of the options. */
    const ofSeeds = (answers: Answers): Answers =>
      distinct(seeds()).flatMap((seed) => answers.filter(({ queriedNode }) => nameOf(queriedNode) === nameOf(seed)))

    /**
     * Decides whether to switch to another Cluster when no node of the `old` one answers, as after it was set up anew.
     * Returns the new Cluster's layout, or undefined to stay.
     */
    const successorOf = (old: Layout.Layout, answers: Answers, { isConnected }: QueryContext) => {
      const next = Vote.mostCommon(ofSeeds(answers))
      if (next === undefined) return undefined
      lostAt ??= performance.now()
      const sameClusterAnswers = answers.filter((answer) => Vote.isSameCluster(next, answer))
      const masters = old.masters.map(({ address }) => address)
      // A connection to a master shows that the old Cluster lives, unless the new one has the masters' addresses.
      if (isConnected && !sameClusterAnswers.some(({ queriedNode }) => isAmong(masters, queriedNode))) return undefined
      // A seed whose node was a member of the old Cluster does not count: that node was moved to the other Cluster,
      // which says nothing about which Cluster the options mean.
      const newcomers = ofSeeds(sameClusterAnswers).filter(({ queriedNodeId }) => !seenNodeIds.has(queriedNodeId))
      const hasSeedMajority = 2 * newcomers.length > distinct(seeds()).length
      if (!hasSeedMajority && performance.now() <= lostAt + lostAfter) return undefined
      warn(switchWarning(next))
      forgetCluster()
      return Vote.winner(sameClusterAnswers, next)
    }

    const recordUnresponsive = (answers: Answers, asked: ReadonlyArray<Address>) => {
      const now = performance.now()
      for (const queriedNode of asked) unresponsiveAt.set(nameOf(queriedNode), now)
      for (const { queriedNode } of answers) unresponsiveAt.delete(nameOf(queriedNode))
      for (const [name, at] of unresponsiveAt) if (now > at + deprioritizedFor) unresponsiveAt.delete(name)
    }

    const recordForeignNodes = (ownLayout: Layout.Layout, answers: Answers) => {
      for (const answer of answers) {
        if (Vote.mayBeSameCluster(ownLayout, answer)) foreignNodes.delete(nameOf(answer.queriedNode))
        else ignore(answer.queriedNode)
      }
    }

    /**
     * Makes one query. Its runner calls `ask` for the `candidates` in their order, for as long as answers are
     * `missing`. Once the answers would do, `gracePeriod` says how long to wait for further ones, and `conclude` gives
     * the result.
     */
    const createQuery = (queryContext: QueryContext): MasterQuery => {
      const answers: Array<Layout.Layout> = []
      // The node whose report has caused the query is asked first.
      const first = queryContext.from === undefined ? [] : [queryContext.from]
      const { isConfirmed } = queryContext
      const isStart = current === undefined
      const [members, seedAddresses] = [membersOf(current), inQueryOrder(distinct(seeds()))]
      // A seed that has just confirmed the layout counts as one answer, so it is asked last, and the quorum is lower.
      const isConfirmingSeed = (member: Address) => isConfirmed && isAmong(confirmingSeed, member)
      const knownNodes = members.toSorted((a, b) => Number(isConfirmingSeed(a)) - Number(isConfirmingSeed(b)))
      // How many answers are enough if they agree. The first query waits for no node that the options do not name,
      // since a replica may be out of reach.
      const quorum = isStart
        ? Math.min(Math.floor(seedAddresses.length / 2) + 1, startupQuorum)
        : usualQuorum - Number(isConfirmed)
      /** Answers of unknown foreign nodes. They cause no warning, since `Seeds` decides if a seed has moved there. */
      const unknownNodeAnswers = new Set<Layout.Layout>()
      /** Further nodes to ask, which the answers have named. */
      const discovered: Array<Address> = []
      /** The layout that the answers are compared with. At the start, the seeds say which Cluster is meant. */
      const reference = () => current ?? Vote.mostCommon(ofSeeds(answers)) ?? answers[0]
      const winner = () => {
        const ownLayout = reference()
        return ownLayout && Vote.winner(answers, ownLayout)
      }
      return {
        // After the start, the seeds are asked last. They help when all known nodes have moved to other addresses.
        candidates: () =>
          isStart ? [...seedAddresses, ...discovered] : [...first, ...discovered, ...knownNodes, ...seedAddresses],
        // At the start, one seed more than needed is asked at once, so that a silent seed delays nothing.
        extraRequests: isStart && seedAddresses.length > quorum ? 1 : 0,
        missing: () => {
          const ownLayout = reference()
          const isAgreed = answers.every(({ fingerprint }) => fingerprint === ownLayout?.fingerprint)
          // A node may answer at two addresses, but has only one vote.
          const votes = new Set(answers.map((answer) => answer.queriedNodeId ?? nameOf(answer.queriedNode))).size
          return Math.max((isAgreed ? quorum : conflictQuorum) - votes, winner() === undefined ? 1 : 0)
        },
        ask: async (connection, queriedNode) => {
          const maySkipClusterNodes = isConfirmed && answers.length === 0
          const answer = await layoutAt(connection, queriedNode, maySkipClusterNodes ? Layout.areEqual : undefined)
          answers.push(answer)
          if (current === undefined) discovered.push(...(answers.length === 1 ? membersOf(answer) : []))
          else if (Vote.mayBeSameCluster(current, answer)) {
            discovered.push(
              ...distinct([...mastersOnlyIn(current, answer), ...mastersOnlyIn(answer, current)]).slice(0, usualQuorum)
            )
          } else if (isUnknownNode(answer, endpointsOf(connection, queriedNode))) unknownNodeAnswers.add(answer)
        },
        gracePeriod: () =>
          winner() &&
          (isStart && seedAddresses.length <= 2 && answers.length === 1 ? shortGracePeriod : fullGracePeriod),
        conclude: (faults, asked) => {
          recordUnresponsive(answers, asked)
          const found = winner() ?? (current && successorOf(current, answers, queryContext))
          if (found !== undefined) adopt(found)
          if (current !== undefined)
            recordForeignNodes(
              current,
              answers.filter((answer) => !unknownNodeAnswers.has(answer))
            )
          // The only node that has answered may be cut off, so the others are asked while the first commands run.
          if (isStart && answers.length === 1 && (found?.members.length ?? 0) > 1) changed()
          if (found !== undefined || answers.length === 0) lostAt = undefined
          if (found !== undefined) return found.masters
          if (answers.length > 0) return onlyForeignNodes
          return faults.find(({ reason }) => reason === "BadReply") ?? faults.at(-1) ?? notConnected
        }
      }
    }

    return { dial, createQuery, seeds: seedWatch }
  }
