/**
 * One **exchange** of gossip, by which clients learn that they do not all reach the same nodes. A client that cannot
 * reach a node takes its keys to **fallback nodes**, and **reports** it in the membership record that each node holds.
 * A value that was loaded on a fallback node is trusted only while the report from before its load stands.
 *
 * Writes must cross such a partition in both directions. Fallback nodes keep **hints** of the keys that were written in
 * the reported node's place, and a client that writes on the reported node **forwards** its keys to them. An exchange:
 *
 * 1. reads the nodes' records, and forwards this client's writes;
 * 2. stops relying on the reports that have lapsed;
 * 3. **withdraws** each report on a node that has answered, once that has got its hints;
 * 4. relies on a report for each node that this client cannot reach, and makes one if none stands;
 * 5. stores the record on the nodes whose copies lack something.
 */
import * as Effect from "effect/Effect"
import { gossipKey } from "../../core/model/FallbackFields.ts"
import * as Ring from "../../core/ring/Ring.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Forwarding } from "./Forwarding.ts"
import * as Membership from "./Membership.ts"
import { grace, type Peer, Peers, type Host as PeersHost } from "./Peers.ts"

const atOnce = { concurrency: "unbounded", discard: true } as const

/** What an exchange needs of the client's `Gossip`. */
interface Host extends PeersHost {
  /** The dead nodes whose keys this client takes to fallback nodes. */
  readonly absent: () => ReadonlyArray<string>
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
  readonly #peers: Peers
  /** By node, the report, made by any client, that this client relies on while it uses fallback nodes for that node. */
  readonly #reliedOn = new Map<string, Membership.Report>()
  /** The nodes that this client cannot reach, although another client has reached them and withdrawn the report. */
  readonly #contested = new Set<string>()

  constructor(host: Host) {
    this.host = host
    this.forwarding = new Forwarding(host.nodes, host.clock)
    this.#peers = new Peers(host, (record, isAfterRead) => {
      if (this.#merge(record) && isAfterRead) host.onLateNews()
    })
  }

  readonly exchange: Effect.Effect<void> = Effect.gen({ self: this }, function* () {
    // The writes are taken before the read, so that it finds every report that was made before them.
    const writes = this.forwarding.take()
    const reached = yield* this.#peers.read()
    if (reached.size === 0 || (this.record === Membership.blank && this.host.absent().length === 0)) return
    yield* this.forwarding.send(writes, this.record, reached.keys())
    yield* this.#dropLapsedReports([...reached.values()])
    const onReachedNodes = this.record.absences.flatMap(
      ({ node }) => (reached.has(node) && Membership.reportOf(this.record, node)) || []
    )
    yield* Effect.forEach(onReachedNodes, (report) => this.#withdraw(report), atOnce)
    for (const node of this.host.absent()) this.#relyOnReport(node)
    yield* Effect.forEach(reached, ([node, peer]) => this.#write(node, peer), atOnce)
  })

  get #view() {
    return this.host.nodes.state.current
  }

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

  /**
   * Stops relying on a report if its node is back, if it was withdrawn, or if no reached node stores it. Each report
   * and withdrawal raises a node's `round`, so an equal round means the same report. If the node is still unreachable,
   * a lost report is made anew. A first withdrawal has the node pinged, and a second one shows a partition.
   */
  #dropLapsedReports = Effect.fnUntraced(function* (this: NodeReports, reached: ReadonlyArray<Peer>) {
    const { absent, clock, nodes, onPartition } = this.host
    for (const node of this.#contested) if (!absent().includes(node)) this.#contested.delete(node)
    for (const [node, report] of [...this.#reliedOn]) {
      const isIn = (record: Membership.Membership) => Membership.reportOf(record, node)?.round === report.round
      const isAbsent = absent().includes(node)
      const stands = isIn(this.record)
      if (isAbsent && stands && reached.some(({ record }) => isIn(record))) continue
      this.#reliedOn.delete(node)
      // This records the period in which the report stood, since a load in that period may have used an old entry.
      this.#merge(Membership.ended(report, this.#wallTime))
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
  #withdraw = Effect.fnUntraced(function* (this: NodeReports, report: Membership.Report) {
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

  #relyOnReport(node: string): void {
    if (Membership.reportOf(this.record, node) === undefined) this.#report(node)
    const report = Membership.reportOf(this.record, node)
    if (report === undefined) return
    this.#reliedOn.set(node, report)
    this.#merge(Membership.withNodeList(report, this.#listChecksum))
  }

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
