/**
 * Keeps a node that was away from serving old values. While it is, requests for its keys name it to the nodes that stand in for it.
 * Before it is used again, those stop, and it learns what they have written.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Fault } from "../model/GhostDBError.js"
import * as Messages from "../protocol/Handover.js"
import type { Protocol } from "../protocol/Protocol.js"
import type { Connections } from "../transport/Transport.js"
import type * as ClusterState from "./ClusterState.js"
import type * as Handshake from "./Handshake.js"
import * as Routing from "./Routing.js"
import { request } from "./request.js"
import type { StateRef } from "./StateRef.js"

export interface Handover {
  /** The protocol for a key on a node that may stand in for its owners; without a key, for all keys of dead nodes. */
  readonly protocolFor: (protocol: Protocol, to: ClusterState.NodeState, key?: string) => Protocol
  /** A node has said how many times an owner has returned. */
  readonly heard: (node: string, owner: string, returns: number) => void
  /** Tells a node that can be reached again what was written for it meanwhile. */
  readonly handOver: (owner: string, deadline: number) => Effect.Effect<void, Fault>
}

/** How many keys are told in one request. */
const portion = 5000

/** How long to wait while another client tells the node, in milliseconds. */
const pause = 50

/** The most protocols that are remembered: usually there is one for each dead node. */
const maxProtocols = 1000

export const make = (ref: StateRef, { ping }: Handshake.Handshake, connections: Connections): Handover => {
  /** How often an owner has returned, as each node counts it. */
  const returns = new Map<string, number>()
  const protocols = new Map<string, Protocol>()

  const heard: Handover["heard"] = (node, owner, count) => {
    returns.set(`${node} ${owner}`, count)
  }

  /** As `server/node/Absences.ts` reads it. */
  const nameAbsent = (node: string, owners: ReadonlyArray<string>) =>
    owners.map((owner) => `${owner} ${returns.get(`${node} ${owner}`) ?? 0}`).join(",")

  /** Asks a node what it has written, until no other client is in the way. */
  const collect = (node: string, owner: string, deadline: number): Effect.Effect<Messages.Takeover, Fault> =>
    Effect.flatMap(request(connections, node, Messages.collect(owner), deadline), (found) => {
      if (found === undefined) return Effect.delay(collect(node, owner, deadline), pause)
      heard(node, owner, found.returns)
      return Effect.succeed(found)
    })

  const tell = (owner: string, { moved, written }: Messages.Takeover, deadline: number) => {
    const portions: Array<Pick<Messages.Takeover, "moved" | "written">> = written === null ? [{ written, moved }] : []
    for (let at = 0; written !== null && at < written.length; at += portion) {
      portions.push({ written: written.slice(at, at + portion), moved: at === 0 ? moved : [] })
    }
    return Effect.forEach(portions, (one) => request(connections, owner, Messages.tell(one), deadline), {
      discard: true
    })
  }

  /** Hands over what one node has written. Returns since when that is all, in milliseconds since the epoch. */
  const handOverFrom = (other: ClusterState.NodeState, owner: string, deadline: number) =>
    Effect.gen(function* () {
      const { node } = other
      // It may have stood in until then, and cannot be asked.
      if (other.death !== undefined) return other.since
      if (other.fences === undefined) yield* Effect.ignore(ping(node, deadline))
      if (ref.current.nodes.get(node)?.fences !== true) return 0
      const found = yield* Effect.either(collect(node, owner, deadline))
      if (Either.isLeft(found)) return yield* Clock.currentTimeMillis
      yield* tell(owner, found.right, deadline)
      yield* request(connections, node, Messages.told(owner, found.right.id), deadline)
      return found.right.since
    })

  return {
    heard,
    protocolFor: (protocol, { fences, node }, key) => {
      const state = ref.current
      if (state.counts.dead === 0 || fences !== true || protocol.dialect === "raft") return protocol
      const owners =
        key === undefined
          ? state.nodes.states.flatMap(({ death, node }) => (death === undefined ? [] : [node]))
          : Routing.deadOwnersOf(state, key)
      if (owners.length === 0) return protocol
      const absent = nameAbsent(node, owners)
      const name = `${protocol.dialect} ${absent}`
      let standingIn = protocols.get(name)
      if (standingIn === undefined) {
        if (protocols.size >= maxProtocols) protocols.clear()
        standingIn = Messages.standingIn(protocol, absent)
        protocols.set(name, standingIn)
      }
      return standingIn
    },
    handOver: (owner, deadline) =>
      Effect.gen(function* () {
        const { nodes } = ref.current
        const self = nodes.get(owner)
        const others = nodes.states.filter(({ fences, node }) => node !== owner && fences !== false)
        const known = yield* Effect.forEach(others, (other) => handOverFrom(other, owner, deadline), {
          concurrency: "unbounded"
        })
        const away = self?.death === undefined ? undefined : self.since
        yield* request(connections, owner, Messages.settle(Math.max(0, ...known), away), deadline)
      })
  }
}
