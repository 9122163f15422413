/**
 * Tracks the nodes that a client cannot reach, which it counts as **dead**. A dead node is **down** if it refuses
 * connections, and so serves nobody. Otherwise it is **silent**, and may still serve other clients.
 *
 * A key's **owner** is its node on the ring, and a **fallback node** serves the key while the owner is dead. Each
 * request to a fallback node names the dead owners, each with its **term**: the number that the fallback node has given
 * to this absence. The term shows whether the client has missed a return:
 *
 * 1. The owner dies, and this client sends its keys to a fallback node, with term 5.
 * 2. The owner returns. Another client tells the fallback node, which begins term 6.
 * 3. This client's next request still has term 5, and gets the redirect `NewTerm`.
 * 4. The client tries the owner again. Only after that try does it send term 6, so that a key is not served in two
 *    places.
 *
 * Times are milliseconds of the monotonic clock.
 */

import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { encodeAbsent, encodeSeen, type Redirect, type Sighting } from "../../core/model/FallbackFields.ts"
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { onFallback } from "../protocol/HandoffRequests.ts"
import type { Protocol } from "../protocol/Protocol.ts"
import * as ClusterState from "./ClusterState.ts"
import { isTimeout } from "./Handshake.ts"
import * as Routing from "./Routing.ts"
import type { StateRef } from "./StateRef.ts"

/** One owner's term on each fallback node, by that node's address. */
export type Terms = Map<string, number>

export interface Absence {
  /** When the owner was found dead; undefined while it is live. */
  diedAt?: number | undefined
  /** Since when the owner has refused connections; undefined while it is live or silent. */
  downAt?: number | undefined
  /**
   * True if a fallback node has reported a new term, and the next try of the owner has failed without being refused.
   * The client then stops telling fallback nodes that the owner is down.
   *
   * A new term alone does not set it, since a fallback node's own return also begins a term. Told that the owner may be
   * running, that node would needlessly drop the entries that it holds for the owner.
   */
  mayBeRunning?: boolean
  /** The terms that this client sends with its requests to the fallback nodes. */
  readonly terms: Terms
  /** Terms that began while the owner counted as dead. They move to `terms` after the next try to reach the owner. */
  readonly newTerms: Terms
  /** The nodes that this client has asked in the owner's place. */
  readonly fallbacks: Set<string>
}

