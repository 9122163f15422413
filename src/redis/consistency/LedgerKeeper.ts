/**
 * Notices the Redis masters that may lack removals, after a restart from a snapshot or a replica's promotion, and
 * begins a new **epoch** for their keys. Each loaded entry records its epoch, and one of an earlier epoch is a miss.
 *
 * The **ledger** lists those epochs (`core/backend/FaultEpochs.ts`), and each master has a copy. A **history** is a run
 * of writes on one server, which each restart and promotion ends. A copy's `holder` is `<history>@<time>`: the history
 * that it accounts for, and since when. So only the first client to meet a fault begins an epoch. A master's copy is
 * read ahead of all other commands on a connection, so no read has to wait for it.
 */

import type * as Clock from "effect/Clock"
import { FaultEpochs, type Keeper } from "../../core/backend/FaultEpochs.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { parse } from "../../core/model/JsonCodec.ts"
import * as Ledger from "../../core/model/Ledger.ts"
import type { Connection, OnReply } from "../connection/Connection.ts"
import { isForbidden } from "../connection/Faults.ts"
import { mget } from "../connection/Gets.ts"
import * as KeyNames from "../connection/KeyNames.ts"
import { type Address, nameOf } from "../discovery/MasterSource.ts"
import { slotOf } from "../servers/ClusterRoute.ts"
import { type History, inherits } from "../servers/Info.ts"
import type { Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"
import type { Warn } from "./Repairs.ts"

/** The copies are read this often, in milliseconds, for the faults that no connection shows. */
const maxAge = 120_000

const slotsPrefix = "slots "

const warning =
  "GhostDB: Redis may have lost removals in a restart or a failover, so values that were loaded before are loaded again. With appendonly yes, a restart keeps them"

/** One connection to a master. */
interface Visit {
  readonly connection: Connection
  readonly address: Address | undefined
  readonly history: History | undefined
  /** This is by the platform's monotonic clock, since it is compared with a server's uptime. */
  readonly since: number
  /** This is set until the client knows whether the master lacks removals. */
  unhide: (() => void) | undefined
  isBusy: boolean
}

/** The last visit to a master whose keys another server has taken over. */
interface Predecessor extends Visit {
  readonly lastWriteAt: number
}

export class LedgerKeeper implements Keeper {
  readonly faultEpochs: FaultEpochs
  /**
   * A new client takes a master without a copy for one that has just had its fault. Redis tells the last use of a key
   * by whole seconds, so these reads keep a copy as recent as any entry, and soon write an evicted one again. Dating an
   * epoch by the server's start would not do: it knows neither a promotion nor the later epochs of a lost copy.
   */
  readonly keepAlive = 500
  readonly #servers: Servers
  readonly #prefix: string
  readonly #clock: Clock.Clock
  readonly #warn: Warn
  readonly #visits = new Map<Server, Visit>()
  readonly #predecessors = new WeakMap<Server, Predecessor>()
  /** The ids of the histories that the client's ledger accounts for, and of those that the client has left since. */
  readonly #accounted = new Set<string>()
  readonly #left = new Set<string>()
  /** The questions to former masters, which reads wait for. */
  readonly #inquiries = new Set<Promise<unknown>>()

  constructor(servers: Servers, prefix: string, clock: Clock.Clock, warn: Warn) {
    this.faultEpochs = new FaultEpochs(this, clock)
    this.#servers = servers
    this.#prefix = prefix
    this.#clock = clock
    this.#warn = warn
  }

  maxAge(): number {
    return maxAge
  }

  covers(scope: string, key: string): boolean {
    if (!scope.startsWith(slotsPrefix)) return true
    const slot = slotOf(KeyNames.of(this.#prefix, key))
    return scope
      .slice(slotsPrefix.length)
      .split(",")
      .some((range) => {
        const [first = 0, last = 0] = range.split("-").map(Number)
        return first <= slot && slot <= last
      })
  }

  sync(onRead: () => void): void {
    for (const master of this.#servers.masters) this.#read(master)
    if (this.#inquiries.size === 0) onRead()
    else void Promise.all(this.#inquiries).then(onRead)
  }

  /** Reads the copies of the masters that have a new connection. */
  onNewMasters(): void {
    if (!this.faultEpochs.isUsed) return
    for (const [server, { unhide }] of this.#visits) {
      if (this.#servers.masters.includes(server)) continue
      unhide?.()
      this.#visits.delete(server)
    }
    for (const master of this.#servers.masters) {
      if (this.#visits.get(master)?.connection !== master.connection) this.#read(master)
    }
  }

  onPossibleLoss(server: Server, successors: ReadonlyArray<Server>): void {
    const visit = this.#visits.get(server)
    if (visit === undefined) return
    // A server that was never judged passes its own predecessor on.
    const predecessor = this.#predecessors.get(server) ?? { ...visit, lastWriteAt: server.writes.lastAt }
    for (const successor of successors) this.#predecessors.set(successor, predecessor)
  }

  #scopeOf(master: Server): string {
    if (!this.#servers.isCluster) return Ledger.everything
    return `${slotsPrefix}${this.#servers.slotsOf(master).map((range) => range.join("-"))}`
  }

  #visit(master: Server, connection: Connection): Visit {
    const before = this.#visits.get(master)
    if (before?.connection === connection) return before
    before?.unhide?.()
    const { address, history } = master
    const isSuspect =
      history !== undefined &&
      (this.#predecessors.has(master) || (!history.isWhole && !this.#accounted.has(history.id)))
    const unhide = isSuspect ? this.faultEpochs.hideLocally(this.#scopeOf(master)) : undefined
    const visit = { connection, address, history, since: performance.now(), unhide, isBusy: false }
    this.#visits.set(master, visit)
    return visit
  }

  #read(master: Server): void {
    const { connection } = master
    const key = connection && this.#servers.keyOn(master, `${this.#prefix}${Ledger.key}`)
    if (connection === undefined || key === undefined) return
    const visit = this.#visit(master, connection)
    if (visit.isBusy) return
    visit.isBusy = true
    const onReply: OnReply = (fault, text) => {
      visit.isBusy = false
      if (master.connection !== connection) return
      if (!isFinal(fault)) return this.faultEpochs.retryOnNextRead()
      const copy = Ledger.fromJson(typeof text === "string" ? (parse(text) ?? null) : null)
      const { latest } = this.faultEpochs
      this.faultEpochs.merge(copy.ledger)
      const end = (mayLackRemovals: boolean) => {
        if (master.connection !== connection) return
        this.#settle(master, visit, mayLackRemovals)
        this.#write(master, visit, key, copy)
        // In a Cluster, the other masters get the news too, since slots and tags cross between them.
        if (this.faultEpochs.latest === latest) return
        for (const other of this.#servers.masters) if (other !== master) this.#read(other)
      }
      if (visit.unhide !== undefined && this.#mayLackRemovals(master, visit, copy)) this.#inquire(master, visit, end)
      else end(false)
    }
    // Outside a Cluster, the reads of one turn share a request.
    if (this.#servers.isCluster) mget(master, [key], [onReply])
    else master.get(key, onReply)
  }

  /** Whether a master may lack removals that the ledger does not account for. */
  #mayLackRemovals(master: Server, { history, since }: Visit, copy: Ledger.Copy): boolean {
    if (history === undefined || history.isReplica) return false
    const before = this.#predecessors.get(master)
    const isOther = before?.history !== undefined && before.history.id !== history.id
    if (isOther && this.#left.has(history.id)) return true
    const ranBeside = isOther && (history.parent !== undefined || since - history.uptime < before.since)
    if (history.isWhole) return ranBeside
    const accountedAt = accountedSince(copy, history)
    // Another client has dealt with the fault, but this one may have gone on writing to the former master.
    return accountedAt === undefined ? !this.#accounted.has(history.id) : ranBeside && before.lastWriteAt > accountedAt
  }

  /** Asks a promoted master's predecessor whether anything is missing. Without an answer, something may be. */
  #inquire(master: Server, visit: Visit, end: (mayLackRemovals: boolean) => void): void {
    const { history } = visit
    const { address, unhide, history: former } = this.#predecessors.get(master) ?? {}
    const isElsewhere = address !== undefined && nameOf(address) !== nameOf(master.address ?? address)
    if (history?.parent === undefined || former === undefined || unhide !== undefined || !isElsewhere) {
      end(true)
      return
    }
    visit.isBusy = true
    const inquiry = this.#servers.historyAt(address).then((final) => {
      this.#inquiries.delete(inquiry)
      visit.isBusy = false
      end(final?.runId !== former.runId || !inherits(history, final))
    })
    this.#inquiries.add(inquiry)
    this.faultEpochs.expire()
  }

  #settle(master: Server, visit: Visit, mayLackRemovals: boolean): void {
    const left = this.#predecessors.get(master)?.history?.id
    this.faultEpochs.settle(...(mayLackRemovals ? [this.#scopeOf(master)] : []))
    if (mayLackRemovals) this.#warn(warning, { node: master.name })
    if (visit.history !== undefined) this.#accounted.add(visit.history.id)
    if (left !== undefined && left !== visit.history?.id) this.#left.add(left)
    this.#predecessors.delete(master)
    visit.unhide?.()
    visit.unhide = undefined
  }

  /** Replaces a master's copy if that is behind. A server that has had no fault gets none. */
  #write(master: Server, { history }: Visit, key: string, copy: Ledger.Copy): void {
    const { ledger } = this.faultEpochs
    const isNew = history?.isWhole === false && accountedSince(copy, history) === undefined
    const holder = isNew ? `${history.id}@${this.#clock.currentTimeMillisUnsafe()}` : copy.holder
    if (history?.isReplica === true || (holder === copy.holder && Ledger.isSame(ledger, copy.ledger))) return
    master.send("set", [key, JSON.stringify(Ledger.toJson({ ledger, holder }))], () => {})
  }
}

/** Since when a copy accounts for a history. A master's id loses its promotion once it has had no replica for an hour. */
const accountedSince = ({ holder }: Ledger.Copy, { id }: History): number | undefined => {
  const [own = "", time] = holder.split("@")
  return own === id || own.startsWith(`${id}/`) ? Number(time) : undefined
}

/** A user who may not read the copy goes on without it. After any other failure, it is read again. */
const isFinal = (fault: Fault | undefined): boolean => fault === undefined || isForbidden(fault.detail)
