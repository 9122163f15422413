/**
 * Searches for the leader of a raft cluster, and renews the lease during which reads go to it. Members name their
 * leader by its raft address, whose port is not that of HTTP, so the address alone does not identify a node. A search
 * therefore polls the members, and then sends the candidates `nodeSize`, a command that only a leader answers.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { NodeFailure } from "../../core/model/GhostDBError.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as SharedWork from "../../core/runtime/SharedWork.ts"
import type { Connections } from "../transport/Transport.ts"
import * as ClusterState from "./ClusterState.ts"
import type { FailureDetector } from "./FailureDetector.ts"
import { type Handshake, headroom } from "./Handshake.ts"
import { type Contender, hostOf, isBelieved, shortestElection } from "./LeaderVotes.ts"
import { request } from "./ownRequest.ts"
import * as RaftMembers from "./RaftMembers.ts"
import type { Revival } from "./Revival.ts"
import type { StateRef } from "./StateRef.ts"

export interface LeaderSearch {
  /**
   * Asks the live raft members for their leader, unless a search has just failed; concurrent callers share one search.
   * None if there is no leader by `deadline`, in milliseconds of the monotonic clock.
   */
  readonly findLeader: (deadline: number) => Effect.Effect<Option.Option<string>>
  /** The members that refused a request of the last search, such as with HTTP 401, each with its failure. */
  readonly refusals: () => ReadonlyMap<string, NodeFailure>
  /**
   * Called for each read that goes to the leader. Once half of the leader's lease has passed, this checks in the
   * background that the node still leads, and extends the lease. `now` is in milliseconds of the monotonic clock.
   */
  readonly renewLease: (now: number) => void
}

const minSearchInterval = 50

/** The number of consecutive requests of a search: two pings, the leader's address, and a leader-only command twice. */
const sequentialRequests = 5

/** If the leader is not among the live nodes, it may be a dead node that has returned, which `probeDead` finds. */
export const make = Effect.fnUntraced(function* (
  ref: StateRef,
  handshake: Handshake,
  { probeDead }: Revival,
  detector: FailureDetector,
  connections: Connections,
  { attemptTimeout, leaderLease, port }: Settings
): Effect.fn.Return<LeaderSearch, never, Scope.Scope> {
  const scope = yield* Effect.scope
  const clock = yield* Clock.Clock
  const runtime = yield* Effect.context()
  const now = () => Fibers.now(clock)
  const membersBase = { ref, handshake, detector, connections, now }
  let refusals: ReadonlyMap<string, NodeFailure> = new Map()
  const lastLeader = makeLastLeader(ref, now)
  /** The raft address of the last leader, if it has told it. */
  let raftAddress: string | undefined
  let searchAgainAt = -Infinity
  let renewAt = -Infinity

  const search = Effect.fnUntraced(function* (endsAt: number) {
    const stateAtStart = yield* ref.get
    const refused = new Map<string, NodeFailure>()
    const members: RaftMembers.RaftMembers = { ...membersBase, refusals: refused }
    const nodes = ClusterState.liveNodes(stateAtStart).filter(({ node }) => !detector.isSilent(node))
    const voters = nodes.filter(({ dialect }) => dialect === undefined || dialect === "raft").map(({ node }) => node)
    const poll = yield* RaftMembers.poll(members, voters, endsAt)
    const { votes } = poll
    const found = yield* followVotes(
      members,
      poll,
      nodes.map(({ node }) => node),
      endsAt,
      port,
      (contender) => isBelieved(stateAtStart, contender, votes, lastLeader.former(), port)
    )
    refusals = refused
    if (Option.isSome(found)) {
      const { askedAt, node } = found.value
      lastLeader.set(node)
      raftAddress = undefined
      renewAt = askedAt + leaderLease / 2
      const until = askedAt + leaderLease
      const { after } = yield* ref.update((self) =>
        ClusterState.leaderFound(self, node, { asked: stateAtStart, until })
      )
      return Option.fromNullishOr(after.leader)
    }
    if (votes.namesAnyLeader) yield* Fibers.forkIn(scope)(probeDead(endsAt))
    searchAgainAt = now() + minSearchInterval
    return Option.none<string>()
  })
  const searches = yield* SharedWork.make<Option.Option<string>, never>({
    work: (_, endsAt) => search(endsAt),
    timeout: attemptTimeout * headroom * sequentialRequests,
    isolated: connections.isolatesCallers === true,
    late: Exit.succeed(Option.none())
  })

  const isStillNamed = Effect.suspend(() => {
    const members: RaftMembers.RaftMembers = { ...membersBase, refusals: new Map() }
    return isNamedLeader(members, detector.isSilent, raftAddress, now() + attemptTimeout * headroom)
  })

  /**
   * Confirms that the node still leads by sending it a leader-only command, which writes an entry into the raft log.
   */
  const confirmLeadership = Effect.fnUntraced(function* (leader: string) {
    const askedAt = now()
    const endsAt = askedAt + attemptTimeout * headroom
    const protocol = yield* handshake.handshake(leader, endsAt)
    yield* request(connections, leader, protocol.nodeSize, endsAt)
    const address = yield* Effect.orElseSucceed(request(connections, leader, protocol.getLeader, endsAt), Option.none)
    // The members have just followed this leader, so no other member can be elected within `shortestElection`. Until
    // then, the address that it names is its own.
    if (now() < askedAt + shortestElection) raftAddress = Option.getOrUndefined(address)
  })

  const renew = (leader: string, askedAt: number) =>
    Effect.flatMap(isStillNamed, (named) => (named ? Effect.void : confirmLeadership(leader))).pipe(
      Effect.matchEffect({
        onSuccess: () => ref.update((self) => ClusterState.leaseRenewed(self, leader, askedAt + leaderLease)),
        onFailure: (fault) =>
          // A refusal shows neither that the leader was away nor that it leads: its lease runs out.
          ClusterState.classify(fault) === "refusal"
            ? Effect.void
            : ref
                .update((self) => ClusterState.disconnected(self, leader))
                .pipe(
                  Effect.andThen(fault.reason === "AttemptTimeout" ? detector.attemptTimedOut(leader) : Effect.void),
                  Effect.andThen(searches.run("leader", Infinity))
                )
      })
    )
  return {
    refusals: () => refusals,
    findLeader: (deadline) =>
      Effect.suspend(() => (now() < searchAgainAt ? Effect.succeedNone : searches.run("leader", deadline))),
    renewLease: (at) => {
      const { leader } = ref.current
      if (at < renewAt || leader === undefined) return
      renewAt = at + leaderLease / 2
      Effect.runForkWith(runtime)(Fibers.forkIn(scope)(renew(leader, at)))
    }
  }
})

