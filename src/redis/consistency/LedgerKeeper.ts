/**
 * After a **fault**, a restart from a snapshot or a replica's promotion, a Redis master may have entries again that had
 * been removed. This file notices such masters, and begins a new **epoch**, a rising number, for their keys. Each
 * loaded entry records its epoch, and one of an earlier epoch is a miss.
 *
 * The **ledger** maps each **scope** (all keys, or a master's slots) to its latest epoch, and each master stores a
 * copy. A **history** is a run of writes on one server, which each restart and promotion ends. A copy's `holder` is
 * `<history>@<time>`: the history whose start the ledger has **accounted for**, and since when. For example:
 *
 * 1. A master restarts from a snapshot, so its history is new, and its copy names the old one.
 * 2. The first client to connect sees that, begins an epoch, and stores a copy that names the new history.
 * 3. Later clients find the history accounted for, and only merge the copy into their own ledger.
 *
 * A master is **checked** once for each connection that may show a fault, and its entries are hidden meanwhile. After a
 * failover from A to B, the check also asks A, the **predecessor**, how far it had written. If B has all of that, no
 * epoch begins. If it has not, or A does not answer, one does.
 *
 * A master's copy is read ahead of all other commands on a connection, so no read has to wait for it.
 */

import type * as Clock from "effect/Clock"
import { FaultEpochs, type Keeper } from "../../core/backend/FaultEpochs.ts"
import { parse } from "../../core/model/JsonCodec.ts"
import * as Ledger from "../../core/model/Ledger.ts"
import type { Connection, OnReply } from "../connection/Connection.ts"
import { isForbidden } from "../connection/Faults.ts"
import { mget } from "../connection/Gets.ts"
import * as KeyNames from "../connection/KeyNames.ts"
import { type Address, nameOf } from "../discovery/MasterSource.ts"
import { slotOf } from "../servers/ClusterRoute.ts"
import { type History, hasAllWritesOf } from "../servers/Info.ts"
import type { Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"
import type { Warn } from "./Repairs.ts"

/** The copies are read this often, in milliseconds, for the faults that no connection shows. */
const maxAge = 120_000

const slotsPrefix = "slots "

const warning =
  "GhostDB: Redis may have lost removals in a restart or a failover, so values that were loaded before are loaded again. With appendonly yes, a restart keeps them"

/** What is known of a master for as long as one connection to it lasts. */
interface Visit {
  readonly connection: Connection
  readonly address: Address | undefined
  readonly history: History | undefined
  /** When the visit began, by the platform's monotonic clock, since it is compared with a server's uptime. */
  readonly seenAt: number
  /** The check of the master, while that has not ended. */
  openCheck: { readonly unhide: () => void } | undefined
  /** Whether the copy is being read, or the predecessor asked. */
  isBusy: boolean
}

/** The last visit to a master whose keys another server has taken over. */
interface Predecessor extends Visit {
  readonly lastWriteAt: number
}

export class LedgerKeeper implements Keeper {
  /** Holds the client's own ledger, checks entries against it, and calls {@link sync} when that is due. */
  readonly faultEpochs: FaultEpochs
  /**
   * After a fault, the copies are read this often, in milliseconds, to keep Redis from evicting them. A new client
   * would take a master without a copy for one that has just had its fault, and begin another epoch. Redis counts the
   * last use of a key in whole seconds, so these reads keep a copy as recent as any entry, and an evicted copy is soon
   * written again. Dating an epoch by the server's start would not do: that misses promotions, and the later epochs of
   * a lost copy.
   */
  readonly keepAlive = 500
  readonly #servers: Servers
  readonly #prefix: string
  readonly #clock: Clock.Clock
  readonly #warn: Warn
  readonly #visits = new Map<Server, Visit>()
  readonly #predecessors = new WeakMap<Server, Predecessor>()
  /** The ids of the histories that the client's ledger accounts for, and of those whose servers were replaced. */
  readonly #accountedHistories = new Set<string>()
  readonly #formerHistories = new Set<string>()
  /** The running requests of `#askPredecessor`. Reads wait for them. */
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

  /** Whether a key belongs to a scope, such as `slots 0-5460,6000-6100`. */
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

  /** Reads all masters' copies. `onRead` lets the cache's reads go on, whose replies come after the copies. */
  sync(onRead: () => void): void {
    for (const master of this.#servers.masters) this.#readCopy(master)
    if (this.#inquiries.size === 0) onRead()
    else void Promise.all(this.#inquiries).then(onRead)
  }

  /** Reads the copies of the masters that have a new connection, unless the program uses no store (`isUsed`). */
  onNewMasters(): void {
    if (!this.faultEpochs.isUsed) return
    for (const [server, { openCheck }] of this.#visits) {
      if (this.#servers.masters.includes(server)) continue
      openCheck?.unhide()
      this.#visits.delete(server)
    }
    for (const master of this.#servers.masters) {
      if (this.#visits.get(master)?.connection !== master.connection) this.#readCopy(master)
    }
  }

  /** Remembers a replaced master as the predecessor of those that took its keys. A restarted one succeeds itself. */
  onPossibleLoss(server: Server, successors: ReadonlyArray<Server>): void {
    const visit = this.#visits.get(server)
    if (visit === undefined) return
    // If the server was replaced before its own check had ended, its successors are compared with its predecessor.
    const predecessor = this.#predecessors.get(server) ?? { ...visit, lastWriteAt: server.writes.lastAt }
    for (const successor of successors) this.#predecessors.set(successor, predecessor)
  }

  #scopeOf(master: Server): string {
    if (!this.#servers.isCluster) return Ledger.everything
    return `${slotsPrefix}${this.#servers.slotsOf(master).map((range) => range.join("-"))}`
  }

  /** Gives a connection's visit. A new visit opens a check if the master may have had a fault. */
  #visit(master: Server, connection: Connection): Visit {
    const before = this.#visits.get(master)
    if (before?.connection === connection) return before
    before?.openCheck?.unhide()
    const { address, history } = master
    const needsCheck =
      history !== undefined &&
      (this.#predecessors.has(master) || (!history.hasCompleteStart && !this.#accountedHistories.has(history.id)))
    const openCheck = needsCheck ? { unhide: this.faultEpochs.hideLocally(this.#scopeOf(master)) } : undefined
    const visit = { connection, address, history, seenAt: performance.now(), openCheck, isBusy: false }
    this.#visits.set(master, visit)
    return visit
  }

  #readCopy(master: Server): void {
    const { connection } = master
    const key = connection && this.#servers.keyOn(master, `${this.#prefix}${Ledger.key}`)
    if (connection === undefined || key === undefined) return
    const visit = this.#visit(master, connection)
    if (visit.isBusy) return
    visit.isBusy = true
    const onReply: OnReply = (failure, text) => {
      visit.isBusy = false
      if (master.connection !== connection) return
      // A user who may not read the copy goes on without it.
      if (failure !== undefined && !isForbidden(failure.detail)) return this.faultEpochs.retryOnNextRead()
      this.#onCopy(master, visit, key, Ledger.fromJson(typeof text === "string" ? (parse(text) ?? null) : null))
    }
    // Outside a Cluster, the reads of one turn share a request.
    if (this.#servers.isCluster) mget(master, [key], [onReply])
    else master.get(key, onReply)
  }

  /** Merges a master's copy into the client's ledger, decides an open check, and brings the copies up to date. */
  #onCopy(master: Server, visit: Visit, key: string, copy: Ledger.Copy): void {
    const epochBefore = this.faultEpochs.latest
    this.faultEpochs.merge(copy.ledger)
    const end = (needsEpoch: boolean) => {
      if (master.connection !== visit.connection) return
      this.#endCheck(master, visit, needsEpoch)
      this.#writeCopy(master, visit, key, copy)
      // In a Cluster, a new epoch also goes to the other masters' copies, since slots and tags cross between them.
      if (this.faultEpochs.latest === epochBefore) return
      for (const other of this.#servers.masters) if (other !== master) this.#readCopy(other)
    }
    if (visit.openCheck !== undefined && this.#mayLackRemovals(master, visit, copy))
      this.#askPredecessor(master, visit, end)
    else end(false)
  }

  /**
   * Whether a master may lack removals that the ledger does not account for. A history `hasCompleteStart` unless it
   * began with a snapshot or with a replica's data, and has a `parent` if it began with a promotion.
   */
  #mayLackRemovals(master: Server, { history, seenAt }: Visit, copy: Ledger.Copy): boolean {
    if (history === undefined || history.isReplica) return false
    const predecessor = this.#predecessors.get(master)
    const isOtherHistory = predecessor?.history !== undefined && predecessor.history.id !== history.id
    // The client is back on a server that it had left, which lacks what was removed elsewhere meanwhile.
    if (isOtherHistory && this.#formerHistories.has(history.id)) return true
    // A promoted replica ran beside its predecessor, and so did a server that started before that was first seen.
    const mayHaveOverlapped =
      isOtherHistory && (history.parent !== undefined || seenAt - history.uptime < predecessor.seenAt)
    if (history.hasCompleteStart) return mayHaveOverlapped
    const accountedAt = accountedSince(copy, history)
    // If the copy accounts for the history, another client has dealt with the fault. But this client may have gone on
    // writing to the former master after that.
    return accountedAt === undefined
      ? !this.#accountedHistories.has(history.id)
      : mayHaveOverlapped && predecessor.lastWriteAt > accountedAt
  }

  /**
   * Asks a promoted master's predecessor how far it had written, since a failover that has lost nothing needs no epoch.
   * Writes count as missing if the predecessor does not answer or has restarted (another `runId`). So they do, without
   * asking, if the predecessor's own check had not ended, or if the master has taken its address.
   */
  #askPredecessor(master: Server, visit: Visit, end: (needsEpoch: boolean) => void): void {
    const { history } = visit
    const { address, openCheck, history: former } = this.#predecessors.get(master) ?? {}
    const hasOtherAddress = address !== undefined && nameOf(address) !== nameOf(master.address ?? address)
    if (history?.parent === undefined || former === undefined || openCheck !== undefined || !hasOtherAddress) {
      end(true)
      return
    }
    visit.isBusy = true
    const inquiry = this.#servers.historyAt(address).then((formerNow) => {
      this.#inquiries.delete(inquiry)
      visit.isBusy = false
      end(formerNow?.runId !== former.runId || !hasAllWritesOf(history, formerNow))
    })
    this.#inquiries.add(inquiry)
    // This makes reads wait for a new `sync`, and so for the answer.
    this.faultEpochs.expire()
  }

  /** Accounts for a master's history, with a new epoch if it needs one, and stops hiding its entries. */
  #endCheck(master: Server, visit: Visit, needsEpoch: boolean): void {
    const formerId = this.#predecessors.get(master)?.history?.id
    // `settle` begins an epoch for the given scope, and for any whose fault was reported to `faultEpochs`.
    this.faultEpochs.settle(...(needsEpoch ? [this.#scopeOf(master)] : []))
    if (needsEpoch) this.#warn(warning, { node: master.name })
    if (visit.history !== undefined) this.#accountedHistories.add(visit.history.id)
    if (formerId !== undefined && formerId !== visit.history?.id) this.#formerHistories.add(formerId)
    this.#predecessors.delete(master)
    visit.openCheck?.unhide()
    visit.openCheck = undefined
  }

  /** Replaces a master's copy if that is behind. A server that has had no fault gets none. */
  #writeCopy(master: Server, { history }: Visit, key: string, copy: Ledger.Copy): void {
    const { ledger } = this.faultEpochs
    const isNew = history?.hasCompleteStart === false && accountedSince(copy, history) === undefined
    const holder = isNew ? `${history.id}@${this.#clock.currentTimeMillisUnsafe()}` : copy.holder
    if (history?.isReplica === true || (holder === copy.holder && Ledger.isSame(ledger, copy.ledger))) return
    master.send("set", [key, JSON.stringify(Ledger.toJson({ ledger, holder }))], () => {})
  }
}

/**
 * Since when a copy accounts for a history; undefined if it does not. A promoted master's id is `<run>/<offset>`, and
 * shrinks to `<run>` once the master has had no replica for an hour.
 */
const accountedSince = ({ holder }: Ledger.Copy, { id }: History): number | undefined => {
  const [holderId = "", time] = holder.split("@")
  return holderId === id || holderId.startsWith(`${id}/`) ? Number(time) : undefined
}
