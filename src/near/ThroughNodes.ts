/**
 * An invalidation channel for near caches that asks each live node which keys were written there. While a node cannot
 * report its writes, the near caches tell each other through a shared entry (`NoticeBoard.ts`).
 *
 * To **confirm** is to ask all live nodes for their writes up to now, after which a consistent near cache may answer. A
 * **fallback node** takes the writes of an unreachable node, and **owes** them to that node until it has caught up.
 *
 * Each poll of a node gives a `Report`: `Told` (the written keys, and until when the reply may be trusted), `Silent`
 * (no usable reply), or `Unable` (the node has no such command). Near caches may hold entries only while every live
 * node is **covered**: by a `Told` of its own or, for an `Unable` node, by one from the notice board.
 */

import * as Clock from "effect/Clock"
import * as DateTime from "effect/DateTime"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Backend } from "../core/backend/Backend.ts"
import type { Confirm, Invalidation, Invalidations, Receive, Timed } from "../core/backend/Channel.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import { Subscribers } from "../core/backend/Subscribers.ts"
import type { Topology } from "../core/model/Topology.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import * as Later from "../core/runtime/Later.ts"
import * as NodeWrites from "./NodeWrites.ts"
import { type Report, trustTime } from "./NodeWrites.ts"
import { NoticeBoard } from "./NoticeBoard.ts"

/** Keeps the last report of writes from each node and from the notice board, and turns them into invalidations. */
class Sources {
  /** The last report of each live node; undefined before its first. */
  readonly nodes = new Map<string, Report | undefined>()
  board: Report | undefined
  readonly subscribers: Subscribers
  /**
   * Whether a message has told near caches to drop entries since `make` finished setting the channel up. A near cache
   * that subscribes later has missed that message, so it is first told to drop everything.
   */
  hasDropped = false
  /** The time of the monotonic clock until which near caches may answer; undefined while they must hold nothing. */
  until: number | undefined
  /** Whether the client takes a node for dead. Nobody polls that node, so near caches may miss writes to it. */
  isPartial = false

  /** `onStream` is called when a near cache that is not consistent subscribes. Such a one relies on polls alone. */
  constructor(onStream: () => void) {
    this.subscribers = new Subscribers(() => this.message(this.hasDropped || this.isPartial ? null : []), onStream)
  }

  get needsBoard(): boolean {
    return [...this.nodes.values()].some((report) => report?._tag === "Unable")
  }

  /** The last report of each node, with the notice board's report in place of a node that cannot report its writes. */
  get reports(): ReadonlyArray<Report | undefined> {
    return Array.from(this.nodes.values(), (report) => (report?._tag === "Unable" ? this.board : report))
  }

  /** Recomputes `until` from the reports, and sends it to the near caches with the written `keys` (`null` for all). */
  update(keys: ReadonlyArray<string> | null): void {
    const wasCovered = this.until !== undefined
    // A node that reports its writes (`Told`) still has old values while a fallback node owes it writes. Near caches
    // hold nothing meanwhile, because only reads that reach the nodes make a client bring that node up to date.
    const isReporting = (node: string) => this.nodes.get(node)?._tag === "Told"
    const ends = this.reports.flatMap((report) =>
      report?._tag === "Told" && !report.owed.some(isReporting) ? [report.until] : []
    )
    const isCovered = ends.length > 0 && ends.length === this.nodes.size
    this.until = isCovered ? Math.min(...ends) : undefined
    // Writes may have gone unreported while a node was not covered, so near caches start again from nothing.
    if (isCovered || wasCovered) this.tell(this.message(wasCovered ? keys : null))
  }

  /** The message that drops these keys (`null` for all). `silent` also forbids holding any until the next `All`. */
  message(keys: ReadonlyArray<string> | null): Timed {
    const { isPartial, until } = this
    if (until === undefined) return { _tag: "All", silent: true }
    return keys === null ? { _tag: "All", until, ...(isPartial && { isPartial }) } : { _tag: "Keys", keys, until }
  }

  tell(invalidation: Timed): void {
    this.hasDropped ||= keysOf(invalidation)?.length !== 0
    this.subscribers.tell(invalidation)
  }
}

/** Why a confirmation is refused if a node lacks the command. A refusal without a reason is only temporary. */
const unableReason =
  "gateways, GhostDB's Go servers and older nodes do not confirm. Over Redis.layer, leave out the option invalidations"

/** The keys that a message drops, or `null` for all. For a tag, that is the key of the tag's own small entry. */
const keysOf = (invalidation: Invalidation): ReadonlyArray<string> | null => {
  if (invalidation._tag === "All") return null
  return invalidation._tag === "Keys" ? invalidation.keys : invalidation.tags.map(ReservedKeys.tag)
}

/** A text that changes whenever a key may be read from another node than before, even if that was for a moment only. */
const routesOf = ({ live }: Topology): string =>
  live.map(({ node, since }) => `${node} ${DateTime.toEpochMillis(since)}`).join()

