/**
 * Asks the nodes of a Cluster for its **layout**: the masters and their slots. No single node's answer is trusted: it
 * may be cut off from the others, name an address that it has left, or belong to another Cluster by now. So each query
 * asks a quorum of nodes, and `Vote.winner` picks the answer that becomes the current layout. For example, two nodes
 * are asked. If both give the current layout, it stays. If one names a new master, five are asked, that master first.
 *
 * A **seed** is an address in the options. Between the queries, `Seeds` checks whether the seeds still lead to the
 * Cluster in use. `ClusterInUse` tells its nodes from those of other Clusters, and decides when to switch.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Connection } from "../connection/Connection.ts"
import { notConnected } from "../connection/Faults.ts"
import { ClusterInUse } from "./ClusterInUse.ts"
import { fullGracePeriod } from "./HedgedQuery.ts"
import * as Layout from "./Layout.ts"
import {
  type Address,
  distinct,
  isAmong,
  type MakeSource,
  type MasterQuery,
  nameOf,
  type QueryContext,
  type SeedCheck,
  type Source,
  shuffled
} from "./MasterSource.ts"
import { Seeds } from "./Seeds.ts"
import * as Vote from "./Vote.ts"

export interface ClusterOptions {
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

const noSlots: Fault = { reason: "BadReply", detail: "CLUSTERDOWN: some hash slots are not served by any node" }

const onlyForeignNodes: Fault = { reason: "Reset", detail: "the nodes that answer belong to another Cluster" }

const faultOf = (answers: Answers, faults: ReadonlyArray<Fault>): Fault =>
  answers.length > 0
    ? onlyForeignNodes
    : (faults.find(({ reason }) => reason === "BadReply") ?? faults.at(-1) ?? notConnected)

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
 * The discovery calls `changed` to ask for a new query, which begins with the given node, if any. `moved` says that the
 * seeds lead to another Cluster, so that a query under way is about the wrong one.
 */
