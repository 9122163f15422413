/**
 * Keeps a node that was away from serving old values. While it is, requests for its keys name it to the nodes that
 * stand in for it. Before it is used again, those stop, and it learns what they have written. If one of them cannot be
 * asked, the node hides its entries until some client has made up for that.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Settings } from "../model/GhostDBConfig.js"
import type { Fault } from "../model/GhostDBError.js"
import * as Handoff from "../model/Handoff.js"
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
  readonly looking: <E>(
    owner: string,
    attempt: (handOver: Effect.Effect<void, Fault>) => Effect.Effect<void, E>
  ) => Effect.Effect<void, E>
  /** Asks the nodes whose lists a live owner is waiting for. */
  readonly catchUp: (owner: string) => Effect.Effect<void>
  /** The node has answered a command that began at this time, in milliseconds of the monotonic clock. */
  readonly answered: (node: string, startedAt: number) => void
  /** Tells a live owner what a node has written for clients that could not reach it. */
  readonly deliver: (node: string, owner: string) => Effect.Effect<void>
}

/** The terms of an owner, by the node that stands in. */
type Terms = Map<string, number>

/** What this client knows of a node's absences. */
interface Absence {
  /** When it was found dead, in milliseconds of the monotonic clock; undefined while it is live. */
  diedAt?: number | undefined
  /** Whether a node has named a new term since then, so that the reason of its death may be out of date. */
  mayBeBack?: boolean
  readonly terms: Terms
  /** Terms that began while it counted as dead. */
  readonly heard: Terms
  /** The nodes that were asked in its place. */
  readonly standIns: Set<string>
}

/** What one other node has contributed to a handover. */
interface Source extends Omit<Handoff.Peer, "age"> {
  /** Since when its list is complete or, if it was not reached, when it was found dead; by the monotonic clock. */
  readonly since: number
  /** Whether it is waiting for the owner's list in turn. */
  readonly awaitsOwner: boolean
}

/**
 * A node that has left the list of nodes. Nobody will ever ask it what it has written, so it is reported like one that
 * has just lost that list.
 */
const removed = (node: string): Source => ({ node, isReached: true, since: Infinity, awaitsOwner: false })

/** How much is told in one request. As JSON a character takes up to six bytes, and proxies often allow one MiB. */
const portion = { keys: 5000, characters: 128 * 1024 }

const portionsOf = (keys: ReadonlyArray<string>): ReadonlyArray<ReadonlyArray<string>> => {
  const portions: Array<Array<string>> = []
  let characters = 0
  for (const key of keys) {
    const last = portions.at(-1)
    const { length } = key
    characters += length
    if (last !== undefined && last.length < portion.keys && characters <= portion.characters) last.push(key)
    else {
      portions.push([key])
      characters = length
    }
  }
  return portions
}

/** Whether a request was too large for a node, or for a proxy in front of it. */
const isTooLarge = ({ status }: Fault): boolean => status === 413

/** How long to wait while another client tells the node, in milliseconds. */
const pause = 50

const always = Number.MAX_SAFE_INTEGER

/** Whether the node's process has ended, as opposed to being out of this client's reach. */
const isRefusing = (state: ClusterState.NodeState | undefined): boolean => state?.death?.reason === "Refused"

const isSilent = ({ death }: ClusterState.NodeState): boolean => death !== undefined && Handshake.isTimeout(death)