export const make = Effect.fnUntraced(function* (
  backend: Backend
): Effect.fn.Return<Invalidations, never, Scope.Scope> {
  const { admin, connect } = backend
  const limits = { attemptTimeout: trustTime, maxReplyBytes: 1024 * 1024 }
  // Confirmations have their own connections, since they would end a long poll ahead of them. A back end without
  // `connect` cannot poll at all, so all its nodes count as `Unable`.
  const connections = connect && { polls: yield* connect(limits), confirmations: yield* connect(limits) }
  const clock = yield* Clock.Clock
  const pollers = new Map<string, NodeWrites.NodeWrites>()
  const sources = new Sources(() => {
    // Polls are rare while only consistent near caches listen (`allConfirm`). The new subscriber needs one now.
    for (const writes of pollers.values()) writes.hurry()
  })
  const { subscribers } = sources
  const heardOfAll = yield* Deferred.make<void>()
  const board = new NoticeBoard(backend, clock, (report) => {
    sources.board = report
    update(report._tag === "Told" ? report.keys : [])
  })
  yield* Effect.addFinalizer(() => board.leave())
  const fibers = yield* FiberMap.make<string | NoticeBoard>()
  const run = yield* FiberMap.runtime(fibers)<never>()

  let usesBoard = false
  /** Passes a report on to the near caches, and starts or stops the notice board, which runs only while needed. */
  const update = (keys: ReadonlyArray<string> | null): void => {
    sources.update(keys)
    if (!sources.reports.includes(undefined)) Later.complete(heardOfAll, Effect.void)
    if (usesBoard === sources.needsBoard) return
    usesBoard = !usesBoard
    sources.board = undefined
    run(board, usesBoard ? Effect.interruptible(board.run()) : Effect.void)
  }

  const listenTo = (node: string): Effect.Effect<void> => {
    const report = (report: Report) => {
      sources.nodes.set(node, report)
      update(report._tag === "Told" ? report.keys : [])
    }
    if (connections === undefined) return Effect.sync(() => report({ _tag: "Unable" }))
    const writes = NodeWrites.make(connections, node, clock, {
      // After a failed poll, an ordinary command lets the client find out whether the node is dead.
      check: Effect.ignore(admin.nodeSize(node)),
      report,
      allConfirm: () => subscribers.allConfirm
    })
    pollers.set(node, writes)
    return writes.listen
  }

  const runFork = Effect.runForkWith(yield* Effect.context())
  // Every live node is asked, since any of them may have taken a write as a fallback node. Success is a message with
  // `confirms`, which thus cannot overtake the messages with the written keys.
  const confirm: Confirm = (sequenceNumber, refuse) => {
    if (sources.needsBoard) return refuse(unableReason)
    if (sources.until === undefined) return refuse()
    let unconfirmed = pollers.size
    const count = (outcome: NodeWrites.Confirmation) => {
      if (outcome !== "Confirmed") refuse(outcome === "Unable" ? unableReason : undefined)
      else if (--unconfirmed === 0) sources.tell({ _tag: "Keys", keys: [], confirms: sequenceNumber })
    }
    for (const writes of pollers.values()) runFork(Effect.map(writes.confirm, count))
  }

  let routes: string | undefined
  const onTopology = Effect.fnUntraced(function* (topology: Topology) {
    const isPartial = topology.dead.length > 0
    if (routes === routesOf(topology) && isPartial === sources.isPartial) return
    // The board's entry may have moved to another node, where others have not read this process's notices. So it
    // posts a notice for all keys.
    if (usesBoard) board.add(null)
    routes = routesOf(topology)
    const live = new Set(topology.live.map(({ node }) => node))
    const added = [...live].filter((node) => !sources.nodes.has(node))
    for (const node of added) sources.nodes.set(node, undefined)
    const gone = [...sources.nodes.keys()].filter((node) => !live.has(node))
    for (const node of gone) yield* FiberMap.remove(fibers, node)
    // The rest is synchronous, so no confirmation leaves a node out before the near caches know that it is gone.
    for (const node of gone) {
      sources.nodes.delete(node)
      pollers.delete(node)
    }
    sources.isPartial = isPartial
    update(null)
    for (const node of added) run(node, listenTo(node))
  })

  yield* Fibers.forkScoped(Stream.runForEach(admin.topology, onTopology))
  // Waits briefly for each node's first report, so that a near cache can hold entries from its first read on.
  yield* Effect.timeoutOption(Deferred.await(heardOfAll), trustTime)
  sources.hasDropped = false
  const stream = subscribers.stream()
  return {
    // `publish` neither waits nor fails, so it runs as part of the write, and not in the background.
    isImmediate: true,
    confirm,
    stream,
    // A consistent near cache gets the stream's messages by this callback, which saves a queue and a fiber.
    direct: { replaces: stream, listen: (receive: Receive) => subscribers.listen(receive) },
    publish: (invalidation: Invalidation) =>
      Effect.sync(() => {
        // If all nodes report their writes, they report this one too. Otherwise other processes may need the board.
        if (!usesBoard && sources.until !== undefined) return
        board.add(keysOf(invalidation))
        sources.tell({ ...sources.message(keysOf(invalidation)), from: invalidation.from })
      })
  }
}, Effect.withTracerEnabled(false))
