/**
 * Reads the live nodes' copies of the **membership record**, in which clients report the nodes that they cannot reach.
 * It asks all nodes at once, but a silent one must not hold the client's reads up.
 *
 * For example, A and B answer after 5 ms, so C gets until 105 ms. It misses that, and is **late**: no read waits for it
 * until it answers within `maxWait`. Its answer counts for the next read. Times are monotonic milliseconds.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import { gossipKey } from "../../core/model/FallbackFields.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import * as Membership from "./Membership.ts"

/**
 * Once two nodes have been heard, the others get so much time. One is not enough: it may be the very node that another
 * client cannot reach, and so lack that client's report.
 */
export const grace = 100

/** No caller waits longer for an exchange of gossip, and no exchange for two answers. */
export const maxWait = 500

/** An answer that is too late for its read counts for the next, if that begins within this time. */
const answerLifetime = 1000

/** A late node is not asked again while it owes an answer, but at most so long: on Workers, a request may vanish. */
const requestLifetime = 10 * answerLifetime

export interface Peer {
  /** Its copy of the membership record. */
  record: Membership.Membership
  answeredAt: number
  /** When the request was sent that has no outcome yet, or `-Infinity`. */
  askedAt: number
  isLate: boolean
}

export interface Host {
  readonly nodes: Nodes
  readonly clock: Clock.Clock
  readonly fork: (work: Effect.Effect<void>) => void
}

/** One read of all nodes. `enough` is done when two have been heard, and `all` when none is awaited any more. */
interface Read {
  readonly startedAt: number
  readonly awaited: Set<Peer>
  readonly enough: Deferred.Deferred<void>
  readonly all: Deferred.Deferred<void>
  isOver: boolean
}

/** Gets each copy as it arrives, which may be after its read is over. */
type OnRecord = (record: Membership.Membership, isAfterRead: boolean) => void

export class Peers {
  readonly #host: Host
  readonly #onRecord: OnRecord
  readonly #peers = new Map<string, Peer>()
  #lastReadEndedAt = -Infinity

  constructor(host: Host, onRecord: OnRecord) {
    this.#host = host
    this.#onRecord = onRecord
  }

  /** Asks the live nodes, and gives those that have answered in time, or lately but too late for the last read. */
  readonly read = Effect.fnUntraced(function* (this: Peers) {
    const { clock, fork, nodes } = this.#host
    const startedAt = Fibers.now(clock)
    const unusedSince = Math.max(this.#lastReadEndedAt, startedAt - answerLifetime)
    const live = new Set(
      nodes.state.current.nodes.states.flatMap(({ death, node }) => (death === undefined ? node : []))
    )
    for (const node of this.#peers.keys()) if (!live.has(node)) this.#peers.delete(node)
    const [enough, all] = [Deferred.makeUnsafe<void>(), Deferred.makeUnsafe<void>()]
    const read: Read = { startedAt, awaited: new Set(), enough, all, isOver: false }
    for (const request of [...live].flatMap((node) => this.#requestFor(node, read) ?? [])) fork(request)
    if (read.awaited.size > 0) {
      const inTime = Effect.andThen(Deferred.await(enough), Effect.timeoutOption(Deferred.await(all), grace))
      yield* Effect.timeoutOption(inTime, maxWait)
    }
    for (const peer of read.awaited) peer.isLate = true
    read.isOver = true
    this.#lastReadEndedAt = Fibers.now(clock)
    return new Map([...this.#peers].filter(([, { answeredAt }]) => answeredAt >= startedAt || answeredAt > unusedSince))
  })

  #requestFor(node: string, read: Read): Effect.Effect<void> | undefined {
    const peer = this.#peers.getOrInsertComputed(node, newPeer)
    if (peer.isLate && read.startedAt < peer.askedAt + requestLifetime) return undefined
    if (!peer.isLate) read.awaited.add(peer)
    peer.askedAt = read.startedAt
    const found = this.#host.nodes.get(node, gossipKey)
    const record = Effect.map(found, (one) => Membership.of(one._tag === "Hit" && one.value))
    const end = (record?: Membership.Membership) => this.#onOutcome(peer, read, record)
    return Effect.match(record, { onFailure: () => end(), onSuccess: end })
  }

  /** Ends a request, which has failed if it brings no `record`. */
  #onOutcome(peer: Peer, read: Read, record: Membership.Membership | undefined): void {
    const { awaited, startedAt } = read
    const now = Fibers.now(this.#host.clock)
    peer.askedAt = -Infinity
    peer.answeredAt = record === undefined ? -Infinity : now
    peer.isLate = now >= startedAt + maxWait
    peer.record = record ?? peer.record
    if (record !== undefined) this.#onRecord(record, read.isOver)
    awaited.delete(peer)
    const isOtherHeard = (other: Peer) => other !== peer && other.answeredAt > startedAt - answerLifetime
    const hasTwo = record !== undefined && this.#peers.values().some(isOtherHeard)
    if (hasTwo || awaited.size === 0) Later.complete(read.enough, Effect.void)
    if (awaited.size === 0) Later.complete(read.all, Effect.void)
  }
}

const newPeer = (): Peer => ({ record: Membership.blank, answeredAt: -Infinity, askedAt: -Infinity, isLate: false })
