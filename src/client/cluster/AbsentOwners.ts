/**
 * What a client knows of the owners that it cannot reach, and tells their fallback nodes with each request.
 * `server/handoff/README.md` explains the protocol. All times are milliseconds of the monotonic clock.
 */
import type * as Clock from "effect/Clock"
import { encodeAbsent, encodeSeen, type Redirect, type Sighting } from "../../core/model/Fallback.js"
import type { Settings } from "../../core/model/GhostDBConfig.js"
import * as Fibers from "../../core/runtime/Fibers.js"
import { onFallback } from "../protocol/HandoffRequests.js"
import type { Protocol } from "../protocol/Protocol.js"
import * as ClusterState from "./ClusterState.js"
import { isTimeout } from "./Handshake.js"
import * as Routing from "./Routing.js"
import type { StateRef } from "./StateRef.js"

/** The terms of an owner, by fallback node. */
export type Terms = Map<string, number>

export interface Absence {
  /** When the owner was found dead; undefined while it is live. */
  diedAt?: number | undefined
  /** Since when it refuses connections; undefined while it is live or silent. */
  downAt?: number | undefined
  /**
   * Whether a fallback node has named a new term since the death, so that the reason of the death may be out of date.
   */
  mayBeBack?: boolean
  /** The terms that requests name. */
  readonly terms: Terms
  /** Terms that began while the owner counted as dead. They are used once the client has looked for the owner. */
  readonly newTerms: Terms
  /** The nodes that this client has asked in the owner's place. */
  readonly fallbacks: Set<string>
}

export interface Absences {
  readonly of: (owner: string) => Absence
  /** For how long a node has counted as dead; undefined if it is live. */
  readonly awayFor: (node: string) => number | undefined
  /** From when on a node counts as having taken no writes; undefined if it may still take writes. */
  readonly idleSince: (node: string) => number | undefined
  /** Records that the node has answered a command that began at `startedAt`. */
  readonly answered: (node: string, startedAt: number) => void
  /**
   * A fallback node has named a new term. Returns whether the owner may be back, so that the client must look for it.
   */
  readonly newTerm: (node: string, redirect: Extract<Redirect, { _tag: "NewTerm" }>) => boolean
  /** The protocol for a key on a node that may be its fallback node; without a key, for all keys of dead nodes. */
  readonly protocolFor: (protocol: Protocol, to: ClusterState.NodeState, key?: string) => Protocol
}

/** The age of what has never happened. JSON has no `Infinity`. */
export const maxAge = Number.MAX_SAFE_INTEGER

/** Whether the node is dead because it did not answer in time. */
export const hasTimedOut = (state: ClusterState.NodeState | undefined): boolean =>
  state?.death !== undefined && isTimeout(state.death)

export const make = (ref: StateRef, { attemptTimeout, deadline, failover }: Settings, clock: Clock.Clock): Absences => {
  const absences = new Map<string, Absence>()

  /** For each node, the start of the latest command that it has answered. */
  const answeredAt = new Map<string, number>()

  const of = (owner: string): Absence => {
    const absence = absences.get(owner) ?? { terms: new Map(), newTerms: new Map(), fallbacks: new Set() }
    absences.set(owner, absence)
    return absence
  }

  ref.onChange(({ nodes }, { nodes: before }) => {
    for (const state of nodes.since(before)) {
      const { death, node } = state
      if (ClusterState.isDown(state)) of(node).downAt ??= Fibers.now(clock)
      else if (absences.has(node)) of(node).downAt = undefined
      if (death !== undefined) of(node).diedAt ??= Fibers.now(clock)
      else if (absences.has(node)) Object.assign(of(node), { diedAt: undefined, mayBeBack: false })
    }
    for (const node of nodes.removedSince(before)) {
      absences.delete(node)
      answeredAt.delete(node)
    }
  })

  const awayFor = (node: string): number | undefined => {
    const diedAt = absences.get(node)?.diedAt
    return diedAt === undefined ? undefined : Fibers.now(clock) - diedAt
  }

  const sightingOf = (owner: string): Sighting => {
    const state = ref.current.nodes.get(owner)
    // A node times out only after an attempt has waited in vain, and no attempt waits beyond the deadline.
    const waited = hasTimedOut(state) ? Math.min(attemptTimeout, deadline) : 0
    return {
      sinceHeard: Math.min(maxAge, Fibers.now(clock) - (answeredAt.get(owner) ?? -Infinity)),
      sinceLost: (awayFor(owner) ?? 0) + waited,
      isDown: ClusterState.isDown(state) && of(owner).mayBeBack !== true
    }
  }

  return {
    of,
    awayFor,
    // A silent node may serve other clients. The default accepts that, so that a lost machine causes no quarantine.
    idleSince: (node) => absences.get(node)?.[failover === "whenDown" ? "downAt" : "diedAt"],
    answered: (node, startedAt) => {
      if (startedAt > (answeredAt.get(node) ?? -Infinity)) answeredAt.set(node, startedAt)
    },
    newTerm: (node, { age, owner, term }) => {
      if (!ref.current.nodes.has(owner)) return false
      const absence = of(owner)
      const away = awayFor(owner)
      // The attempt that found the owner dead began up to `attemptTimeout` before its death was noted.
      const mayBeBack = away !== undefined && age <= away + attemptTimeout && absence.terms.get(node) !== term
      const terms = mayBeBack ? absence.newTerms : absence.terms
      terms.set(node, term)
      absence.mayBeBack ||= mayBeBack
      return mayBeBack
    },
    protocolFor: (protocol, { fences, node }, key) => {
      const state = ref.current
      if (state.counts.dead === 0 || fences === false || protocol.dialect === "raft") return protocol
      const owners =
        key === undefined ? ClusterState.deaths(state).map(({ node }) => node) : Routing.deadOwnersOf(state, key)
      if (owners.length === 0) return protocol
      for (const owner of owners) of(owner).fallbacks.add(node)
      const absent = encodeAbsent(owners.map((owner) => ({ owner, term: of(owner).terms.get(node) ?? 0 })))
      return onFallback(protocol, absent, () => encodeSeen(owners.map(sightingOf)))
    }
  }
}
