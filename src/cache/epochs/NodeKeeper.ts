/**
 * Keeps clients from serving old values after the set of nodes has changed. Whenever a node may have missed a removal,
 * a new **fault epoch** begins for the keys concerned (its **scope**), and their entries that were loaded before become
 * misses. The **ledger** lists those epochs. Each node holds a copy, which a client reads and updates in a **sync**.
 *
 * A node misses a removal when the writer sends the key elsewhere: by another list of nodes, or past a dead Go server,
 * for which nobody keeps the missed writes (**hints**). A **placement** is the hash ring that a client uses, as a text.
 * As a scope, it means the keys that it puts on other nodes than the reader's ring does. Each copy of the ledger names
 * its **holder**, the placement by which clients have written lately:
 *
 * 1. Clients write by the ring A, which becomes the holder.
 * 2. A fourth node is added. A client with the ring B begins an epoch for A, and writes, so B becomes the holder.
 * 3. The node is taken out. A client with the ring A begins an epoch for B, so the keys that moved back are misses.
 *
 * While two placements write, they take turns, and the keys between them are loaded again about every second.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { FaultEpochs, type Keeper } from "../../core/backend/FaultEpochs.ts"
import type { Nodes, NodeView } from "../../core/backend/NodeAccess.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { Upkeep } from "../../core/backend/Upkeep.ts"
import * as Ledger from "../../core/model/Ledger.ts"
import * as Ring from "../../core/ring/Ring.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Placement from "./Placement.ts"

/**
 * For how many milliseconds a client goes by its copy. It is shortest where a fault may pass unseen: on servers without
 * hints, and behind a gateway.
 */
const maxAges = { unseen: 1000, ring: 10_000, single: 120_000 }

/** A sync reads so many nodes at most, since all get each change. */
const sampleSize = 5

/** Once one node has answered, or most have, the others get this share of `deadline`: 100 or 10 ms by default. */
const grace = { one: 1 / 50, most: 1 / 500 }

/** Stands in for a placement where there is none. */
const none = ""

const atOnce = { concurrency: "unbounded", discard: true } as const

const isGateway = ({ fencesByKey }: NodeView) => fencesByKey === true

const isDown = (state: NodeView | undefined) => state?.death?.reason === "Refused"

const sampleOf = (nodes: ReadonlyArray<string>) => {
  const size = Math.min(sampleSize, nodes.length)
  return Array.from({ length: size }, (_, at) => nodes[Math.floor((at * nodes.length) / size)] ?? "")
}

/** The latest epoch of a scope. A scope that the ledger does not list has the epoch of the scope for all keys. */
const epochOf = (ledger: Ledger.Ledger, scope: string) => ledger.get(scope) ?? ledger.get(Ledger.everything) ?? 0

class NodeKeeper implements Keeper {
  readonly faultEpochs: FaultEpochs
  /** True if work may end with its request, as on Cloudflare Workers. No sync is scheduled for later then. */
  readonly isolatesCallers: boolean
  readonly #context: ClientContext
  readonly #nodes: Nodes
  readonly #upkeep: Upkeep
  readonly #clock: Clock.Clock
  readonly #rings = new Lru<string, Ring.Ring>(32)
  /** The nodes as they were last seen, and the placement of them all, dead or alive. */
  #states: ReadonlyArray<NodeView> = []
  #listed = none
  /** The client's placement. It is `none` where every node has every key: with raft, and behind gateways. */
  #own = none
  #lacksHints = false
  /** True for nodes that run in this process, until the first fault: they have no other clients to sync with. */
  #skipsSyncs: boolean
  /** The holder that the last sync has left. */
  #holder = none
  /** The placements by which the client has written since then, and the time of the last write. */
  readonly #written = new Set<string>()
  #wroteAt = -Infinity
  #isSyncScheduled = false
  /** For each node whose name leads to several servers, the function that lets its entries be served again. */
  readonly #unhide = new Map<string, () => void>()