export const make = (
  ref: StateRef,
  { ping }: Handshake.Handshake,
  connections: Connections,
  { attemptTimeout, deadline: commandTime }: Settings,
  clock: Clock.Clock
): Handover => {
  const absences = new Map<string, Absence>()

  /** When the last command began that each node has answered. */
  const answeredAt = new Map<string, number>()

  const absenceOf = (owner: string): Absence => {
    const absence = absences.get(owner) ?? { terms: new Map(), heard: new Map(), standIns: new Set() }
    absences.set(owner, absence)
    return absence
  }

  ref.onChange(({ nodes }, { nodes: before }) => {
    for (const { death, node } of nodes.since(before)) {
      if (death !== undefined) absenceOf(node).diedAt ??= Fibers.now(clock)
      else if (absences.has(node)) Object.assign(absenceOf(node), { diedAt: undefined, mayBeBack: false })
    }
    for (const node of nodes.removedSince(before)) {
      absences.delete(node)
      answeredAt.delete(node)
    }
  })

  /** For how many milliseconds a node has counted as dead. */
  const awayFor = (node: string): number | undefined => {
    const diedAt = absences.get(node)?.diedAt
    return diedAt === undefined ? undefined : Fibers.now(clock) - diedAt
  }

  const attemptTime = attemptTimeout * Handshake.patience
  const deadline = () => Fibers.now(clock) + attemptTime
  const ask = <A>(node: string, message: Messages.OwnRequest<A>, until?: number) =>
    Effect.suspend(() => request(connections, node, message, until ?? deadline()))

  /** Asks a node what it has written, until no other client is in the way. Its first answer must come by `until`. */
  const collect = (node: string, owner: string, isBack: boolean, until?: number): Effect.Effect<Handoff.Hints, Fault> =>
    Effect.flatMap(ask(node, Messages.collect(owner, isBack), until), (found) =>
      found === Handoff.busy ? Effect.delay(collect(node, owner, isBack), pause) : Effect.succeed(found)
    )

  const tell = Effect.fnUntraced(function* (node: string, owner: string, { filter, id, keys: written }: Handoff.Hints) {
    if (written?.length === 0 && filter === undefined) return
    const tellAll = ask(owner, Messages.send({ _tag: "InvalidateAll" }))
    const tellEach = (keys: ReadonlyArray<string>): Effect.Effect<void, Fault> =>
      Effect.catchIf(ask(owner, Messages.send({ _tag: "Invalidate", keys })), isTooLarge, () => {
        const half = keys.length >> 1
        return half === 0 ? tellAll : Effect.zipRight(tellEach(keys.slice(0, half)), tellEach(keys.slice(half)))
      })
    yield* written === null ? tellAll : Effect.forEach(portionsOf(written), tellEach, { discard: true })
    if (filter !== undefined)
      yield* Effect.catchIf(
        ask(owner, Messages.send({ _tag: "InvalidateMatching", filter })),
        isTooLarge,
        () => tellAll
      )
    yield* Effect.ignore(ask(node, Messages.send({ _tag: "Confirm", owner, id })))
  })

  /** A node that was not asked, or has not answered. It may have stood in until it was found dead. */
  const unreached = (node: string): Source => ({
    node,
    isReached: false,
    since: absences.get(node)?.diedAt ?? Infinity,
    awaitsOwner: false
  })

  /** Hands over what one node has written, if it answers within `timeout` milliseconds. */
  const handOverFrom = Effect.fnUntraced(function* (
    { fences, node }: ClusterState.NodeState,
    owner: string,
    timeout: number,
    terms?: Terms
  ): Effect.fn.Return<Source, Fault> {
    const until = Fibers.now(clock) + timeout
    if (fences === undefined && !(yield* Effect.isSuccess(ping(node, until)))) return unreached(node)
    if (ref.current.nodes.get(node)?.fences !== true)
      return { node, isReached: true, since: -Infinity, awaitsOwner: false }
    const found = yield* Effect.either(collect(node, owner, true, until))
    if (Either.isLeft(found)) return unreached(node)
    const { age, awaits, term = 0 } = found.right
    const since = Fibers.now(clock) - age
    terms?.set(node, term)
    yield* tell(node, owner, found.right)
    return { node, isReached: true, since, awaitsOwner: awaits.includes(owner) }
  })

  const withAges = (sources: ReadonlyArray<Source>, now: number): ReadonlyArray<Handoff.Peer> =>
    sources.map(({ isReached, node, since }) => ({ node, isReached, age: Math.min(always, Math.max(0, now - since)) }))

  /** Hands over from nodes that could not be asked when the owner returned. Each is reported as soon as it answers. */
  const makeUp = (owner: string, nodes: ReadonlyArray<string>): Effect.Effect<void> =>
    Effect.forEach(
      nodes,
      (node) => {
        const other = ref.current.nodes.get(node)
        return (other === undefined ? Effect.succeed(removed(node)) : handOverFrom(other, owner, attemptTime)).pipe(
          // A node that is only out of this client's reach may have stood in for others.
          Effect.tap((source) =>
            source.isReached || isRefusing(other)
              ? ask(owner, Messages.send({ _tag: "Report", peers: withAges([source], Fibers.now(clock)) }))
              : Effect.void
          ),
          Effect.ignore
        )
      },
      { concurrency: "unbounded", discard: true }
    )

  /**
   * Brings an owner up to date. The first client to reach it asks all other nodes. A later client asks only the fallback
   * nodes that it has used itself, since it may have written there after the first one asked.
   */
  const handOver = Effect.fnUntraced(function* (owner: string, terms: Terms) {
    if (ref.current.nodes.get(owner)?.fences === false) return
    const absence = absenceOf(owner)
    const { awaits, isBehind } = yield* ask(owner, Messages.send({ _tag: "Status", away: awayFor(owner) }))
    const others = ref.current.nodes.states.filter(
      ({ dialect, fences, node }) =>
        node !== owner && fences !== false && dialect !== "raft" && (isBehind || absence.standIns.has(node))
    )
    // Commands wait for the handover, so it leaves them half their time. A node of an earlier release gets the full
    // timeout, because it drops its entries if another node does not answer.
    const timeout = isBehind && awaits !== undefined ? Math.min(attemptTime, commandTime / 2) : attemptTime
    const from = (other: ClusterState.NodeState) => {
      if (!isSilent(other)) return handOverFrom(other, owner, timeout, terms)
      // A silent node would hold up the others. But if it fell silent after the owner, this client may have been cut off.
      const hasOutlived = unreached(other.node).since > (absence.diedAt ?? Infinity)
      return hasOutlived ? handOverFrom(other, owner, timeout / 4, terms) : Effect.succeed(unreached(other.node))
    }
    const sources = yield* Effect.forEach(others, from, { concurrency: "unbounded" })
    const now = Fibers.now(clock)
    const away = absence.diedAt === undefined ? undefined : now - absence.diedAt
    const gone = [...absence.standIns].filter((node) => !ref.current.nodes.has(node)).map(removed)
    if (isBehind)
      yield* ask(owner, Messages.send({ _tag: "Settle", peers: withAges([...sources, ...gone], now), away }))
    absence.standIns.clear()
    const waiting = sources.filter(({ awaitsOwner }) => awaitsOwner)
    yield* Effect.forEach(waiting, ({ node }) => makeUp(node, [owner]), { concurrency: "unbounded", discard: true })
  })

  /** As `server/node/Absences.ts` reads it. */
  const nameAbsent = (node: string, owner: string) => {
    const { standIns, terms } = absenceOf(owner)
    standIns.add(node)
    return `${owner} ${terms.get(node) ?? 0}`
  }

  /** What this client has seen of a dead owner, as `server/node/Absences.ts` reads it. */
  const sightingOf = (owner: string): string => {
    const state = ref.current.nodes.get(owner)
    const isDown = isRefusing(state) && absenceOf(owner).mayBeBack !== true
    const heard = Math.min(always, Fibers.now(clock) - (answeredAt.get(owner) ?? -Infinity))
    // A node is found silent only after an attempt has waited in vain, which it does not beyond the deadline.
    const waited = state !== undefined && isSilent(state) ? Math.min(attemptTimeout, commandTime) : 0
    const lost = (awayFor(owner) ?? 0) + waited
    return `${Math.ceil(heard)} ${Math.ceil(lost)} ${Number(isDown)}`
  }

  return {
    answered: (node, startedAt) => {
      if (startedAt > (answeredAt.get(node) ?? -Infinity)) answeredAt.set(node, startedAt)
    },
    catchUp: (owner) =>
      Effect.ignore(
        Effect.flatMap(ask(owner, Messages.send({ _tag: "Status", away: undefined })), ({ awaits = [] }) =>
          makeUp(owner, awaits)
        )
      ),
    heard: (node, owner, term, age) => {
      if (!ref.current.nodes.has(owner)) return false
      const absence = absenceOf(owner)
      const away = awayFor(owner)
      // The attempt that found the owner dead began up to `attemptTimeout` before its death was noted.
      const mayBeBack = away !== undefined && age <= away + attemptTimeout && absence.terms.get(node) !== term
      const terms = mayBeBack ? absence.heard : absence.terms
      terms.set(node, term)
      absence.mayBeBack ||= mayBeBack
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
      const absent = owners.map((owner) => nameAbsent(node, owner)).join(",")
      return Messages.standingIn(protocol, absent, () => owners.map(sightingOf).join(","))
    }
  }
}
