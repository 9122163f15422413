/**
 * Keeps a node that was away from serving old values. While it is, requests for its keys name it to the nodes that
 * stand in for it. Before it is used again, those stop, and it learns what they have written.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Settings } from "../model/GhostDBConfig.js"
import type { Fault } from "../model/GhostDBError.js"
import * as Messages from "../protocol/Handover.js"
import type { Protocol } from "../protocol/Protocol.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Connections } from "../transport/Transport.js"
import type * as ClusterState from "./ClusterState.js"
import * as Handshake from "./Handshake.js"
import * as Routing from "./Routing.js"
import { request } from "./request.js"
import type { StateRef } from "./StateRef.js"

export interface Handover {
  /** The protocol for a key on a node that may stand in for its owners; without a key, for all keys of dead nodes. */
  readonly protocolFor: (protocol: Protocol, to: ClusterState.NodeState, key?: string) => Protocol
  /**
   * A node has named the term of an owner, which began `age` milliseconds ago. Returns whether the owner may be back:
   * then the term is not used before {@link looking} has ended, or keys would be served in two places.
   */
  readonly heard: (node: string, owner: string, term: number, age: number) => boolean
  /** Runs an attempt to use a node again. `handOver` tells it what was written for it meanwhile. */
  readonly looking: (
    owner: string,
    attempt: (handOver: Effect.Effect<void, Fault>) => Effect.Effect<void>
  ) => Effect.Effect<void>
  /** Tells a live owner what a node has written for clients that could not reach it. */
  readonly deliver: (node: string, owner: string) => Effect.Effect<void>
}

/** The terms of an owner, by the node that stands in. */
type Terms = Map<string, number>

/** What this client knows of a node's absences. */
interface Absence {
  /** When it was found dead, in milliseconds of the monotonic clock; undefined while it is live. */
  diedAt?: number | undefined
  readonly terms: Terms
  /** Terms that began while it counted as dead. */
  readonly heard: Terms
  /** The nodes that were asked in its place. */
  readonly standIns: Set<string>
}

/** How many keys are told in one request. */
const portion = 5000

/** How long to wait while another client tells the node, in milliseconds. */
const pause = 50

const always = Number.MAX_SAFE_INTEGER