  constructor(context: ClientContext, nodes: Nodes) {
    this.#context = context
    this.#nodes = nodes
    this.#upkeep = new Upkeep(context, nodes)
    this.#clock = Context.get(nodes.services, Clock.Clock)
    this.#skipsSyncs = context.isInProcess === true
    this.isolatesCallers = context.isolatesCallers
    this.faultEpochs = new FaultEpochs(this, this.#clock)
    this.#onNodesChanged()
    nodes.state.onChange(() => this.#onNodesChanged())
    nodes.names.listeners.add((node) => this.#onNameFault(node))
    for (const node of nodes.names.shared) this.#onNameFault(node)
    // Volatile keys are the package's own bookkeeping, such as locks and the ledger. Writing them makes no holder.
    context.writeListeners.push({
      beforeWrite: (keys) => void (keys.every(ReservedKeys.isVolatile) || this.#onWrite()),
      beforeFlush: () => {
        this.#written.clear()
        this.#holder = none
      }
    })
    this.#upkeep.onClose(
      Effect.suspend(() => (this.#needsSync ? context.forkWrite(Effect.flatten(this.#syncRound())) : Effect.void))
    )
  }

  maxAge(): number {
    if (this.#skipsSyncs) return Infinity
    if (this.#lacksHints || this.#states.some(isGateway)) return maxAges.unseen
    return Placement.nodesOf(this.#own).length > 1 ? maxAges.ring : maxAges.single
  }

  /** Whether a key is in a scope: for a placement, whether that puts the key on another node than this client does. */
  covers(scope: string, key: string): boolean {
    if (!Placement.is(scope)) return true
    return this.#own !== none && scope !== this.#own && this.#ownerIn(scope, key) !== this.#ownerIn(this.#own, key)
  }

  /**
   * Calls `onRead` once the nodes' copies are merged, so that reads may go on. The nodes are updated in the background.
   */
  sync(onRead: () => void): void {
    this.#skipsSyncs &&= !this.#lacksHints && !this.faultEpochs.hasReportedFaults && this.faultEpochs.latest === 0
    if (this.#skipsSyncs || this.#context.tasks.isClosed) onRead()
    else this.#upkeep.fork(Effect.flatMap(this.#syncRound(), this.#context.forkWrite)).addObserver(onRead)
  }

  get #needsSync(): boolean {
    return !this.#skipsSyncs && (this.#written.size > 0 || this.faultEpochs.hasReportedFaults)
  }

  #ownerIn(placement: string, key: string): string | undefined {
    let ring = this.#rings.use(placement)
    if (ring === undefined) {
      ring = Placement.ringOf(placement)
      this.#rings.set(placement, ring)
    }
    return Ring.owner(ring, key)
  }

  /**
   * Updates the placements after a change of the nodes. `reportFault` has the next sync begin an epoch for a scope, and
   * `expire` only makes reads wait for a new sync, which finds out whether anybody has written by another placement.
   */
  #onNodesChanged(): void {
    const { failover, state } = this.#nodes
    const { nodes, ring } = state.current
    const [before, listedBefore, statesBefore, lackedHints] = [this.#own, this.#listed, this.#states, this.#lacksHints]
    const { states } = nodes
    const isReplicated = states.some((one) => one.dialect === "raft" || isGateway(one))
    // Only Go servers lack fences (conditional writes). The client forgets that whenever a node's connection ends.
    this.#lacksHints =
      !isReplicated && states.some(({ fences }) => fences === false || (lackedHints && fences === undefined))
    // Whether the option `failover` sends this node's keys to the next node, with no hints kept: `standIn` does so for
    // any dead node, and `whenDown` only for one that refuses connections. The client's placement leaves such nodes
    // out.
    const failsOver = (one: NodeView) =>
      this.#lacksHints && (failover === "standIn" ? one.death !== undefined : failover === "whenDown" && isDown(one))
    const absent = states.filter(failsOver).map(({ node }) => node)
    this.#states = states
    this.#listed = isReplicated || states.length === 0 ? none : Placement.make(ring.replicas, Ring.nodes(ring))
    this.#own = this.#listed && Placement.without(this.#listed, absent)
    if (this.#own !== none && before !== none && this.#own !== before) {
      // A write that is on its way may take the new placement.
      if (this.#clock.currentTimeMillisUnsafe() < this.#wroteAt + this.#context.deadline) this.#written.add(this.#own)
      // A new list of nodes is a fault even if the former placement is not the holder, since processes that do not keep
      // the ledger may have written by it.
      if (this.#listed !== listedBefore)
        for (const scope of this.#missedBy(before, [])) this.faultEpochs.reportFault(scope)
      else this.faultEpochs.expire()
    } else if (this.#lacksHints && !lackedHints) this.faultEpochs.expire()
    if (!this.#lacksHints) return
    // A Go server of version 1 starts from a snapshot, which may be an hour old. The scope for the keys of one node is
    // the placement without that node, since exactly those keys are elsewhere in it.
    for (const { death, dialect, node } of states) {
      const hasRestarted = death === undefined && isDown(statesBefore.find((one) => one.node === node))
      if (hasRestarted && dialect === "v1") this.faultEpochs.reportFault(Placement.without(this.#own, [node]))
    }
  }

  /**
   * The scopes that need an epoch because clients have written by another placement. A node that has left the list
   * takes along the hints that it kept for others, so the keys of the nodes that are dead or have `failed` then count
   * too.
   */
  #missedBy(placement: string, failed: ReadonlyArray<string>): ReadonlyArray<string> {
    const listed = Placement.nodesOf(this.#listed)
    const absent = [...failed, ...this.#states.flatMap(({ death, node }) => (death === undefined ? [] : node))]
    const losesHints = absent.length > 0 && Placement.nodesOf(placement).some((node) => !listed.includes(node))
    return losesHints ? [placement, Placement.without(placement, absent)] : [placement]
  }

  /** A node's host name has led to another server. While it leads to several, the node's loaded entries are misses. */
  #onNameFault(node: string): void {
    if (this.#own === none) return
    const scope = Placement.without(this.#own, [node])
    this.faultEpochs.reportFault(scope)
    this.#unhide.get(node)?.()
    if (this.#nodes.names.shared.has(node)) this.#unhide.set(node, this.faultEpochs.hideLocally(scope))
    else this.#unhide.delete(node)
  }

  /** Makes a sync follow a write: at once if its placement is not the holder, and otherwise after an interval. */
  #onWrite(): void {
    if (this.#own === none) return
    const isNew = this.#holder !== this.#own && !this.#written.has(this.#own) && !this.#isSingleNode(this.#own)
    this.#written.add(this.#own)
    this.#wroteAt = this.#clock.currentTimeMillisUnsafe()
    if (isNew) this.faultEpochs.sync()
    if (this.#skipsSyncs || this.#isSyncScheduled || this.isolatesCallers) return
    this.#isSyncScheduled = true
    this.#upkeep.fork(Effect.sleep(this.faultEpochs.interval)).addObserver(() => {
      this.#isSyncScheduled = false
      if (this.#needsSync) this.faultEpochs.sync()
    })
  }

  /** Whether a placement has a single node, like the client's list. It is then the same node, under whatever name. */
  #isSingleNode(placement: string): boolean {
    return this.#states.length === 1 && Placement.nodesOf(placement).length === 1
  }

  /** Reads the copies of some nodes. A node without one gives undefined, and one that is too slow is left out. */
  #read = Effect.fnUntraced(function* (this: NodeKeeper, nodes: ReadonlyArray<string>) {
    const [answers, failed] = [new Map<string, Ledger.Copy | undefined>(), Array.of<string>()]
    const [byOne, byMost] = [yield* Latch.make(), yield* Latch.make()]
    const read = (node: string) =>
      Effect.matchEffect(this.#nodes.get(node, Ledger.key), {
        onFailure: () => Effect.succeed(failed.push(node)),
        onSuccess: (found) => {
          answers.set(node, found._tag === "Hit" ? Ledger.fromJson(found.value) : undefined)
          return answers.size > nodes.length / 2 ? byMost.open : byOne.open
        }
      })
    const after = (answered: Latch.Latch, share: number) =>
      Effect.andThen(answered.await, Effect.sleep(this.#context.deadline * share))
    yield* Effect.raceAllFirst([
      Effect.forEach(nodes, read, atOnce),
      after(byOne, grace.one),
      after(byMost, grace.most)
    ])
    return { answers, failed }
  })

  /** Brings the client's copy up to date, and gives the effect that does the same for the nodes. */
  #syncRound = Effect.fnUntraced(function* (this: NodeKeeper) {
    const live = () => this.#states.flatMap(({ death, node }) => (death === undefined ? node : []))
    const { answers, failed } = yield* this.#read(sampleOf(live()))
    if (answers.size === 0) return Effect.void
    const { faultEpochs } = this
    const own = this.#own
    const copies = [...answers.values()].filter((copy) => copy !== undefined)
    for (const { ledger } of copies) faultEpochs.merge(ledger)
    // If no node has a copy yet, even a process that has only loaded becomes the holder. Otherwise a client that lists
    // just one of these nodes would find no copy there, and so would never record that it has written.
    if (copies.length === 0 && !this.#isSingleNode(own)) this.#written.add(own)
    // A copy's holder is ignored if the merged ledger has a later epoch for it than that copy. The copy is then
    // outdated, as on a node that refuses writes, and its holder's epoch has already begun.
    const holders = copies.flatMap(({ holder, ledger }) =>
      Placement.is(holder) && epochOf(ledger, holder) === epochOf(faultEpochs.ledger, holder) ? holder : []
    )
    const writers =
      own === none ? [] : [...holders.map((one) => (this.#isSingleNode(one) ? own : one)), ...this.#written]
    const otherPlacements = new Set(writers.filter((placement) => placement !== own))
    // This begins an epoch for each other placement by which somebody has written, and for all reported faults.
    faultEpochs.settle(...[...otherPlacements].flatMap((placement) => this.#missedBy(placement, failed)))
    this.#written.clear()
    this.#holder = writers.includes(own) ? own : none
    const next = { ledger: faultEpochs.ledger, holder: this.#holder }
    // A single node needs no holder until a client with other nodes has left a copy there.
    if (next.ledger.size === 0 && (next.holder === none || (copies.length === 0 && this.#isSingleNode(own))))
      return Effect.void
    const isCurrent = (copy: Ledger.Copy | undefined) =>
      copy !== undefined &&
      Ledger.isSame(copy.ledger, next.ledger) &&
      (copy.holder === next.holder || (this.#isSingleNode(copy.holder) && this.#isSingleNode(next.holder)))
    if ([...answers.values()].every(isCurrent)) return Effect.void
    const behind = live().filter((node) => !isCurrent(answers.get(node)) && !failed.includes(node))
    const put = (node: string) => Effect.ignore(this.#nodes.put(node, Ledger.key, Ledger.toJson(next)))
    return Effect.forEach(behind, put, atOnce)
  })
}

/**
 * Starts a client's fault epochs, and gives them. Those of nodes are made here, so that a program without stores does
 * not bundle this code. For a service that a user has written, the client is the one `behind` it.
 */
export const use = (outer: ClientContext): FaultEpochs | undefined => {
  const context = outer.behind ?? outer
  context.faultEpochs ??= context.nodes && new NodeKeeper(context, context.nodes).faultEpochs
  context.faultEpochs?.use()
  return context.faultEpochs
}
