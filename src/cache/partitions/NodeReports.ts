/**
 * What a client does in one exchange of gossip, by which clients learn that they do not all reach the same nodes. It
 * reads each node's **membership record** (a cache entry with all clients' reports), **reports** the nodes that it
 * cannot reach, and withdraws other clients' reports on nodes that it does reach. A **fallback node** serves a key for
 * the clients that cannot reach its owner.
 *
 * A value that was loaded on a fallback node is trusted only while the report from before its load stands. So if the
 * owner is in fact alive and takes writes, a client that reaches it withdraws the report, and such values become
 * misses. Before that, it has the owner's **hints** delivered: the keys that fallback nodes have seen written in its
 * place.
 */
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import { gossipKey } from "../../core/model/FallbackFields.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { Forwarding } from "./Forwarding.ts"
import * as Membership from "./Membership.ts"

/**
 * Once two nodes have been heard, the others get so many milliseconds, since a silent one must not hold reads up. One
 * is not enough: it may be the very node that another client cannot reach, and so lack that client's report.
 */
const grace = 100

/** No read waits longer for an exchange, and no exchange for two answers, in milliseconds. */
export const maxWait = 500

/** An answer that is too late for its exchange counts for the next, if that begins within so many milliseconds. */
const answerLifetime = 1000

/** How a node has answered. Times are of the monotonic clock. */
interface Peer {
  /** Its copy of the membership record. */
  record: Membership.Membership
  answeredAt: number
  /** When the request was sent that has no outcome yet. */
  askedAt: number | undefined
  /** True if it has kept an exchange waiting in vain, so that the next one does not wait for it. */
  isLate: boolean
}

/** What an exchange needs of the client's `Gossip`. */
export interface Host {
  readonly nodes: Nodes
  readonly clock: Clock.Clock
  /** The dead nodes whose keys this client takes to fallback nodes. */
  readonly absent: () => ReadonlyArray<string>
  readonly fork: (work: Effect.Effect<void>) => void
  /** Called before a new report is stored. */
  readonly onReport: () => void
  /** Called when an answer that no exchange waits for has brought news. */
  readonly onLateNews: () => void
  /** Runs when others keep reaching a node that is dead for this client. */
  readonly onPartition: (node: string) => Effect.Effect<void>
}

export class NodeReports {
  /** The merge of all records that this client has read, and of its own changes. */
  record = Membership.blank
  /** When `record` last changed, in milliseconds since 1970. Any later time in it is from a clock that is ahead. */
  learnedAt = -Infinity
  /** The live nodes whose hints are being fetched. */
  readonly repairing = new Set<string>()
  readonly forwarding: Forwarding
  private readonly host: Host
  readonly #peers = new Map<string, Peer>()
  /** By node, the report, made by any client, that this client relies on while it uses fallback nodes for that node. */
  readonly #adopted = new Map<string, Membership.Absence>()
  /** The nodes that this client cannot reach, although another client has reached them and withdrawn the report. */
  readonly #contested = new Set<string>()
  /** When the last exchange stopped waiting for answers. */
  #readUntil = -Infinity

  constructor(host: Host) {
    this.host = host
    this.forwarding = new Forwarding(host.nodes, host.clock)
  }

  /** Reads the nodes' records, acts on them, and stores what they lack. */
  readonly exchange: Effect.Effect<void> = Effect.gen({ self: this }, function* () {
    // If other clients cannot reach a node that this one has written to, their fallback nodes must hear of the writes.
    // They are taken before the read, so that it finds every report that was made before them.
    const writes = this.forwarding.take()
    const reached = yield* this.#read()
    if (reached.size === 0 || (this.record === Membership.blank && this.host.absent().length === 0)) return
    yield* this.forwarding.send(writes, this.record, reached.keys())
    yield* this.#dropLapsedReports([...reached.values()])
    const refuted = this.record.absences.flatMap(
      ({ node }) => (reached.has(node) && Membership.reportOf(this.record, node)) || []
    )
    yield* Effect.forEach(refuted, (report) => this.#withdraw(report), { concurrency: "unbounded", discard: true })
    for (const node of this.host.absent()) this.#adoptReport(node)
    yield* Effect.forEach(reached, ([node, peer]) => this.#write(node, peer), {
      concurrency: "unbounded",
      discard: true
    })
  })

