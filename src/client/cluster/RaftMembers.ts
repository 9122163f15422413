/** The requests of a leader search: which leader raft members name, and whether a member leads. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { Fault, NodeFailure } from "../../core/model/GhostDBError.ts"
import * as Later from "../../core/runtime/Later.ts"
import type * as Protocol from "../protocol/Protocol.ts"
import type { Connections } from "../transport/Transport.ts"
import * as ClusterState from "./ClusterState.ts"
import type { FailureDetector } from "./FailureDetector.ts"
import { type Handshake, isTimeout } from "./Handshake.ts"
import { type Contender, Votes } from "./LeaderVotes.ts"
import { request } from "./ownRequest.ts"
import type { StateRef } from "./StateRef.ts"

export interface RaftMembers {
  readonly ref: StateRef
  readonly handshake: Handshake
  readonly detector: Pick<FailureDetector, "attemptTimedOut" | "failedWithoutPing">
  readonly connections: Connections
  /** Collects the failure of each member that refuses a request, such as with HTTP 401. */
  readonly refusals: Map<string, NodeFailure>
  /** Milliseconds of the monotonic clock. */
  readonly now: () => number
}

/** A vote that may still be in progress. */
export interface Poll {
  readonly votes: Votes
  /** The first address that a majority names. None if all members have answered and no majority agrees. */
  readonly majority: Effect.Effect<Option.Option<string>>
  /** Waits until every member has answered or failed. */
  readonly complete: Effect.Effect<void>
}

/** Returns a raft member's answer to a request. None if the request fails, or the node is not a raft member. */
const ask = <A>(
  { connections, detector, handshake, refusals }: RaftMembers,
  node: string,
  toRequest: (protocol: Protocol.Protocol) => Protocol.Request<A>,
  endsAt: number
): Effect.Effect<Option.Option<A>> => {
  // A timeout is reported here, since a silent member holds up every search: callers with a short timeout would never
  // get as far as trying that member themselves.
  const recordFault = (fault: Fault) =>
    Effect.suspend(() => {
      if (ClusterState.classify(fault) === "refusal") refusals.set(node, { ...fault, node })
      return isTimeout(fault) ? detector.attemptTimedOut(node) : Effect.void
    })
  return handshake.handshake(node, endsAt).pipe(
    Effect.tapError(recordFault),
    Effect.filterOrFail(({ dialect }) => dialect === "raft"),
    Effect.flatMap((protocol) =>
      // An unreachable member is marked dead here. While other members serve, commands may never go to this one, so
      // only the search would notice.
      Effect.tapError(request(connections, node, toRequest(protocol), endsAt), (fault) =>
        ClusterState.classify(fault) === "down" ? detector.failedWithoutPing(node, fault) : recordFault(fault)
      )
    ),
    Effect.option
  )
}

const isOfAnotherDialect = ({ ref }: RaftMembers, node: string): boolean => {
  const dialect = ref.current.nodes.get(node)?.dialect
  return dialect !== undefined && dialect !== "raft"
}

/**
 * Asks all `members` at once for their leader, in a child fiber of the caller. A majority is more than half of `size`,
 * which by default is the number of members that are asked.
 */
export const poll = Effect.fnUntraced(function* (
  self: RaftMembers,
  members: ReadonlyArray<string>,
  endsAt: number,
  size = members.length
): Effect.fn.Return<Poll> {
  const votes = new Votes(size)
  const majority = yield* Deferred.make<Option.Option<string>>()
  const voting = yield* Effect.forEach(
    members,
    (node) =>
      Effect.map(
        ask(self, node, (protocol) => protocol.getLeader, endsAt),
        (answer) => {
          const address = Option.getOrUndefined(Option.flatten(answer))
          if (address !== undefined) votes.add(address)
          else if (isOfAnotherDialect(self, node)) votes.dismiss()
          const { elected } = votes
          if (elected !== undefined) Later.complete(majority, Exit.succeed(Option.some(elected)))
        }
      ),
    { concurrency: "unbounded", discard: true }
  ).pipe(Effect.ensuring(Deferred.succeed(majority, Option.none())), Effect.forkChild)
  return { votes, majority: Deferred.await(majority), complete: Effect.asVoid(Fiber.await(voting)) }
})

/**
 * Sends a leader-only command to all `nodes` at once. Returns the first node that answers it and that `isBelieved`
 * accepts, with the time at which it was asked.
 */
export const findLeading = (
  self: RaftMembers,
  nodes: ReadonlyArray<string>,
  endsAt: number,
  isBelieved: (contender: Contender) => boolean
): Effect.Effect<Option.Option<{ readonly node: string; readonly askedAt: number }>> =>
  Effect.suspend(() => {
    const askedAt = self.now()
    const asked = nodes.map((node) =>
      Effect.flatMap(
        ask(self, node, (protocol) => protocol.nodeSize, endsAt),
        (size) =>
          Option.isSome(size) && isBelieved({ node, isEmpty: Option.getOrUndefined(size.value) === 0 })
            ? Effect.succeed({ node, askedAt })
            : Effect.fail("not believed" as const)
      )
    )
    const [only] = asked
    return only === undefined ? Effect.succeedNone : Effect.option(asked.length === 1 ? only : Effect.raceAll(asked))
  })

/**
 * Pings those of `nodes` whose last known dialect (version of the protocol) was not raft, and records their dialect. A
 * node that members name as their leader must have become a raft member since.
 */
export const refreshDialects = (self: RaftMembers, nodes: ReadonlyArray<string>, endsAt: number): Effect.Effect<void> =>
  Effect.forEach(
    nodes.filter((node) => isOfAnotherDialect(self, node)),
    (node) =>
      Effect.flatMap(self.handshake.ping(node, endsAt), (dialect) =>
        self.ref.update((state) => ClusterState.dialectKnown(state, node, dialect))
      ).pipe(Effect.ignore),
    { concurrency: "unbounded", discard: true }
  )
