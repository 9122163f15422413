/**
 * Measures how long the loads of one query take, and how often its rows change. From that it decides when a load counts
 * as hung, when another load of the same key may begin, and whether a miss may skip its confirmation. **That only
 * decides how soon a caller is answered, and never which value it may get.**
 *
 * A **flight** is a load that callers share. A **confirmation** is the round trip that fetches the latest changes from
 * PostgreSQL's log table, which a read normally waits for.
 *
 * Suppose that loads take 800 ms. A load then counts as hung after 1,600 ms. If a write makes one useless to later
 * callers, the next begins 200 ms after it at the earliest, so that at most four run at once.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Flight } from "./QueryFlight.ts"

/** The times are milliseconds. Tests change these limits. */
export const limits = {
  /** A load counts as hung after twice its query's usual time, but no sooner than this. */
  leastPatience: 1000,
  /** The loads of a key begin at least this far apart while one runs, so a quick query has one at a time. */
  leastGap: 20,
  /** How many loads of a key run at a time, unless they hang. */
  loads: 4,
  /** How many misses may not skip the confirmation: a query's first ones, and those after a change of its rows. */
  firstMisses: 8,
  missesAfterChange: 32,
  /** Misses skip the confirmation only for this long after one that has not, so the process keeps up with the log. */
  longestLead: 250,
  /** How long the caller who ran a load waits for its statements' plans, before it gets the value anyway. */
  longestDelay: 100
}

/** What is assumed of a query until one of its loads has succeeded. */
const assumedTime = 400

export class LoadTiming {
  /** How long the slower of its recent loads have taken. */
  #usualTime: number | undefined
  #missesToConfirm = limits.firstMisses
  #confirmedAt = -Infinity
  /** How often the layer had dropped entries for a pool's change of state, when this query last stored a result. */
  dropsAtLastStore = 0

  onStart(isConfirmed: boolean, now: number): void {
    if (!isConfirmed) return
    this.#confirmedAt = now
    this.#missesToConfirm--
  }

  onLoaded(millis: number): void {
    this.#usualTime = Math.max(millis, 0.9 * (this.#usualTime ?? 0))
  }

  /** Says that a result has been of no use to a later caller, as after a write. */
  onChange(): void {
    this.#missesToConfirm = limits.missesAfterChange
  }

  /**
   * Whether a known miss should load without a confirmation. The next confirmation then invalidates its entry even for
   * a write from before the load, so skipping pays only while the query's rows are quiet.
   */
  maySkipConfirmation(): boolean {
    return this.#missesToConfirm <= 0 && RealTime.now() - this.#confirmedAt < limits.longestLead
  }

  /** After how long a new load counts as hung. Each overdue one doubles that, since the database may just be slow. */
  patience(running: ReadonlyArray<Flight>, now: number): number {
    const overdue = running.filter(({ dueAt }) => dueAt <= now).length
    return Math.max(limits.leastPatience, 2 * (this.#usualTime ?? assumedTime)) * 2 ** overdue
  }

  /** When another load may begin beside these. They are spread evenly, so a caller waits for a fraction of a load. */
  nextStart(running: ReadonlyArray<Flight>, now: number): number {
    const timely = running.filter(({ dueAt }) => dueAt > now)
    const newest = timely.at(-1)
    if (newest === undefined) return now
    if (running.length >= limits.loads) return Math.max(...timely.map(({ dueAt }) => dueAt))
    return newest.startedAt + Math.max(limits.leastGap, (this.#usualTime ?? assumedTime) / limits.loads)
  }
}

const byQuery = ClientContext.slot(() => new WeakMap<object, LoadTiming>())

export const timingOf = ({ cache, query }: AnyCall): LoadTiming =>
  byQuery(cache.context).getOrInsertComputed(query.id, () => new LoadTiming())
