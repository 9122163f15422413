/**
 * Keeps clients from serving old values after the set of nodes has changed. A node misses a removal if the writer has
 * another **placement** (hash ring), and sends the key elsewhere. A new **epoch** then begins for the keys that this
 * placement puts elsewhere, and their entries that were loaded before become misses. The **ledger** lists the epochs by
 * **scope**: such a placement, or a name for all keys. A placement `without` a node thus stands for that node's keys.
 * Each node has a copy of the ledger, which names its **holder**, the placement by which clients have written lately:
 *
 * 1. Clients write by the ring A, which becomes the holder.
 * 2. A fourth node is added. A client with the ring B begins an epoch for A, and writes, so B becomes the holder.
 * 3. The node is taken out. A client with the ring A begins an epoch for B, so the keys that moved back are misses.
 *
 * While two placements write, they take turns, and the keys between them are loaded again about every second.
 *
 * `listed` is the placement of all nodes, and `own` the one that this client writes by. They differ only on Go servers,
 * which keep no **hints** (writes to pass on to a dead node), so that `own` omits a dead node whose keys have moved.
 *
 * `FaultEpochs` has the client's copy, and decides when it needs a **sync** with the nodes. This keeper may ask it for
 * one: by `sync`, by `expire`, which also makes reads wait, or by `reportFault`, which also has an epoch begin. It then
 * calls {@link NodeKeeper.sync}, which reads the nodes' copies, `merge`s them, and begins the epochs by `settle`.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { FaultEpochs, type Keeper } from "../../core/backend/FaultEpochs.ts"
import type { Nodes } from "../../core/backend/NodeAccess.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { Upkeep } from "../../core/backend/Upkeep.ts"
import * as Ring from "../../core/ring/Ring.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as LedgerCopies from "./LedgerCopies.ts"
import * as Placement from "./Placement.ts"
import * as Topology from "./Topology.ts"

/** For how many ms a client trusts its copy. A fault may pass `unseen` without hints, and behind a gateway. */
const maxAges = { unseen: 1000, ring: 10_000, single: 120_000 }

