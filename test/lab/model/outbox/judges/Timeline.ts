/**
 * When a commit takes effect on the cache: by when its invalidation is due, and until when it may come again. The numbers
 * in the comments of this folder are those of `src/specification.md`.
 */
import { recoveryTime } from "../../Program.ts"
import type { Commit, History, Life, Read } from "../History.ts"
import {
  appliesOwnNotes,
  nearTtl,
  type ProcessPlan,
  type Source,
  schemaOf,
  type Trouble,
  usualPollInterval
} from "../Program.ts"

/** The round trips of a poll or a check take no longer than this, also for rules that wait for one another. */
const margin = 300

/** For so long, the notes that a process has taken are left to it. */
const lease = 500

/** A client tries a write that Redis refuses for so long. */
const attemptTimeout = 1000

/** A layer checks the triggers so often, or at each poll if that is less often. */
const checkInterval = 5000

/** Every process knows of a fault epoch so long after another has begun it. */
const eraDelay = 120_000

/** A claim outlives a process that has crashed by so long. */
const claimLease = 15_000

/** A layer's start waits so long for the changes from before. */
const longestStart = 1000

/** The notes of a commit with more rows may count as a backlog. */
const fewRows = 100

/** How late a near cache that listens can be, without a trouble and in one (V7). */
const channelDelay = { calm: 100, troubled: 1000 }

interface Window {
  readonly from: number
  readonly until: number
  /** It concerns only this process. */
  readonly process?: number | undefined
  readonly is?: Trouble["is"]
}

const overlaps = (from: number, until: number) => (window: Window) => window.from <= until && from < window.until

/** A source in the schema of a service. */
export interface Watched extends Source {
  readonly schema: string
}

export const nameOf = ({ schema, table }: Watched): string => `${schema}.${table}`

export class Timeline {
  readonly history: History
  /** R13: the troubles, each until its clients have recovered. */
  readonly #troubles: ReadonlyArray<Window>
  /** The stalls in which a channel gets nothing. They are kept apart, since they excuse no old value. */
  readonly #silences: ReadonlyArray<Window>
  /** Nor do the failovers, each until all processes have revived its node. */
  readonly #failovers: ReadonlyArray<Window>
  /** L20: the times in which a process may take notes and not finish them. */
  readonly #hitches: ReadonlyArray<Window>

  constructor(history: History) {
    this.history = history
    const windowOf = ({ at, is, lasts, process }: Trouble): Window => ({
      from: at,
      until: at + lasts + (lasts < 1000 ? 1000 : recoveryTime),
      process: is === "outage" || is === "refusal" ? undefined : process,
      is
    })
    this.#troubles = history.troubles.filter(({ is }) => is !== "stall" && is !== "failover").map(windowOf)
    this.#failovers = history.troubles.filter(({ is }) => is === "failover").map(windowOf)
    this.#silences = history.troubles.filter(({ delay, is }) => is === "stall" && delay === undefined).map(windowOf)
    const stops = history.lives.map(({ ended, gone }) => ({ from: ended, until: gone + lease }))
    this.#hitches = [...this.#troubles, ...stops.filter(({ from }) => from < Infinity)]
  }

  planOf(process: number): ProcessPlan {
    return this.history.program.processes[process] ?? {}
  }

  /** Whether a process has no trouble, apart from those of the kinds in `except`. */
  isCalm(process: number, from: number, until: number, except: ReadonlyArray<Window["is"]> = []): boolean {
    const troubles = this.#troubles.filter(overlaps(from, until))
    return !troubles.some((one) => !except.includes(one.is) && (one.process ?? process) === process)
  }

  /** Whether the channel of a process may have been lost between these times, or have given no confirmation. */
  mayBeDeaf(process: number, from: number, until: number): boolean {
    const isSilent = this.#silences.filter(overlaps(from, until)).some((one) => one.process === process)
    return isSilent || !this.isCalm(process, from, until, ["backlog", "lag", "refusal", "reset"])
  }

  /** Whether keys may have moved to a fallback node, or back, between these times. */
  hasFailover(from: number, until: number): boolean {
    return this.#failovers.some(overlaps(from, until))
  }

