/**
 * Gossip between the clients of one set of nodes. If a client cannot reach a node that others still use, it takes that
 * node's keys to another, the **fallback node**, and the two sides miss each other's writes. So clients **report** to
 * each other which nodes they cannot reach, through a record that every node holds (`Membership.ts`). A value that was
 * loaded on a fallback node is trusted only while the report from before its load stands. A client that does reach the
 * node **withdraws** the report, which turns such values into misses.
 *
 * In an **exchange**, a client reads and updates those records (`NodeReports.ts`). So a writer needs an exchange after
 * its write, to withdraw reports, and a reader needs a recent one, to learn of withdrawals. This file says who waits
 * for one. At the usual pace, after an exchange at the time 0:
 *
 * - If the next read is at 500 ms, it goes on. At 800 ms, it also starts an exchange. At 1,200 ms, it waits for that.
 * - A write at 500 ms is followed by an exchange at 750 ms, which `Exchanges.ts` starts from a timer.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import type { Nodes, View } from "../../core/backend/NodeAccess.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { Upkeep } from "../../core/backend/Upkeep.ts"
import { warn } from "../../core/backend/WarningLog.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { Exchanges } from "./Exchanges.ts"
import * as Membership from "./Membership.ts"
import { NodeReports } from "./NodeReports.ts"
import { maxWait } from "./Peers.ts"

/**
 * A client in use begins an exchange every `interval`, and its reads wait if none has begun within the `maxAge`. A
 * client that uses a fallback node exchanges more often: it serves old values until the writer has withdrawn its
 * report, and then until its own next exchange.
 */
const usualPace = { interval: 750, maxAge: 1000 }
const fallbackPace = { interval: 250, maxAge: 400 }

/** A time that has always passed. */
const atOnce = -Infinity

const partitionWarning =
  "GhostDB: other processes reach a node that is dead for this one, which therefore loads the node's keys again " +
  "every second. Restore its connection to the node"

/**
 * False where all clients find a key in the same place: on a single node, in a raft cluster, or behind gateways
 * (`fencesByKey`), which pass commands on to another back end.
 */
export const isNeededIn = ({ nodes: { states } }: View): boolean =>
  states.length > 1 && !states.some(({ dialect, fencesByKey }) => dialect === "raft" || fencesByKey)

export class Gossip {
  readonly nodes: Nodes
  readonly reports: NodeReports
  isNeeded = false
  /** The dead nodes whose keys this client takes to fallback nodes. */
  absent: ReadonlyArray<string> = []
  private readonly context: ClientContext
  readonly #exchanges: Exchanges
  readonly #clock: Clock.Clock
  /** From `#dueAt` on, a read starts an exchange. From `#validUntil` on, it also waits. Both are monotonic times. */
  #dueAt = atOnce
  #validUntil = atOnce
  /** When the latest complete exchange began, by the wall clock. */
  #exchangedAt = -Infinity
  /** Counts the changes of `absent`. */
  #changes = 0

