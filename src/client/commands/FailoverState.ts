/**
 * The pure state machine of one command's failover, whose steps `Failover` carries out. A command's route is a node, or
 * why there is none: `"no leader"`, `"no node"` (none is live) or `"gone"` (the only allowed node is dead).
 */

import type { NodeFailure } from "../../core/model/GhostDBError.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import type { FailureVerdict } from "../cluster/FailureDetector.ts"
import type * as Routing from "../cluster/Routing.ts"

export interface Destination {
  readonly route: (state: ClusterState.ClusterState) => Routing.Route
  /** Where the command goes while a raft cluster has no leader; absent if it waits for a leader. */
  readonly withoutLeader?: Destination["route"] | undefined
  /** The only node that may run the command; absent if any node may. */
  readonly only?: string | undefined
  /** Set if the command only tests its node, on behalf of commands that may go to another. */
  readonly isProbe?: true
}

export interface Progress {
  /** The failures so far, without duplicates. */
  readonly failures: ReadonlyArray<NodeFailure>
  /** Whether the dead nodes have been probed for this command. */
  readonly probed: boolean
  /**
   * Whether the command has searched for the raft leader. It is reset when a node turns out to be dead or not to lead,
   * and after each wait for an election.
   */
  readonly searched: boolean
  /** The last node that refused the command because it does not lead. */
  readonly refusedBy: string | undefined
  /**
   * The last node that answered with a redirect, which asks the client to tell a node that was away which of its keys
   * were written meanwhile, and then to send the command again.
   */
  readonly deferredBy: string | undefined
  /** Whether the last failure ends the command. */
  readonly ended: boolean
}

/** What a command does next. `route` is how the node was chosen, and must still lead to it when it is tried. */
export type Step =
  | { readonly _tag: "Attempt"; readonly node: string; readonly route: Destination["route"] }
  | { readonly _tag: "ProbeDead" }
  | { readonly _tag: "FindLeader" }
  | { readonly _tag: "AwaitLeader" }
  | { readonly _tag: "Fail"; readonly failures: ReadonlyArray<NodeFailure> }

export const initial: Progress = {
  failures: [],
  probed: false,
  searched: false,
  refusedBy: undefined,
  deferredBy: undefined,
  ended: false
}

/** `late` is whether the command's deadline has passed. */
export const nextStep = (
  target: Destination,
  progress: Progress,
  state: ClusterState.ClusterState,
  late: boolean
): Step => {
  if (progress.ended) return fail(progress.failures)
  if (late) return fail(timedOut(progress, state))
  const route = target.route(state)
  if (typeof route === "object" && route.node !== progress.refusedBy) return attempt(route.node, target.route)
  if (route === "no node") return progress.probed ? fail(exhausted(target, progress, state)) : { _tag: "ProbeDead" }
  if (route === "gone") return fail(exhausted(target, progress, state))
  if (!progress.searched) return { _tag: "FindLeader" }
  const other = target.withoutLeader?.(state)
  return target.withoutLeader !== undefined && typeof other === "object"
    ? attempt(other.node, target.withoutLeader)
    : { _tag: "AwaitLeader" }
}

const attempt = (node: string, route: Destination["route"]): Step => ({ _tag: "Attempt", node, route })

const fail = (failures: ReadonlyArray<NodeFailure>): Step => ({ _tag: "Fail", failures })

/** Adds a failure, unless the node has failed in this way before, as it may while a command waits. */
const withFailure = (failures: ReadonlyArray<NodeFailure>, failure: NodeFailure): ReadonlyArray<NodeFailure> =>
  failures.some(({ node, reason }) => node === failure.node && reason === failure.reason)
    ? failures
    : [...failures, failure]

/** The failures to report when no node is left: why the nodes are dead if that is known, or else the command's own. */
const exhausted = (
  { only }: Destination,
  { failures }: Progress,
  state: ClusterState.ClusterState
): ReadonlyArray<NodeFailure> => {
  if (only !== undefined) {
    const death = state.nodes.get(only)?.death
    return death === undefined ? failures : [death]
  }
  const dead = ClusterState.deaths(state)
  return dead.length > 0 ? dead : failures
}

/** The failures to report when the deadline has passed between attempts, while the command waited or searched. */
const timedOut = ({ deferredBy, failures }: Progress, state: ClusterState.ClusterState): ReadonlyArray<NodeFailure> => {
  if (deferredBy === undefined) return failures.length > 0 ? failures : ClusterState.deaths(state)
  return withFailure(failures, lateHandoff(deferredBy))
}

/** The failure of a command that a node has redirected, and whose deadline has passed since. */
export const lateHandoff = (node: string): NodeFailure => ({
  node,
  reason: "Deadline",
  detail: "the deadline passed while a node that was away was told what had been written meanwhile"
})

export const afterDeferral = (progress: Progress, node: string): Progress => ({ ...progress, deferredBy: node })

/** All attempts on the node have failed. */
export const afterFailure = (progress: Progress, failure: NodeFailure, verdict: FailureVerdict): Progress => {
  const failures = withFailure(progress.failures, failure)
  switch (verdict) {
    case "retry":
      return progress
    case "dead":
      return { ...progress, failures, searched: false }
    case "redirect":
      return { ...progress, failures, searched: false, refusedBy: failure.node }
    case "suspect":
    case "local":
      return { ...progress, failures, ended: true }
  }
}

/** The deadline has passed while a node was tried. `failure` says how. */
export const afterDeadline = (progress: Progress, failure: NodeFailure): Progress => ({
  ...progress,
  failures: [...progress.failures, failure],
  ended: true
})

export const afterProbe = (progress: Progress): Progress => ({ ...progress, probed: true })

/** `leader` is undefined if none was found. */
export const afterSearch = (progress: Progress, leader: string | undefined): Progress => ({
  ...progress,
  searched: true,
  refusedBy: leader === undefined || leader === progress.refusedBy ? progress.refusedBy : undefined
})

/**
 * There is no leader, so the command waits. The members that cannot serve it are added to its failures. `refusals` are
 * the failures of members that refuse to say who leads: if all members refuse, there is nothing to wait for.
 */
export const awaitingLeader = (
  progress: Progress,
  state: ClusterState.ClusterState,
  refusals: ReadonlyMap<string, NodeFailure> = new Map()
): Progress => {
  let { failures } = progress
  let ended = refusals.size > 0
  for (const { death, dialect, node } of state.nodes.states) {
    if (death !== undefined) failures = withFailure(failures, death)
    else if (dialect === "raft") {
      const refusal = refusals.get(node)
      ended &&= refusal !== undefined && !ClusterState.isRepeatable(refusal)
      failures = withFailure(
        failures,
        refusal ?? { node, reason: "NotLeader", detail: "the raft cluster has no leader" }
      )
    }
  }
  return { ...progress, failures, ended }
}

/** `again` is false if the command cannot wait any longer for a raft election. */
export const afterWait = (progress: Progress, again: boolean): Progress => ({
  ...progress,
  searched: false,
  refusedBy: undefined,
  ended: !again
})