  /** R1: when the first flush that began after that time had succeeded. */
  flushedBy(time: number): number {
    return Math.min(...this.history.flushes.flatMap(({ began, ended }) => (time < began ? [ended] : [])))
  }

  /** V7: whether a process has a near cache that is not consistent. */
  #hearsLate(process: number): boolean {
    const { isNeighbour, near } = this.planOf(process)
    return near !== undefined && !isNeighbour && !(near.listens && near.consistent)
  }

  /** Whether the layer of a process applies the notes of a source. */
  watches(process: number | undefined, { rule, schema, table }: Watched): boolean {
    if (process === undefined) return false
    const plan = this.planOf(process)
    return schemaOf(plan) === schema && (rule !== undefined || plan.lacks !== table)
  }

  /** V7: by when the near cache of a process knows of an invalidation at that time. */
  heardBy(process: number, time: number): number {
    if (!this.#hearsLate(process)) return time
    if (!this.planOf(process).near?.listens) return time + nearTtl + channelDelay.calm
    const isCalm = this.isCalm(process, time - channelDelay.troubled, time + channelDelay.calm)
    return time + (isCalm ? channelDelay.calm : channelDelay.troubled)
  }

  #livesOf(source: Watched): ReadonlyArray<Life> {
    return this.history.lives.filter(({ process }) => this.watches(process, source))
  }

  /** By when a process has done what it does with this period, without a hitch, if it runs for so long. */
  #periodEnd(life: Life, time: number, shortest: number): number {
    const from = Math.max(time, life.started)
    const until = from + Math.max(shortest, this.planOf(life.process).pollInterval ?? usualPollInterval) + margin
    const hitch = this.#hitches.find(overlaps(from, until))
    return hitch === undefined ? until : this.#periodEnd(life, hitch.until, shortest)
  }

  /** By when a process has polled or checked after that time, or has waited for the changes from before its start. */
  #noticedBy(life: Life, time: number, shortestPeriod: number): number {
    const { began, ended, process, started } = life
    const { lacks } = this.planOf(process)
    const hasTables = this.history.program.stores.some(({ sources }) =>
      sources.some(({ rule, table }) => !rule && table !== lacks)
    )
    if (hasTables && time < began && started - began < longestStart && this.isCalm(process, began, started))
      return started
    const end = this.#periodEnd(life, time, shortestPeriod)
    return end < ended ? end : Infinity
  }

  /** V15: by when the notes are applied that were committed at that time, if their writer has not waited. */
  #drainedBy(source: Watched, time: number): number {
    const waits = this.history.waits.filter(
      ({ began, hasSucceeded, process }) => hasSucceeded && time < began && this.watches(process, source)
    )
    const polls = this.#livesOf(source).map((life) => this.#noticedBy(life, time, 0))
    return Math.min(...polls, ...waits.map(({ ended }) => ended))
  }

  /** R8: by when the notes of a commit are applied. V16 excuses a writer that has a trouble. */
  #appliedBy({ at, write }: Commit, source: Watched): number {
    const drained = this.#drainedBy(source, at)
    if (typeof write === "string" || write.process === undefined) return drained
    const hasWaited = write.waits && this.watches(write.process, source) && this.isCalm(write.process, at, write.ended)
    return hasWaited ? Math.min(write.ended, drained) : drained
  }

  /** Whether the changes that a commit has made to a table have left notes. */
  isNoted({ disabled, touches }: Commit, table: string): boolean {
    return !disabled.includes(table) && touches.every((touch) => touch.note === "written" || touch.table !== table)
  }

  #isDisabled(source: Watched): boolean {
    return this.history.commits.some(({ disabled }) => disabled.includes(nameOf(source)))
  }

  /** L33: whether a layer with rules may have begun a fault epoch in that time, for changes that they may have missed. */
  mayBeginEpoch(from: number, until: number): boolean {
    const { commits, lives, program, restarts } = this.history
    if (!program.stores.some(({ sources }) => sources.some(({ rule }) => rule))) return false
    const isAmiss = ({ disabled, touches, write }: Commit, at: number) =>
      write === "restore" ||
      touches.some(({ note }) => note !== "written") ||
      disabled.join() !== (commits[at - 1]?.disabled.join() ?? "")
    const amiss = commits.filter(isAmiss).map(({ at }) => at)
    const firstLoss = commits.find(({ touches }) => touches.some(({ note }) => note === "lost"))?.at ?? Infinity
    // Each transaction that was open at the check of a loss counts again when it ends.
    const suspects = commits.filter(
      ({ at, write }) => typeof write !== "string" && at > firstLoss && write.began < at - margin
    )
    return [...amiss, ...restarts, ...suspects.map(({ at }) => at)].some(
      (at) =>
        at < until &&
        lives.some((life) => life.gone > at && life.began < until && from < this.#noticedBy(life, at, checkInterval))
    )
  }

  /** The time from which a process's reads of a source may not get what a commit has replaced. */
  due(commit: Commit, source: Watched, reader: Life): number {
    const { commits, loads } = this.history
    const { at } = commit
    // L23: nothing is stored if no layer has the table. V15: a caller can still share a load that is running.
    if (this.#livesOf(source).length === 0)
      return Math.max(
        at,
        ...loads.flatMap(({ began, read }) => (began < at ? [Math.min(read.ended, read.life.gone)] : []))
      )
    const applied = this.#appliedBy(commit, source)
    // V36: a restore drops the notes that wait.
    const isDropped = commits.some((later) => later.write === "restore" && at < later.at && later.at < applied)
    if (this.isNoted(commit, nameOf(source)) && !isDropped) return applied
    // V17 and V36: a change without a note is mended by the next check or start. Until then, a process without the rule
    // may miss that, and a rule's disabled triggers count only when they are found, and when they work again.
    if (source.rule !== undefined && (!this.watches(reader.process, source) || this.#isDisabled(source)))
      return Infinity
    // V17: nothing tells a rule of a change that fires no trigger, such as the drop of a partition.
    const firesNone = commit.touches.some(({ note, table }) => note === "none" && table === nameOf(source))
    if (source.rule !== undefined && firesNone && commit.write !== "restore") return Infinity
    // A layer that starts later gives no hit before it has compared the cache with the database, even in an outage.
    if (at < reader.began && this.watches(reader.process, source)) return at
    const first = Math.min(...this.#livesOf(source).map((life) => this.#noticedBy(life, at, checkInterval)))
    if (source.rule === undefined) return first
    // V17: a rule has no tags to expire, so each process finds the loss itself, or hears of another's fault epoch.
    return Math.min(this.#noticedBy(reader, at, checkInterval), first + eraDelay)
  }

  /**
   * R24: the time from which a read's process knows of a commit, and gives no older value even if the notes are stuck.
   * It knows of its own write, and of notes that the cache has refused to its poll.
   */
  knownSince(commit: Commit, source: Watched, { ended, life }: Read): number {
    const { at, write } = commit
    const { isNeighbour, pollInterval = usualPollInterval } = this.planOf(life.process)
    const isWatched = source.rule === undefined && this.watches(life.process, source) && life.started < at
    if (!isWatched || isNeighbour || !this.isNoted(commit, nameOf(source))) return Infinity
    const isRefused = this.history.troubles.some(
      (one) => one.is === "refusal" && one.at < at && ended < one.at + one.lasts
    )
    // V7: another process may have applied the notes.
    if (this.#hearsLate(life.process) && !isRefused) return Infinity
    if (typeof write !== "string" && write.waits && write.process === life.process) return write.ended
    // The notes may wait for another process's attempt, and for an earlier rule's.
    const polled = at + pollInterval + 3 * attemptTimeout + margin
    return isRefused && this.isCalm(life.process, at, polled, ["refusal"]) ? polled : Infinity
  }

  /** V39: whether the writer of an update that changes nothing waits for the notes of earlier commits. */
  awaitsEarlierNotes({ at, touches, write }: Commit, source: Watched): boolean {
    if (typeof write === "string" || write.process === undefined) return false
    const { commits, program } = this.history
    const isTracked = write.isTransaction && appliesOwnNotes(this.planOf(write.process))
    const hasRule = program.stores.some(({ sources }) =>
      sources.some(({ rule, table }) => rule && table === source.table)
    )
    if (isTracked && (hasRule || touches.length > 2)) return false
    return commits
      .filter((earlier) => earlier.at < at && at < this.lastApplied(earlier, source))
      .every((earlier) => earlier.touches.length <= fewRows && !this.#troubles.some(overlaps(earlier.at, at)))
  }

  /** L30: whether the second cache may have stood in between these times, and have taken notes of a declared table. */
  mayHaveStoodIn(source: Watched, from: number, until: number): boolean {
    const { commits, program } = this.history
    const lives = this.#livesOf(source)
    return lives.some(({ ended }) => {
      const back = Math.min(...lives.flatMap((life) => (life.ended > ended ? this.#noticedBy(life, ended, 0) : [])))
      const isVacant = !lives.some((life) => life.started < ended && back < life.ended)
      const hasNotes = commits.some((commit) => commit.at < back && ended < this.lastApplied(commit, source))
      return isVacant && hasNotes && (program.secondCache?.at ?? Infinity) < back && ended < until && from < back
    })
  }

  /** L30: whether a process may take itself for a guest, because it has started while the cache lacked its id. */
  mayBeGuest({ began }: Life, time: number): boolean {
    const { flushes, lives, program } = this.history
    const losses = [
      ...this.#troubles.filter(({ is }) => is === "outage" && program.server.kind === "redis"),
      ...flushes.map((flush) => ({ from: flush.began, until: flush.ended }))
    ]
    return losses.some(({ from, until }) => {
      const hasEnded = lives.some(({ ended }) => from - claimLease < ended && ended < until + checkInterval)
      const end = Math.max(began, until) + 2 * checkInterval + (hasEnded ? claimLease : 0)
      return from < began && began < until + checkInterval && time < end
    })
  }

  /** L20: until when the notes of a commit may be applied again. */
  lastApplied(commit: Commit, source: Watched): number {
    const after = (from: number, applied: number): number => {
      const hitch = this.#hitches.find(overlaps(from, applied + margin))
      return hitch === undefined ? applied + margin : after(hitch.until, this.#drainedBy(source, hitch.until))
    }
    return after(commit.at, this.#appliedBy(commit, source))
  }

  /** V17: until when a declared table may be invalidated for what was amiss until that time. Each process does so. */
  lastChecked(source: Watched, time: number): number {
    const lives = this.#livesOf(source)
    const noticed = (process: number) =>
      Math.min(
        ...lives.flatMap((life) => (life.process === process ? [this.#noticedBy(life, time, checkInterval)] : []))
      )
    return Math.max(...lives.map(({ process }) => noticed(process)))
  }

  /** L25: until when the first start after a flush, if it has begun by `now`, may invalidate a table for its lost mark. */
  lastUnmarked(source: Watched, now: number): number {
    const ends = this.history.flushes.flatMap(({ began }) => {
      const starts = this.#livesOf(source).filter((life) => began < life.started && life.began < now)
      return starts.length > 0 ? [Math.min(...starts.map((life) => this.#noticedBy(life, began, checkInterval)))] : []
    })
    return Math.max(...ends)
  }

  /** By when a process has seen a restart of the database and compared its marks, by a poll or a wait. */
  sawRestart(life: Life, time: number): number {
    const waits = this.history.waits.filter(
      ({ began, hasSucceeded, process }) => hasSucceeded && process === life.process && time < began
    )
    return Math.min(this.#noticedBy(life, time, 0), ...waits.map(({ ended }) => ended + margin))
  }

  /**
   * L25: until when a restart may invalidate a declared table, as far as is known `now`. The first process to see it
   * does so. The others do only after a hitch, which may have kept the marks from the cache.
   */
  lastRestarted(source: Watched, time: number, now: number): number {
    const seen = this.#livesOf(source).flatMap((life) => (life.gone > time ? [this.sawRestart(life, time)] : []))
    return this.#hitches.some(overlaps(time, now)) ? Math.max(...seen) : Math.min(...seen)
  }
}