/**
 * Whether a majority of all members still names the raft address `address` as the leader. Unlike a leader-only command,
 * this question writes nothing into the raft log.
 */
const isNamedLeader = (
  members: RaftMembers.RaftMembers,
  isSilent: FailureDetector["isSilent"],
  address: string | undefined,
  endsAt: number
): Effect.Effect<boolean> => {
  if (address === undefined) return Effect.succeed(false)
  const { nodes } = members.ref.current
  const all = nodes.states.filter(({ dialect }) => dialect !== "v1" && dialect !== "v2")
  const live = all.filter(({ death, node }) => death === undefined && !isSilent(node)).map(({ node }) => node)
  return Effect.flatMap(RaftMembers.poll(members, live, endsAt, all.length), ({ majority }) =>
    Effect.map(majority, Option.contains(address))
  )
}

/** Remembers the last leader that was found, and when it stopped being the `leader` of the cluster's state. */
const makeLastLeader = (ref: StateRef, now: () => number) => {
  let last: { readonly node: string; lostAt?: number } | undefined
  ref.onChange(({ leader }) => {
    if (last !== undefined && leader !== last.node) last.lostAt ??= now()
  })
  return {
    set: (node: string) => {
      last = { node }
    },
    former: () => last && { node: last.node, lostFor: now() - (last.lostAt ?? now()) }
  }
}

/**
 * Searches for the leader at the addresses that members name: first the address of a majority, as soon as there is one,
 * then the others. For each address, the nodes on its host are asked first.
 */
const followVotes = Effect.fnUntraced(function* (
  members: RaftMembers.RaftMembers,
  { complete, majority, votes }: RaftMembers.Poll,
  nodes: ReadonlyArray<string>,
  endsAt: number,
  port: number,
  isBelieved: (contender: Contender) => boolean
) {
  const findAt = (address: string) => {
    const host = hostOf(address, port)
    const onHost = nodes.filter((node) => hostOf(node, port) === host)
    const elsewhere = nodes.filter((node) => hostOf(node, port) !== host)
    return RaftMembers.refreshDialects(members, onHost, endsAt).pipe(
      Effect.andThen(RaftMembers.findLeading(members, onHost, endsAt, isBelieved)),
      Effect.flatMap((found) =>
        Option.isSome(found) ? Effect.succeed(found) : RaftMembers.findLeading(members, elsewhere, endsAt, isBelieved)
      )
    )
  }
  const elected = yield* majority
  let found = Option.isSome(elected) ? yield* findAt(elected.value) : Option.none()
  if (Option.isNone(found)) yield* complete
  for (const address of votes.others) {
    if (Option.isNone(found)) found = yield* findAt(address)
  }
  return found
})