export const source =
  ({ dial, seeds, translate }: ClusterOptions): MakeSource =>
  ({ changed, moved, warn }, timeouts) => {
    const cluster = new ClusterInUse(seeds, warn)
    /** When each asked node last failed to answer. */
    const unresponsiveAt = new Map<string, number>()
    /** The seed that last confirmed the layout, and the remote address that it has led to. */
    let confirmingSeed: ReadonlyArray<Address> = []

    /**
     * Asks a node for its layout. `CLUSTER NODES` is the far longer reply, so it is left out if `suffices` holds for
     * the reply to `CLUSTER SLOTS`, and the current layout is then returned as the answer. For a seed, the same owners
     * of the slots suffice (`haveSameOwners`). A query also needs the same addresses and replicas (`areEqual`).
     */
    const layoutAt = async (
      connection: Connection,
      queriedNode: Address,
      suffices?: (answer: Layout.Layout, current: Layout.Layout) => boolean
    ): Promise<Layout.Layout> => {
      const askNodes = () => connection.ask("cluster", "NODES").then(String, () => "")
      const [slots, nodes] = await Promise.all([connection.ask("cluster", "SLOTS"), suffices ? undefined : askNodes()])
      const { current } = cluster
      const expected = current?.members.find(({ address }) => nameOf(address) === nameOf(queriedNode))?.node
      const context = { expected, queriedNode, translate }
      if (current !== undefined && suffices?.(Layout.read(slots, "", context), current) === true) {
        return { ...current, queriedNode, queriedNodeId: expected }
      }
      const answer = Layout.read(slots, nodes ?? (await askNodes()), context)
      return answer.masters.length === 0 ? Promise.reject(noSlots) : answer
    }

    /**
     * Finds out whether a seed leads to the Cluster in use (`Confirmed`), or to another one (`Elsewhere`). Any other
     * answer is `Unclear`, and starts a query, since slots may have moved, unless the seed is known to be foreign.
     */
    const checkSeed = async (connection: Connection, seed: Address): Promise<SeedCheck<Layout.Layout>> => {
      const answer = await layoutAt(connection, seed, Layout.haveSameOwners)
      const { current } = cluster
      if (current === undefined) return { _tag: "Unclear" }
      const endpoints = endpointsOf(connection, seed)
      if (Layout.haveSameOwners(answer, current)) {
        confirmingSeed = endpoints
        cluster.foreignNodes.delete(nameOf(seed))
        return { _tag: "Confirmed" }
      }
      if (cluster.isStranger(answer, endpoints)) return { _tag: "Elsewhere", servers: answer }
      if (!cluster.foreignNodes.has(nameOf(seed))) changed(seed)
      return { _tag: "Unclear" }
    }

    const { follow, ignore } = cluster
    const needsCheck = () => cluster.current !== undefined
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

    const recordUnresponsive = (answers: Answers, asked: ReadonlyArray<Address>) => {
      const now = performance.now()
      for (const queriedNode of asked) unresponsiveAt.set(nameOf(queriedNode), now)
      for (const { queriedNode } of answers) unresponsiveAt.delete(nameOf(queriedNode))
      for (const [name, at] of unresponsiveAt) if (now > at + deprioritizedFor) unresponsiveAt.delete(name)
    }

    /**
     * A query's runner calls `ask` for the `candidates` in their order, for as long as answers are `missing`. Once the
     * answers would do, `gracePeriod` says how long to wait for further ones, and `conclude` gives the result.
     */
    const createQuery = (queryContext: QueryContext): MasterQuery => {
      const answers: Array<Layout.Layout> = []
      // The node whose report has caused the query is asked first.
      const first = queryContext.from === undefined ? [] : [queryContext.from]
      const { isConfirmed } = queryContext
      const isStart = cluster.current === undefined
      const [members, seedAddresses] = [membersOf(cluster.current), inQueryOrder(distinct(seeds()))]
      // A seed that has just confirmed the layout counts as one answer, so it is asked last, and the quorum is lower.
      const isConfirmingSeed = (member: Address) => isConfirmed && isAmong(confirmingSeed, member)
      const knownNodes = members.toSorted((a, b) => Number(isConfirmingSeed(a)) - Number(isConfirmingSeed(b)))
      // How many answers are enough if they agree. The first query waits for no node that the options do not name,
      // since a replica may be out of reach.
      const quorum = isStart
        ? Math.min(Math.floor(seedAddresses.length / 2) + 1, startupQuorum)
        : usualQuorum - Number(isConfirmed)
      /** These answers cause no warning, since `Seeds` decides whether a seed has moved to their Cluster. */
      const ofStrangers = new Set<Layout.Layout>()
      /** Further nodes to ask, which the answers have named. */
      const discovered: Array<Address> = []
      /** The layout that the answers are compared with. At the start, the seeds say which Cluster is meant. */
      const reference = () => cluster.current ?? cluster.meantBySeeds(answers) ?? answers[0]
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
          const { current } = cluster
          if (current === undefined) discovered.push(...(answers.length === 1 ? membersOf(answer) : []))
          else if (Vote.mayBeSameCluster(current, answer)) {
            discovered.push(
              ...distinct([...mastersOnlyIn(current, answer), ...mastersOnlyIn(answer, current)]).slice(0, usualQuorum)
            )
          } else if (cluster.isStranger(answer, endpointsOf(connection, queriedNode))) ofStrangers.add(answer)
        },
        gracePeriod: () =>
          winner() &&
          (isStart && seedAddresses.length <= 2 && answers.length === 1 ? shortGracePeriod : fullGracePeriod),
        conclude: (faults, asked) => {
          recordUnresponsive(answers, asked)
          const layout = winner() ?? cluster.successorIn(answers, queryContext.isConnected)
          if (layout !== undefined) cluster.adopt(layout)
          cluster.recordForeignNodes(answers.filter((answer) => !ofStrangers.has(answer)))
          // The only node that has answered may be cut off, so the others are asked while the first commands run.
          if (isStart && answers.length === 1 && (layout?.members.length ?? 0) > 1) changed()
          if (layout !== undefined || answers.length === 0) cluster.onlyForeignSince = undefined
          return layout?.masters ?? faultOf(answers, faults)
        }
      }
    }

    return { dial, createQuery, seeds: seedWatch }
  }
