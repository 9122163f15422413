/**
 * Asks a Cluster or Sentinels who the masters are: every few seconds, and whenever there is a reason. Each query has
 * a short connection of its own, so it reaches whoever is behind an address now.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Timeouts } from "../connection/Connection.ts"
import { backoffDelay, jittered, later } from "../connection/Timers.ts"
import { runHedgedQuery } from "./HedgedQuery.ts"
import type { Address, MakeSource, Master, QueryContext, SeedWatch, Source, SourceEvents } from "./MasterSource.ts"

export interface MasterPollerEvents extends Pick<SourceEvents, "warn"> {
  readonly found: (masters: ReadonlyArray<Master>) => void
  readonly failed: (fault: Fault) => void
  /** Whether a master lacks its connection, or refuses commands. */
  readonly hasUnhealthyMaster: () => boolean
  readonly queryContext: () => Omit<QueryContext, "from" | "isConfirmed">
}

/** The milliseconds between two queries for the masters. `shortInterval` applies with `needsFastPolling`. */
const [usualInterval, shortInterval] = [5000, 1000]

export class MasterPoller {
  private readonly timeouts: Timeouts
  private readonly events: MasterPollerEvents
  /** Why the last query for the masters has failed. */
  fault: Fault | undefined
  private readonly source: Source
  /**
   * Set when another query is needed, since the answer under way may be older than the reason to ask. `from` is the
   * node to ask first.
   */
  private requested: { readonly from: Address | undefined } | undefined
  /** The callbacks that wait for the query under way, or for the next one. */
  private readonly waiting: Array<(hasAnswer: boolean) => void> = []
  private cancelQuery: (() => void) | undefined
  private hasFound = false
  private failures = 0
  /** Whether the next query must wait for its timer. It is set when a query begins, and an answer clears it. */
  private isBackingOff = false
  private isClosed = false
  private cancelTimer = () => {}

  constructor(makeSource: MakeSource, timeouts: Timeouts, events: MasterPollerEvents) {
    this.timeouts = timeouts
    this.events = events
    // The **seeds**, the addresses in the options, now lead to other servers. A running query asks the wrong ones.
    const moved = () => {
      this.stop()
      this.refreshNow()
    }
    this.source = makeSource({ changed: (from) => this.refreshNow(from), moved, warn: events.warn }, timeouts)
    this.refresh()
  }

  get seeds(): SeedWatch {
    return this.source.seeds
  }

  /**
   * Asks for the masters again. `from` is the node to ask first, and `then` gets whether the query has succeeded. After
   * a failed query, the next one waits for the back-off pause, however many commands call this.
   */
  refresh(from?: Address, then?: (hasAnswer: boolean) => void): void {
    this.requested = { from: from ?? this.requested?.from }
    if (then !== undefined) this.waiting.push(then)
    if (this.isClosed) this.close()
    else if (this.cancelQuery === undefined && !this.isBackingOff) this.ask()
  }

  close(): void {
    this.isClosed = true
    this.stop()
    this.source.seeds.close()
    this.source.close?.()
    for (const then of this.waiting.splice(0)) then(false)
  }

  /** Asks without waiting for the back-off pause, because a node or a Sentinel has itself reported a change. */
  private refreshNow(from?: Address): void {
    this.isBackingOff = false
    this.refresh(from)
  }

  private stop(): void {
    this.cancelQuery?.()
    this.cancelQuery = undefined
    this.cancelTimer()
  }

  /** Whether a change of the masters is likely, or would not be announced. */
  private get needsFastPolling(): boolean {
    return this.events.hasUnhealthyMaster() || this.source.missesChanges?.() === true
  }

  private ask(): void {
    const { events, source, timeouts } = this
    // In a routine poll, a seed's recent confirmation of the masters counts as one of the query's answers.
    const isConfirmed =
      this.requested === undefined && this.failures === 0 && !this.needsFastPolling && source.seeds.areConfirmed
    const query = source.createQuery({ ...events.queryContext(), from: this.requested?.from, isConfirmed })
    this.requested = undefined
    this.isBackingOff = true
    this.cancelTimer()
    const waitersOfQuery = this.waiting.length
    // The first query has a time limit, since a process's first commands wait for it and then for their own connection.
    const maxWait = this.hasFound ? Infinity : timeouts.attemptTimeout / 2
    this.cancelQuery = runHedgedQuery({ query, dial: source.dial, timeouts, maxWait }, (outcome) => {
      const hasAnswer = !("reason" in outcome)
      this.failures = hasAnswer ? 0 : this.failures + 1
      // Until `stop` runs below, a `refresh` from these callbacks is only recorded, and starts no query.
      if (hasAnswer) {
        this.fault = undefined
        this.hasFound = true
        this.isBackingOff = false
        events.found(outcome)
      } else {
        this.fault = outcome
        events.failed(outcome)
      }
      for (const then of this.waiting.splice(0, waitersOfQuery)) then(hasAnswer)
      if (this.isClosed) return
      this.stop()
      const interval = this.needsFastPolling ? shortInterval : usualInterval
      if (this.requested !== undefined && !this.isBackingOff) this.ask()
      else this.cancelTimer = later(jittered(hasAnswer ? interval : backoffDelay(this.failures)), () => this.ask())
    })
  }
}