class NodeKeeper implements Keeper {
  readonly faultEpochs: FaultEpochs
  /** True if work may end with its request, as on Cloudflare Workers. No sync is scheduled for later then. */
  readonly isolatesCallers: boolean
  readonly #context: ClientContext
  readonly #nodes: Nodes
  readonly #upkeep: Upkeep
  readonly #clock: Clock.Clock
  readonly #rings = new Lru<string, Ring.Ring>(32)
  #topology = Topology.empty
  /** True for nodes that run in this process, until the first fault: they have no other clients to sync with. */
  #skipsSyncs: boolean
  /** The holder that the last sync has left. */
  #holder = Placement.none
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
        this.#holder = Placement.none
      }
    })
    this.#upkeep.onClose(
      Effect.suspend(() => (this.#needsSync ? context.forkWrite(Effect.flatten(this.#syncRound())) : Effect.void))
    )
  }

  maxAge(): number {
    if (this.#skipsSyncs) return Infinity
    const { lacksHints, own, states } = this.#topology
    if (lacksHints || states.some(Topology.isGateway)) return maxAges.unseen
    return Placement.nodesOf(own).length > 1 ? maxAges.ring : maxAges.single
  }

  /** Whether an epoch concerns a key: for a placement, whether that puts it on another node than this client does. */
  covers(scope: string, key: string): boolean {
    if (!Placement.is(scope)) return true
    const { own } = this.#topology
    return own !== Placement.none && scope !== own && this.#ownerIn(scope, key) !== this.#ownerIn(own, key)
  }

  /** Calls `onRead` once the nodes' copies are merged, so that reads may go on. The nodes are updated afterwards. */
  sync(onRead: () => void): void {
    const { faultEpochs } = this
    // Syncs begin for good on a Go server, or with the first fault. `latest` is 0 until any epoch has begun.
    this.#skipsSyncs &&= !this.#topology.lacksHints && !faultEpochs.hasReportedFaults && faultEpochs.latest === 0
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

  #onNodesChanged(): void {
    const before = this.#topology
    const after = Topology.next(before, this.#nodes.state.current, this.#nodes.failover)
    this.#topology = after
    const haveKeysMoved = after.own !== before.own && after.own !== Placement.none && before.own !== Placement.none
    if (haveKeysMoved) this.#onKeysMoved(before, after)
    else if (after.lacksHints && !before.lacksHints) this.faultEpochs.expire()
    for (const node of Topology.restoredNodes(before, after))
      this.faultEpochs.reportFault(Placement.without(after.own, [node]))
  }

  #onKeysMoved(before: Topology.Topology, after: Topology.Topology): void {
    // A write that is on its way may take the new placement.
    if (this.#clock.currentTimeMillisUnsafe() < this.#wroteAt + this.#context.deadline) this.#written.add(after.own)
    // If a node has only died or returned, a sync finds out whether anybody has written by another placement. A new
    // list of nodes is always a fault, since processes that do not keep the ledger may have written by the former.
    // `missedBy` gives that placement, and also the scope of the dead nodes if a node has left with their hints.
    if (after.listed === before.listed) this.faultEpochs.expire()
    else for (const scope of Topology.missedBy(after, before.own, [])) this.faultEpochs.reportFault(scope)
  }

  /** A node's host name has led to another server. While it leads to several, the node's loaded entries are misses. */
  #onNameFault(node: string): void {
    const { own } = this.#topology
    if (own === Placement.none) return
    const keysOfNode = Placement.without(own, [node])
    this.faultEpochs.reportFault(keysOfNode)
    this.#unhide.get(node)?.()
    if (this.#nodes.names.shared.has(node)) this.#unhide.set(node, this.faultEpochs.hideLocally(keysOfNode))
    else this.#unhide.delete(node)
  }

  /** Makes a sync follow a write: at once if its placement is not the holder, and otherwise after an interval. */
  #onWrite(): void {
    const { own } = this.#topology
    if (own === Placement.none) return
    const isNew = this.#holder !== own && !this.#written.has(own) && !Topology.isSingleNode(this.#topology, own)
    this.#written.add(own)
    this.#wroteAt = this.#clock.currentTimeMillisUnsafe()
    if (isNew) this.faultEpochs.sync()
    if (this.#skipsSyncs || this.#isSyncScheduled || this.isolatesCallers) return
    this.#isSyncScheduled = true
    this.#upkeep.fork(Effect.sleep(this.faultEpochs.interval)).addObserver(() => {
      this.#isSyncScheduled = false
      if (this.#needsSync) this.faultEpochs.sync()
    })
  }

  /** Brings the client's copy up to date, and gives the effect that does the same for the nodes. */
  #syncRound = Effect.fnUntraced(function* (this: NodeKeeper) {
    const found = yield* LedgerCopies.read(this.#nodes, this.#topology, this.#context.deadline)
    if (found.answers.size === 0) return Effect.void
    const { faultEpochs } = this
    const topology = this.#topology
    const { own } = topology
    const copies = [...found.answers.values()].filter((copy) => copy !== undefined)
    for (const { ledger } of copies) faultEpochs.merge(ledger)

    // A single node needs no holder until a client with other nodes has left a copy there. Several nodes get one even
    // from a process that has only loaded: a client that lists just one of them must find a copy, to record its writes.
    const needsHolder = copies.length > 0 || !Topology.isSingleNode(topology, own)
    if (needsHolder && copies.length === 0) this.#written.add(own)
    // The writers are this client's recent placements, and the holders of the copies that are not outdated.
    const writers =
      own === Placement.none ? [] : [...LedgerCopies.holdersOf(copies, faultEpochs.ledger, topology), ...this.#written]
    const otherWriters = new Set(writers.filter((placement) => placement !== own))
    // Each other writer's placement gets an epoch. For `missedBy`, a node whose read has failed counts as dead.
    faultEpochs.settle(...[...otherWriters].flatMap((other) => Topology.missedBy(topology, other, found.failed)))
    this.#written.clear()
    this.#holder = writers.includes(own) ? own : Placement.none

    const next = { ledger: faultEpochs.ledger, holder: this.#holder }
    const isWorthStoring = next.ledger.size > 0 || (needsHolder && next.holder !== Placement.none)
    return isWorthStoring ? LedgerCopies.update(this.#nodes, topology, found, next) : Effect.void
  })
}

/**
 * Starts a client's fault epochs, and gives them. Those of nodes are made here, so that a program without stores does
 * not bundle this code. If a user's own service wraps a client, `behind` is that client.
 */
export const use = (outer: ClientContext): FaultEpochs | undefined => {
  const context = outer.behind ?? outer
  context.faultEpochs ??= context.nodes && new NodeKeeper(context, context.nodes).faultEpochs
  context.faultEpochs?.use()
  return context.faultEpochs
}
