/**
 * Tracks the owners (the nodes that the ring chooses for keys) that a client cannot reach. Each request to a fallback
 * node, which serves in an owner's place, carries this information. `server/handoff/README.md` explains the protocol.
 * All times are milliseconds of the monotonic clock.
 */
import type * as Clock from "effect/Clock"
import { encodeAbsent, encodeSeen, type Redirect, type Sighting } from "../../core/model/FallbackFields.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { onFallback } from "../protocol/HandoffRequests.ts"
import type { Protocol } from "../protocol/Protocol.ts"
import * as ClusterState from "./ClusterState.ts"
import { isTimeout } from "./Handshake.ts"
import * as Routing from "./Routing.ts"
import type { StateRef } from "./StateRef.ts"

/**
 * An owner's current term on each fallback node. A term is the number that a fallback node gives to one absence of the
 * owner, and it changes whenever the owner returns.
 */
export type Terms = Map<string, number>

export interface Absence {
  /** When the owner was found dead; undefined while it is live. */
  diedAt?: number | undefined
  /** Since when the owner has refused connections; undefined while it is live or silent. */
  downAt?: number | undefined
  /**
   * Whether a fallback node has reported a return of the owner (a new term), and the client has since tried the owner
   * in vain without being refused. If so, the recorded reason for the owner's death may be out of date. The report alone
   * does not count: a fallback node's own return also begins a term, and it drops its entries if the owner may run.
   */
  mayBeBack?: boolean
  /** The terms that this client sends with its requests to the fallback nodes. */
  readonly terms: Terms
  /**
   * Terms that began while the owner counted as dead. They move to `terms` once the client has tried to reach the owner
   * again.
   */
  readonly newTerms: Terms
  /** The nodes that this client has asked in the owner's place. */
  readonly fallbacks: Set<string>
}

export interface Absences {
  readonly of: (owner: string) => Absence
  /** For how long a node has counted as dead; undefined if it is live. */
  readonly awayFor: (node: string) => number | undefined
  /** The time since which a dead node is assumed to have accepted no writes; undefined if it may still accept some. */
  readonly idleSince: (node: string) => number | undefined
  /** Records that the node has answered a command that began at `startedAt`. */
  readonly answered: (node: string, startedAt: number) => void
  /**
   * Records a `NewTerm` redirect, by which the fallback node `node` says that an owner has returned. Returns whether an
   * owner that counts as dead may be back, in which case the client must try to reach it.
   */
  readonly newTerm: (node: string, redirect: Extract<Redirect, { _tag: "NewTerm" }>) => boolean
  /**
   * Extends `protocol` so that its requests tell the node `to` which dead owners it stands in for: the owners of `key`,
   * or all dead nodes if there is no key. Returns `protocol` unchanged if there are none, or if the node does not
   * record what is written in an owner's place.
   */
  readonly protocolFor: (protocol: Protocol, to: ClusterState.NodeState, key?: string) => Protocol
  /** Extends `protocol` so that its requests tell `node` that it stands in for these owners. */
  readonly inPlaceOf: (owners: ReadonlyArray<string>, protocol: Protocol, node: string) => Protocol
}

/** The age that is sent for an event that has never happened, since JSON has no `Infinity`. */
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

  const inPlaceOf: Absences["inPlaceOf"] = (owners, protocol, node) => {
    const absent = encodeAbsent(owners.map((owner) => ({ owner, term: of(owner).terms.get(node) ?? 0 })))
    return onFallback(protocol, absent, () => encodeSeen(owners.map(sightingOf)))
  }

  return {
    of,
    inPlaceOf,
    awayFor,
    // A node that has timed out may still serve other clients, so `"whenDown"` counts only from a refused connection.
    // The default counts from any death, so that a lost machine does not make a returning owner hide its entries (a
    // quarantine).
    idleSince: (node) => absences.get(node)?.[failover === "whenDown" ? "downAt" : "diedAt"],
    answered: (node, startedAt) => {
      if (startedAt > (answeredAt.get(node) ?? -Infinity)) answeredAt.set(node, startedAt)
    },
    newTerm: (node, { age, owner, term }) => {
      if (!ref.current.nodes.has(owner)) return false
      const absence = of(owner)
      const away = awayFor(owner)
      // The attempt that found the owner dead began up to `attemptTimeout` before its death was recorded.
      const mayBeBack = away !== undefined && age <= away + attemptTimeout && absence.terms.get(node) !== term
      const terms = mayBeBack ? absence.newTerms : absence.terms
      terms.set(node, term)
      return mayBeBack
    },
    protocolFor: (protocol, { fences, node }, key) => {
      const state = ref.current
      if (state.counts.dead === 0 || fences === false || protocol.dialect === "raft") return protocol
      const owners =
        key === undefined ? ClusterState.deaths(state).map(({ node }) => node) : Routing.deadOwnersOf(state, key)
      if (owners.length === 0) return protocol
      for (const owner of owners) of(owner).fallbacks.add(node)
      return inPlaceOf(owners, protocol, node)
    }
  }
}
