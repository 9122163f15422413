/**
 * The failures in a command on many keys, a **batch**. Thousands of keys may fail for one cause, so they share one
 * error object, and count once against their node.
 */

import type * as Effect from "effect/Effect"
import * as Congestion from "../../core/backend/Congestion.ts"
import type { Fault, NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import { attemptFailed, type Environment, type FirstAttempt, noMoreServers } from "./Command.ts"
import { lateHandoff } from "./FailoverState.ts"
import { lateFailure } from "./NodeAttempts.ts"

/** A key's failed attempt. */
export interface Failed extends FirstAttempt {
  readonly index: number
  /** The number of this failure among the failures of the batch, from 1. */
  readonly ordinal: number
  /** When the node had last died or returned, as of the failure. If that differs later, it has done so again. */
  readonly nodeSince: number | undefined
}

/** A key without a result that is not in flight: its index, or its attempt if that has failed. */
export type PendingKey = number | Failed

export const indexOf = (one: PendingKey): number => (typeof one === "number" ? one : one.index)

/** A key's failed attempt; undefined if its node has died and come back since, which makes the failure obsolete. */
export const failureOf = (one: PendingKey, state: ClusterState.ClusterState): Failed | undefined =>
  typeof one === "number" ||
  (ClusterState.isLive(state, one.node) && state.nodes.get(one.node)?.since !== one.nodeSince)
    ? undefined
    : one

/** Why the circuit breaker gives up a read from a node, if it does: the node is congested, or silent. */
export const breakerFault = ({ breaker }: Environment, node: string, failed: Failed | undefined): Fault | undefined => {
  if (failed?.fault === Congestion.fault) return Congestion.fault
  return breaker?.isSilent(node) === true ? breaker.fault : undefined
}

/** Leaves an effect to the batch's fiber. It replaces an earlier one with the same `subject`. */
type Defer = (subject: unknown, effect: Effect.Effect<void>) => void

export class BatchErrors {
  readonly #env: Environment
  readonly #defer: Defer
  readonly #byCause = new Map<string, NoMoreServers>()
  /** The error for keys that were never tried: that of the latest key that ran as a single command. */
  #latest: NoMoreServers | undefined

  constructor(env: Environment, defer: Defer) {
    this.#env = env
    this.#defer = defer
  }

  /** Records the error of a key that ran as a single command. `hadNode` says whether any node was live before. */
  recordSingle(error: NoMoreServers, hadNode: boolean): void {
    const { counts, deaths } = this.#env.cluster.state.current
    this.#latest = error
    if (!hadNode && counts.live === 0) this.#remember(`no node ${deaths}`, error)
  }

  /** The error of an earlier key that has found no live node, unless another node has died since. */
  withoutNodes({ deaths }: ClusterState.ClusterState): NoMoreServers | undefined {
    return this.#byCause.get(`no node ${deaths}`)
  }

  ofBreaker(node: string, fault: Fault): NoMoreServers {
    const cause = `${node} ${fault.detail}`
    return this.#byCause.get(cause) ?? this.#remember(cause, noMoreServers([{ node, ...fault }]))
  }

  /** The error of a key whose deadline has passed. */
  ofDeadline(one: PendingKey, state: ClusterState.ClusterState): NoMoreServers {
    if (typeof one === "number") {
      this.#latest ??= noMoreServers(ClusterState.deaths(state))
      return this.#latest
    }
    const env = this.#env
    const { fault, node } = one
    const cause = `${node} ${fault.reason}`
    const known = this.#byCause.get(cause)
    // The node has put the key off to catch up after an outage, which is no failure of its own.
    if (fault.reason === "Redirected") return known ?? this.#remember(cause, noMoreServers([lateHandoff(node)]))
    attemptFailed(env, node, fault)
    if (known !== undefined) return known
    // No time is left to wait for a ping. `attemptTimedOut` sends one in the background, to find a hung node.
    if (failureOf(one, state) !== undefined) {
      if (fault.reason === "Deadline" || fault.reason === "AttemptTimeout")
        this.#defer(node, env.cluster.attemptTimedOut(node))
      this.#defer(cause, env.cluster.failedWithoutPing(node, fault))
    }
    return this.#remember(cause, noMoreServers([lateFailure(env, node, fault)]))
  }

  #remember(cause: string, error: NoMoreServers): NoMoreServers {
    this.#byCause.set(cause, error)
    return error
  }
}