export interface Absences {
  readonly of: (owner: string) => Absence
  /** For how long a node has counted as dead; undefined if it is live. */
  readonly deadFor: (node: string) => number | undefined
  /**
   * Since when a dead node is assumed to have taken no writes; undefined if it may still take some. A returning owner
   * hides its older entries while a node that may have stood in for it is missing. With `failover: "whenDown"`, only a
   * node that is down is assumed to take none. By default any dead node is, so that a lost machine does not keep those
   * entries hidden.
   */
  readonly idleSince: (node: string) => number | undefined
  readonly answered: (node: string, startedAt: number) => void
  /**
   * Records a `NewTerm` redirect, by which the fallback node `node` says that an owner has returned. Returns whether an
   * owner that counts as dead may be back, in which case the client must try to reach it.
   */
  readonly recordNewTerm: (node: string, redirect: Extract<Redirect, { _tag: "NewTerm" }>) => boolean
  /** Runs a try to reach an owner, which may add terms to `next`. Requests carry those once the try has ended. */
  readonly trying: (owner: string, attempt: (next: Terms) => Effect.Effect<void, Fault>) => Effect.Effect<void, Fault>
  /**
   * Extends `protocol` so that its requests tell the node `to` which dead owners it stands in for: the owners of `key`,
   * or all dead nodes if there is no key. Returns `protocol` unchanged if there are none, or if the node does not
   * record what is written in an owner's place.
   */
  readonly withAbsentOwners: (protocol: Protocol, to: ClusterState.NodeState, key?: string) => Protocol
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
    for (const state of nodes.changedSince(before)) {
      const { death, node } = state
      if (ClusterState.refusesConnections(state)) of(node).downAt ??= Fibers.now(clock)
      else if (absences.has(node)) of(node).downAt = undefined
      if (death !== undefined) of(node).diedAt ??= Fibers.now(clock)
      else if (absences.has(node)) Object.assign(of(node), { diedAt: undefined, mayBeRunning: false })
    }
    for (const node of nodes.removedSince(before)) {
      absences.delete(node)
      answeredAt.delete(node)
    }
  })

  const deadFor = (node: string): number | undefined => {
    const diedAt = absences.get(node)?.diedAt
    return diedAt === undefined ? undefined : Fibers.now(clock) - diedAt
  }

  /**
   * What this client has seen of an absent owner: how long ago it answered, for how long it has been unreachable, and
   * whether it is down for everybody. A fallback node judges by this whether the owner may have served meanwhile.
   */
  const sightingOf = (owner: string): Sighting => {
    const state = ref.current.nodes.get(owner)
    // A node times out only after an attempt has waited in vain, and no attempt waits beyond the deadline.
    const waited = hasTimedOut(state) ? Math.min(attemptTimeout, deadline) : 0
    return {
      sinceHeard: Math.min(maxAge, Fibers.now(clock) - (answeredAt.get(owner) ?? -Infinity)),
      sinceLost: (deadFor(owner) ?? 0) + waited,
      isDown: ClusterState.refusesConnections(state) && of(owner).mayBeRunning !== true
    }
  }

  const inPlaceOf: Absences["inPlaceOf"] = (owners, protocol, node) => {
    const absent = encodeAbsent(owners.map((owner) => ({ owner, term: of(owner).terms.get(node) ?? 0 })))
    return onFallback(protocol, absent, () => encodeSeen(owners.map(sightingOf)))
  }

  return {
    of,
    inPlaceOf,
    deadFor,
    idleSince: (node) => absences.get(node)?.[failover === "whenDown" ? "downAt" : "diedAt"],
    answered: (node, startedAt) => {
      if (startedAt > (answeredAt.get(node) ?? -Infinity)) answeredAt.set(node, startedAt)
    },
    recordNewTerm: (node, { age, owner, term }) => {
      if (!ref.current.nodes.has(owner)) return false
      const absence = of(owner)
      const lostFor = deadFor(owner)
      // The owner has returned `age` ms ago, which is news only if that was after this client lost it. The attempt that
      // found the owner dead began up to `attemptTimeout` before its death was recorded.
      const hasMissedReturn =
        lostFor !== undefined && age <= lostFor + attemptTimeout && absence.terms.get(node) !== term
      const terms = hasMissedReturn ? absence.newTerms : absence.terms
      terms.set(node, term)
      return hasMissedReturn
    },
    trying: (owner, attempt) =>
      Effect.suspend(() => {
        const absence = of(owner)
        const next = new Map(absence.newTerms)
        const seemedBack = absence.mayBeRunning === true || next.size > 0
        absence.newTerms.clear()
        const onFault = ({ reason }: Fault) =>
          Effect.sync(() => {
            absence.mayBeRunning = seemedBack && reason !== "Refused" && absence.diedAt !== undefined
          })
        const adoptTerms = Effect.sync(() => {
          for (const [node, term] of next) absence.terms.set(node, term)
        })
        return Effect.ensuring(Effect.tapError(attempt(next), onFault), adoptTerms)
      }),
    withAbsentOwners: (protocol, { fences, node }, key) => {
      const state = ref.current
      // A node without fences (conditional writes) records no writes for absent owners, and raft members hold all keys.
      if (state.counts.dead === 0 || fences === false || protocol.dialect === "raft") return protocol
      const owners =
        key === undefined ? ClusterState.deaths(state).map(({ node }) => node) : Routing.deadOwnersOf(state, key)
      if (owners.length === 0) return protocol
      for (const owner of owners) of(owner).fallbacks.add(node)
      return inPlaceOf(owners, protocol, node)
    }
  }
}
