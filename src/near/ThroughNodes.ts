/**
 * An invalidation channel for near caches that polls each live node for the keys that were written there. While a node
 * cannot report its writes, the processes tell each other through a shared entry, the **notice board**.
 *
 * A **consistent** near cache, which serves no old value, also calls `confirm` before it answers. That asks all live
 * nodes for their writes up to now.
 */

import * as Clock from "effect/Clock"
import * as DateTime from "effect/DateTime"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Backend } from "../core/backend/Backend.ts"
import type { Confirm, Invalidation, Invalidations, Receive } from "../core/backend/Channel.ts"
import type { Topology } from "../core/model/Topology.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import * as Later from "../core/runtime/Later.ts"
import * as NodeWrites from "./NodeWrites.ts"
import { type Report, trustTime } from "./NodeWrites.ts"
import { NoticeBoard } from "./NoticeBoard.ts"
import { keysOf, WriteReports } from "./WriteReports.ts"

/** Why a confirmation is refused if a node lacks the command. A refusal without a reason is only temporary. */
const unableReason =
  "gateways, GhostDB's Go servers and older nodes do not confirm. Over Redis.layer, leave out the option invalidations"

/** A text that changes whenever a key may be read from another node than before, even if that was for a moment only. */
const routesOf = ({ live }: Topology): string =>
  live.map(({ node, since }) => `${node} ${DateTime.toEpochMillis(since)}`).join()

export const make = Effect.fnUntraced(function* (
  backend: Backend
): Effect.fn.Return<Invalidations, never, Scope.Scope> {
  const { admin, connect } = backend
  const limits = { attemptTimeout: trustTime, maxReplyBytes: 1024 * 1024 }
  // A back end without `connect` cannot poll at all, so all its nodes count as `Unable`.
  const connections = connect && { polls: yield* connect(limits), confirmations: yield* connect(limits) }
  const clock = yield* Clock.Clock
  const pollers = new Map<string, NodeWrites.NodeWrites>()
  const reports = new WriteReports(() => {
    // Polls are rare while only consistent near caches listen. The new subscriber is not one, and needs a poll now.
    for (const writes of pollers.values()) writes.hurry()
  })
  const { subscribers } = reports
  const heardOfAll = yield* Deferred.make<void>()
  const board = new NoticeBoard(backend, clock, (report) => {
    reports.board = report
    onChange(report._tag === "Told" ? report.keys : [])
  })
  yield* Effect.addFinalizer(() => board.leave())
  const fibers = yield* FiberMap.make<string | NoticeBoard>()
  const run = yield* FiberMap.runtime(fibers)<never>()

  let usesBoard = false
  /** The notice board runs only while a node needs it. Running `Effect.void` in its place interrupts it. */
  const startOrStopBoard = () => {
    if (usesBoard === reports.needsBoard) return
    usesBoard = !usesBoard
    reports.board = undefined
    run(board, usesBoard ? Effect.interruptible(board.run()) : Effect.void)
  }
  /** Follows each change of `reports`. `keys` are the written keys, or `null` for all. */
  const onChange = (keys: ReadonlyArray<string> | null): void => {
    reports.announce(keys)
    if (!reports.all.includes(undefined)) Later.complete(heardOfAll, Effect.void)
    startOrStopBoard()
  }

  const listenTo = (node: string): Effect.Effect<void> => {
    const report = (report: Report) => {
      reports.nodes.set(node, report)
      onChange(report._tag === "Told" ? report.keys : [])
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
  // Every live node is asked, since any may have taken a write for an unreachable one. Success is a message whose
  // `confirms` is the request's number. As a message, it cannot overtake those with the written keys.
  const confirm: Confirm = (sequenceNumber, refuse) => {
    if (reports.needsBoard) return refuse(unableReason)
    if (reports.until === undefined) return refuse()
    let unconfirmed = pollers.size
    const count = (outcome: NodeWrites.Confirmation) => {
      if (outcome !== "Confirmed") refuse(outcome === "Unable" ? unableReason : undefined)
      else if (--unconfirmed === 0) reports.tell({ _tag: "Keys", keys: [], confirms: sequenceNumber })
    }
    for (const writes of pollers.values()) runFork(Effect.map(writes.confirm, count))
  }

  let routes: string | undefined
  /** Polls exactly the live nodes, and drops all keys whenever those change. */
  const onTopology = Effect.fnUntraced(function* (topology: Topology) {
    const isPartial = topology.dead.length > 0
    if (routes === routesOf(topology) && isPartial === reports.isPartial) return
    // The board's entry may have moved to another node, where others have not read this process's notices. So it
    // posts a notice for all keys.
    if (usesBoard) board.add(null)
    routes = routesOf(topology)
    const live = new Set(topology.live.map(({ node }) => node))
    const added = [...live].filter((node) => !reports.nodes.has(node))
    for (const node of added) reports.nodes.set(node, undefined)
    const gone = [...reports.nodes.keys()].filter((node) => !live.has(node))
    for (const node of gone) yield* FiberMap.remove(fibers, node)
    // The rest is synchronous, so no confirmation leaves a node out before the near caches know that it is gone.
    for (const node of gone) {
      reports.nodes.delete(node)
      pollers.delete(node)
    }
    reports.isPartial = isPartial
    onChange(null)
    for (const node of added) run(node, listenTo(node))
  })

  yield* Fibers.forkScoped(Stream.runForEach(admin.topology, onTopology))
  // Waits briefly for each node's first report, so that a near cache can hold entries from its first read on.
  yield* Effect.timeoutOption(Deferred.await(heardOfAll), trustTime)
  reports.hasDropped = false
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
        if (!usesBoard && reports.until !== undefined) return
        board.add(keysOf(invalidation))
        // `from` lets the near cache that has written skip its own message.
        reports.tell({ ...reports.message(keysOf(invalidation)), from: invalidation.from })
      })
  }
}, Effect.withTracerEnabled(false))