  get #view() {
    return this.host.nodes.state.current
  }

  /** A checksum of this client's list of nodes. */
  get #listChecksum(): number {
    return Ring.crc32(Ring.nodes(this.#view.ring).toSorted().join(" "))
  }

  get #wallTime(): number {
    return this.host.clock.currentTimeMillisUnsafe()
  }

  /** Merges a record into this client's, and says whether it has brought news. */
  #merge(news: Membership.Membership): boolean {
    if (news === Membership.blank) return false
    const merged = Membership.merge(Ring.nodes(this.#view.ring), this.record, news)
    if (Membership.isSame(merged, this.record)) return false
    this.record = merged
    this.learnedAt = this.#wallTime
    return true
  }

  /** Asks the live nodes for their records, and gives those that have answered in time. */
  #read = Effect.fnUntraced(function* (this: NodeReports) {
    const { clock, fork, nodes } = this.host
    const startedAt = Fibers.now(clock)
    const lateFrom = Math.max(this.#readUntil, startedAt - answerLifetime)
    const live = new Set(this.#view.nodes.states.flatMap(({ death, node }) => (death === undefined ? node : [])))
    for (const node of this.#peers.keys()) if (!live.has(node)) this.#peers.delete(node)
    const awaited = new Set<Peer>()
    const [enough, all] = [Deferred.makeUnsafe<void>(), Deferred.makeUnsafe<void>()]
    const isHeard = ({ answeredAt }: Peer) => answeredAt > startedAt - answerLifetime
    let isOver = false

    const requests = [...live].flatMap((node) => {
      const peer = this.#peers.get(node) ?? {
        record: Membership.blank,
        answeredAt: -Infinity,
        askedAt: undefined,
        isLate: false
      }
      this.#peers.set(node, peer)
      // On Workers, a request may vanish with its caller, so it holds the next one back only for a while.
      if (peer.isLate && startedAt < (peer.askedAt ?? -Infinity) + 10 * answerLifetime) return []
      if (!peer.isLate) awaited.add(peer)
      peer.askedAt = startedAt
      const end = (record: Membership.Membership | undefined) => {
        const now = Fibers.now(clock)
        peer.askedAt = undefined
        peer.answeredAt = record === undefined ? -Infinity : now
        peer.isLate = now >= startedAt + maxWait
        peer.record = record ?? peer.record
        if (record !== undefined && this.#merge(record) && isOver) this.host.onLateNews()
        awaited.delete(peer)
        const hasTwo = record !== undefined && this.#peers.values().some((other) => other !== peer && isHeard(other))
        if (hasTwo || awaited.size === 0) Later.complete(enough, Effect.void)
        if (awaited.size === 0) Later.complete(all, Effect.void)
      }
      const record = Effect.map(nodes.get(node, gossipKey), (read) => Membership.of(read._tag === "Hit" && read.value))
      return [Effect.match(record, { onFailure: () => end(undefined), onSuccess: end })]
    })
    for (const request of requests) fork(request)
    if (awaited.size > 0) {
      const inTime = Effect.andThen(Deferred.await(enough), Effect.timeoutOption(Deferred.await(all), grace))
      yield* Effect.timeoutOption(inTime, maxWait)
    }
    for (const peer of awaited) peer.isLate = true
    isOver = true
    this.#readUntil = Fibers.now(clock)
    return new Map([...this.#peers].filter(([, { answeredAt }]) => answeredAt >= startedAt || answeredAt > lateFrom))
  })

  /**
   * Stops relying on a report if its node is back, if it was withdrawn, or if no reached node stores it. Each report
   * and withdrawal raises a node's `round`, so an equal round means the same report. If the node is still unreachable,
   * a lost report is made anew. A first withdrawal has the node pinged, and a second one shows a partition.
   */
  #dropLapsedReports = Effect.fnUntraced(function* (this: NodeReports, reached: ReadonlyArray<Peer>) {
    const { absent, clock, nodes, onPartition } = this.host
    for (const node of this.#contested) if (!absent().includes(node)) this.#contested.delete(node)
    for (const [node, held] of [...this.#adopted]) {
      const isAbsent = absent().includes(node)
      const stands = Membership.reportOf(this.record, node)?.round === held.round
      if (isAbsent && stands && reached.some(({ record }) => Membership.reportOf(record, node)?.round === held.round))
        continue
      this.#adopted.delete(node)
      // This records the period in which the report stood, since a load in that period may have used an old entry.
      this.#merge(Membership.ended(held, this.#wallTime))
      if (!isAbsent) continue
      if (stands) this.#report(node)
      else if (this.#contested.has(node)) yield* onPartition(node)
      else {
        // The node has probably just returned for everybody.
        this.#contested.add(node)
        yield* nodes.probeDead(Fibers.now(clock) + grace)
      }
    }
  })

  /** Withdraws the report on a node that answers, once it has the hints of all nodes that may have taken its writes. */
  #withdraw = Effect.fnUntraced(function* (this: NodeReports, report: Membership.Absence) {
    const { states } = this.#view.nodes
    const age = this.#wallTime - report.since
    // Go servers (`fences: false`) neither keep nor take hints.
    const takesHints = states.find(({ node }) => node === report.node)?.fences !== false
    const deliveries = states.flatMap(({ death, fences, node }) => {
      if (node === report.node) return []
      // The reporting client cannot have left hints on a node that was reported as unreachable before.
      const isUnused = (Membership.reportOf(this.record, node)?.since ?? Infinity) <= report.since
      const hasHints = takesHints && death === undefined && fences !== false
      const delivered = hasHints ? this.host.nodes.deliver(node, report.node) : Effect.undefined
      // A node's hints are complete only if it has kept hints for at least as long as the report has stood.
      return [Effect.map(delivered, (keptFor) => isUnused || (keptFor !== undefined && keptFor >= age))]
    })
    this.repairing.add(report.node)
    const delivered = yield* Effect.all(deliveries, { concurrency: "unbounded" })
    this.repairing.delete(report.node)
    // A client with another list of nodes may have left hints on a node that this client does not know. If any hint may
    // be missing, the withdrawal tells all clients to distrust what was loaded on the reported node before now.
    const hasAllWrites = !delivered.includes(false) && (report.lists ?? []).every((list) => list === this.#listChecksum)
    this.#merge(Membership.withdrawal(report, hasAllWrites, this.#wallTime))
  })

  #report(node: string): void {
    this.host.onReport()
    this.#merge(Membership.report(this.record, node, this.#wallTime))
  }

  /** Relies on the report on an unreachable node, making one if none stands, and adds `#listChecksum` to it. */
  #adoptReport(node: string): void {
    if (Membership.reportOf(this.record, node) === undefined) this.#report(node)
    const report = Membership.reportOf(this.record, node)
    if (report === undefined) return
    this.#adopted.set(node, report)
    this.#merge(Membership.withNodeList(report, this.#listChecksum))
  }

  /** Stores this client's record on a node, unless it would add nothing to the node's copy. */
  #write(node: string, peer: Peer): Effect.Effect<void> {
    const { record } = this
    const addresses = Ring.nodes(this.#view.ring)
    if (Membership.isSame(Membership.merge(addresses, peer.record), Membership.merge(addresses, peer.record, record)))
      return Effect.void
    return Effect.match(this.host.nodes.put(node, gossipKey, record), {
      onFailure: () => {},
      onSuccess: (written) => {
        if (written === "STORED") peer.record = record
      }
    })
  }
}