export const make = (
  ref: StateRef,
  { ping }: Handshake.Handshake,
  connections: Connections,
  { attemptTimeout }: Settings,
  clock: Clock.Clock
): Handover => {
  const absences = new Map<string, Absence>()

  const absenceOf = (owner: string): Absence => {
    const absence = absences.get(owner) ?? { terms: new Map(), heard: new Map(), standIns: new Set() }
    absences.set(owner, absence)
    return absence
  }

  ref.onChange(({ nodes }, { nodes: before }) => {
    for (const { death, node } of nodes.since(before)) {
      if (death !== undefined) absenceOf(node).diedAt ??= Fibers.now(clock)
      else if (absences.has(node)) absenceOf(node).diedAt = undefined
    }
    for (const node of nodes.removedSince(before)) absences.delete(node)
  })

  /** For how many milliseconds a node has counted as dead. */
  const awayFor = (node: string): number | undefined => {
    const diedAt = absences.get(node)?.diedAt
    return diedAt === undefined ? undefined : Fibers.now(clock) - diedAt
  }

  const deadline = () => Fibers.now(clock) + attemptTimeout * Handshake.patience
  const ask = <A>(node: string, message: Messages.OwnRequest<A>) =>
    Effect.suspend(() => request(connections, node, message, deadline()))

  /** Asks a node what it has written, until no other client is in the way. */
  const collect = (node: string, owner: string, isBack: boolean): Effect.Effect<Messages.Takeover, Fault> =>
    Effect.flatMap(ask(node, Messages.collect(owner, isBack)), (found) =>
      found === undefined ? Effect.delay(collect(node, owner, isBack), pause) : Effect.succeed(found)
    )

  const tell = Effect.fnUntraced(function* (node: string, owner: string, { id, written }: Messages.Takeover) {
    if (written?.length === 0) return
    for (let at = 0; at < (written?.length ?? 1); at += portion) {
      yield* ask(owner, Messages.tell(written?.slice(at, at + portion) ?? null))
    }
    yield* Effect.ignore(ask(node, Messages.told(owner, id)))
  })

  /** Hands over what one node has written. Returns since when that is all, by the monotonic clock. */
  const handOverFrom = Effect.fnUntraced(function* (
    { death, fences, node }: ClusterState.NodeState,
    owner: string,
    terms: Terms
  ) {
    // It may have stood in until then.
    const unknown = () => Fibers.now(clock) - (awayFor(node) ?? 0)
    // One that counts as dead may be back, but a silent one would only hold up the others.
    if (death !== undefined && Handshake.isTimeout(death)) return unknown()
    if (fences === undefined && !(yield* Effect.isSuccess(ping(node, deadline())))) return unknown()
    if (ref.current.nodes.get(node)?.fences !== true) return -Infinity
    const found = yield* Effect.either(collect(node, owner, true))
    if (Either.isLeft(found)) return unknown()
    const since = Fibers.now(clock) - found.right.known
    terms.set(node, found.right.term ?? 0)
    yield* tell(node, owner, found.right)
    return since
  })

  /** The first client asks all nodes; the others only those that they have used, perhaps after that. */
  const handOver = Effect.fnUntraced(function* (owner: string, terms: Terms) {
    if (ref.current.nodes.get(owner)?.fences === false) return
    const { standIns } = absenceOf(owner)
    const isBehind = yield* ask(owner, Messages.isBehind(awayFor(owner)))
    const others = ref.current.nodes.states.filter(
      ({ dialect, fences, node }) =>
        node !== owner && fences !== false && dialect !== "raft" && (isBehind || standIns.has(node))
    )
    const since = yield* Effect.forEach(others, (other) => handOverFrom(other, owner, terms), {
      concurrency: "unbounded"
    })
    const known = Math.min(always, Fibers.now(clock) - Math.max(...since))
    if (isBehind) yield* ask(owner, Messages.settle(known, awayFor(owner)))
    standIns.clear()
  })

  /** As `server/node/Absences.ts` reads it. */
  const nameAbsent = (node: string, owner: string) => {
    const { standIns, terms } = absenceOf(owner)
    standIns.add(node)
    return `${owner} ${terms.get(node) ?? 0}`
  }

  return {
    heard: (node, owner, term, age) => {
      if (!ref.current.nodes.has(owner)) return false
      const { heard, terms } = absenceOf(owner)
      const away = awayFor(owner)
      // What has shown it to be dead began up to an attempt earlier.
      const mayBeBack = away !== undefined && age <= away + attemptTimeout && terms.get(node) !== term
      if (mayBeBack) heard.set(node, term)
      else terms.set(node, term)
      return mayBeBack
    },
    looking: (owner, attempt) =>
      Effect.suspend(() => {
        const { heard, terms } = absenceOf(owner)
        const next = new Map(heard)
        heard.clear()
        return Effect.ensuring(
          attempt(handOver(owner, next)),
          Effect.sync(() => {
            for (const [node, term] of next) terms.set(node, term)
          })
        )
      }),
    deliver: (node, owner) =>
      Effect.suspend(() => ping(owner, deadline())).pipe(
        Effect.zipRight(collect(node, owner, false)),
        Effect.flatMap((found) => tell(node, owner, found)),
        Effect.ignore
      ),
    protocolFor: (protocol, { fences, node }, key) => {
      const state = ref.current
      if (state.counts.dead === 0 || fences === false || protocol.dialect === "raft") return protocol
      const owners =
        key === undefined
          ? state.nodes.states.flatMap(({ death, node }) => (death === undefined ? [] : [node]))
          : Routing.deadOwnersOf(state, key)
      if (owners.length === 0) return protocol
      return Messages.standingIn(protocol, owners.map((owner) => nameAbsent(node, owner)).join(","))
    }
  }
}