  constructor(context: ClientContext, nodes: Nodes) {
    const upkeep = new Upkeep(context, nodes)
    const clock = Context.get(nodes.services, Clock.Clock)
    this.context = context
    this.nodes = nodes
    this.#clock = clock
    const [exchange, interval] = [() => this.#exchange(), () => this.#pace.interval]
    this.#exchanges = new Exchanges({ context, upkeep, clock, exchange, interval })
    this.reports = new NodeReports({
      nodes,
      clock,
      absent: () => this.absent,
      fork: (work) => void upkeep.fork(work),
      onReport: () => this.#requireExchange(),
      onLateNews: () => this.scheduleExchange(),
      onPartition: (node) => warn(context, partitionWarning, "a partial partition", { subject: ["node", node] })
    })
    this.#onNodesChanged()
    nodes.state.onChange(() => this.#onNodesChanged())
    context.writeListeners.push({
      // Writes of the package's own volatile keys, such as locks and the gossip's record, schedule no exchange.
      beforeWrite: (keys) => void (keys.every(ReservedKeys.isVolatile) || this.scheduleExchange()),
      // A fallback node may hold a value that a cut-off client has put, so it is told of this `put` or `delete`.
      beforeReplace: (...write) => void (this.isNeeded && this.reports.forwarding.add(...write)),
      beforeFlush: () => this.scheduleExchange()
    })
    upkeep.onClose(Effect.sync(() => this.#exchanges.close()))
  }

  /** This client knows of all withdrawals of reports up to this time, in milliseconds since 1970. */
  get knownAt(): number {
    return Math.max(this.#exchangedAt, this.reports.learnedAt, 0)
  }

  /** Whether any client is known to have lost a node. Until then, no entry can have missed a write. */
  get hasReports(): boolean {
    return this.reports.record !== Membership.blank || this.absent.length > 0
  }

  /** Whether reads go on although the last exchange is too old, because the running one takes too long. */
  get isOverdue(): boolean {
    return this.#now >= this.#validUntil
  }

  /** Starts an exchange if one is due. If the last one is too old to trust entries, it gives an effect to wait on. */
  catchUp(): Effect.Effect<void> | undefined {
    // A hit goes by the wall clock, which is cheaper to read.
    const age = this.#clock.currentTimeMillisUnsafe() - this.#exchangedAt
    if (age >= 0 && age < this.#pace.interval && this.#dueAt !== atOnce) return undefined
    const now = this.#now
    if (now < this.#dueAt || this.context.tasks.isClosed) return undefined
    // `isolatesCallers` is true where work ends with its caller, as on Workers. Callers cannot share an exchange there.
    if (this.context.isolatesCallers) return now < this.#validUntil ? undefined : this.#exchanges.alone()
    const ready = this.#exchanges.join()
    return now < this.#validUntil || Deferred.isDoneUnsafe(ready) ? undefined : Deferred.await(ready)
  }

  /** Makes sure that an exchange follows, also if the client then idles or closes. */
  scheduleExchange(): void {
    if (this.isNeeded) this.#exchanges.schedule()
  }

  /** Follows a write. On Workers no timer may outlive its caller, so the exchange is made at once. */
  wrote(): Effect.Effect<void> | undefined {
    this.scheduleExchange()
    return this.context.isolatesCallers ? this.#exchanges.alone() : this.catchUp()
  }

  get #now(): number {
    return Fibers.now(this.#clock)
  }

  get #pace() {
    return this.absent.length === 0 ? usualPace : fallbackPace
  }

  #onNodesChanged(): void {
    const { failover, state } = this.nodes
    const { states } = state.current.nodes
    this.isNeeded = isNeededIn(state.current)
    const before = this.absent
    // With `failover: "whenDown"`, keys move only if their node refuses connections, and not if it is just silent.
    this.absent = states.flatMap(({ death, node }) =>
      death === undefined || (failover === "whenDown" && death.reason !== "Refused") ? [] : node
    )
    if (this.absent.join() === before.join()) return
    this.#changes++
    if (this.absent.some((node) => !before.includes(node))) this.#requireExchange()
    this.#dueAt = atOnce
    this.#exchanges.hurry()
    this.scheduleExchange()
  }

  /** Makes the next read start an exchange and wait for it. */
  #requireExchange(): void {
    this.#dueAt = this.#validUntil = atOnce
  }

  /** Repeats the exchange until the absent nodes are the same at its end as at its start. */
  #exchange = Effect.fnUntraced(function* (this: Gossip) {
    for (let seen = -1; seen !== this.#changes;) {
      const [startedAt, exchangedAt] = [this.#now, this.#clock.currentTimeMillisUnsafe()]
      seen = this.#changes
      this.#exchanges.began(startedAt)
      yield* this.reports.exchange
      if (seen !== this.#changes) continue
      this.#exchangedAt = exchangedAt
      this.#dueAt = startedAt + this.#pace.interval
      // The time that this exchange took is added, so that with distant nodes the next one ends before reads wait.
      this.#validUntil = startedAt + this.#pace.maxAge + Math.min(this.#now - startedAt, maxWait)
    }
  })
}

const ofClients = new WeakMap<ClientContext, Gossip>()

/**
 * The gossip of a client, if it needs any. A user's own `GhostDB` service around clients gets the gossip of the client
 * that it has called last (`behind`).
 */
export const of = (own: ClientContext): Gossip | undefined => {
  const context = own.behind ?? own
  // No partition divides the clients of nodes in this process, or those that never fail over.
  if (context.nodes === undefined || context.isInProcess === true || context.nodes.failover === "none") return undefined
  let gossip = ofClients.get(context)
  if (gossip === undefined) {
    gossip = new Gossip(context, context.nodes)
    ofClients.set(context, gossip)
  }
  return gossip.isNeeded ? gossip : undefined
}

/** What a read has to wait for before it asks the cache, if anything. `readTimeout` is in milliseconds. */
export const beforeRead = (context: ClientContext, readTimeout = Infinity): Effect.Effect<unknown> | undefined => {
  const wait = of(context)?.catchUp()
  return wait === undefined || readTimeout >= maxWait ? wait : Effect.timeoutOption(wait, readTimeout)
}

/** Runs a load once this client has reported its unreachable nodes. Only a value loaded after that is trusted. */
export const beforeLoad = <A, E, R>(context: ClientContext, load: () => Effect.Effect<A, E, R>) => {
  const gossip = of(context)
  if (gossip === undefined || gossip.absent.length === 0) return load()
  // The load may use a cached value whose report another client withdraws meanwhile. Only a later exchange shows that.
  const loadAndSchedule = () => Effect.onExit(load(), () => Effect.sync(() => gossip.scheduleExchange()))
  const wait = gossip.catchUp()
  return wait === undefined ? loadAndSchedule() : Effect.flatMap(wait, loadAndSchedule)
}

/**
 * Runs an invalidation, which an exchange must follow. If the last exchange is too old, as in a short script, the
 * caller waits for the new one, since the process may exit next.
 */
export const aroundWrite = <A, E, R>(context: ClientContext, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  // A client without nodes, as on Redis, has no gossip. A user's service, which has no scope, may wrap one that has.
  context.nodes === undefined && context.scope !== undefined
    ? write
    : Effect.suspend(() => {
        // This also covers a write that fails, and is retried.
        of(context)?.scheduleExchange()
        return Effect.tap(write, () => of(context)?.wrote() ?? Effect.void)
      })
