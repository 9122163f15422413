/**
 * Judges loads. A load is needless if its process has had the value, or the servers have just given it one, and nothing
 * since then excuses its loss. Each excuse goes by the order of events, so a slow machine only widens it.
 */
import { limits } from "../../../../src/pgcache/read/LoadTiming.ts"
import type { Finding } from "../judges/Finding.ts"
import {
  allRows,
  describe,
  type History,
  isHit as isHitIn,
  isIsolated,
  type Load,
  type Process,
  type Read,
  type Span
} from "./History.ts"
import { loadLimits, lowLimits } from "./Program.ts"

const overlap = (one: Span, other: Span) => one.began <= other.ended && other.began <= one.ended

const earliest = (times: ReadonlyArray<number>) => times.reduce((one, other) => Math.min(one, other), Infinity)

const latestOf = (reads: ReadonlyArray<Read>) =>
  reads.reduce<Read | undefined>((one, other) => (one !== undefined && one.from > other.from ? one : other), undefined)

/** A read gives up on the servers after 500 ms, so a slower one may not have used their reply. */
const patience = 450

/** The queries that lack `reads`, or call one that does. */
const withoutReads = ["derived", "joined", "ofService", "profile"]

/** What a process's loads are judged by. */
const judgeOf = (by: Process, history: History) => {
  const { commits, definitions, loads, losses, probes, program, reads, unmarked } = history
  const own = reads.filter((read) => read.by === by && !isIsolated(read))
  const isHit = (read: Read) => isHitIn(history, read)
  const hits = own.filter(isHit)
  const skipped = new Set(loads.filter(({ isSkipped }) => isSkipped).map(({ read }) => read))

  /** A read's own load may have gone ahead. It then counts as of the last confirmation, which is no older than a hit. */
  const positionOf = (read: Read) =>
    Math.min(read.from, latestOf(hits.filter(({ ended }) => ended < read.from))?.from ?? 0)

  /** An outage lasts until the next hit, and until the reads that began before that hit have ended. */
  const outages = [...by.cuts, ...history.impatience].map(({ began, ended }): Span => {
    const hit = earliest(own.filter((read) => read.from > ended && isHit(read)).map((read) => read.ended))
    return { began, ended: own.reduce((last, read) => (read.from < hit ? Math.max(last, read.ended) : last), hit) }
  })
  const isConfirmed = ({ ended, from }: Read) => !outages.some((outage) => overlap(outage, { began: from, ended }))
  const witnesses = own.filter(
    (read) => read.value !== undefined && !read.hasFailed && !skipped.has(read) && isConfirmed(read)
  )

  const idAfter = (time: number) => probes.find(({ began }) => began > time)?.id ?? Infinity
  const idBefore = (time: number) => probes.findLast(({ ended }) => ended < time)?.id ?? 0

  /** A new epoch drops all, until the transactions have ended that were open when the process noticed it. */
  const epochs = [by.start, ...losses, ...definitions].map(({ began, ended }): Span => {
    const id = idAfter(earliest(hits.filter(({ from }) => from > ended).map((read) => read.ended)))
    return { began, ended: probes.find(({ oldest }) => oldest > id)?.ended ?? Infinity }
  })

  const whyDropped = (span: Span) => {
    if (epochs.some((epoch) => overlap(epoch, span))) return "a new epoch"
    if (idAfter(span.ended) - idBefore(span.began) >= lowLimits.period) return "a pruning"
    const notes = commits.reduce((sum, commit) => sum + (overlap(commit, span) ? commit.notes : 0), 0)
    return notes > lowLimits.notes ? "too many notes" : undefined
  }

  const whyChanged = ({ value }: Read, span: Span) =>
    commits.some(
      (commit) =>
        overlap(commit, span) && (commit.isBulk || value?.declared.some((org) => org === commit.org || org === allRows))
    )
      ? "a write"
      : undefined

  const ownLoads = loads.filter(({ read }) => read.by === by && !isIsolated(read))
  const cached = ownLoads.filter(({ isSkipped }) => !isSkipped)

  const learntAt = new Map(
    Map.groupBy(
      cached.filter(({ read }) => read.value !== undefined),
      ({ read }) => read.query
    )
      .entries()
      .map(([query, some]) => [query, earliest(some.map(({ ended, read }) => Math.max(ended, read.ended)))])
  )

  /** Until a load has shown which services its query reads, callers wait under keys that may turn out to be others. */
  const isLearning = ({ began, query }: Read) => began < (learntAt.get(query) ?? Infinity)

  /**
   * A load is refused if DDL has overtaken it or an unmarked transaction has written, and so is one without `reads` in an outage. The callers of its query may
   * then not wait for each other, until a later load has been judged.
   */
  const followsRefusals = ({ query }: Read, time: number) =>
    [...definitions, ...unmarked, ...(withoutReads.includes(query) ? outages : [])].some(({ began }) => began < time)

  /** A load in a transaction is not observed, and neither is a skipped one, so the cache cannot tell with which stores its batch runs. */
  const mayHaveForeignBatch = (read: Read) =>
    ["batched", "book"].includes(read.query) &&
    reads.some(
      (other) =>
        other.by === by &&
        (other.isInTransaction || skipped.has(other)) &&
        other.query === "batched" &&
        overlap(other, read)
    )

  const isBesideUnmarked = (read: Read) => unmarked.some((span) => overlap(span, read))

  /** Why a read may find nothing in memory at a time. */
  const excuseOf = (read: Read, time: number) => {
    if (isIsolated(read)) return read.isLost ? "no namespace" : "a transaction"
    if (by.plan.kind === "small") return "an eviction"
    if (!isConfirmed(read)) return "an outage"
    const witness = latestOf(witnesses.filter(({ ended, key }) => key === read.key && ended < time))
    if (witness === undefined || isLearning(witness)) return "a first read"
    if (mayHaveForeignBatch(witness)) return "a foreign batch"
    if (isBesideUnmarked(witness)) return "a transaction"
    const hasLoaded = loads[witness.value!.load]!.read === witness
    const span = { began: hasLoaded ? positionOf(witness) : witness.from, ended: time }
    // After an early answer, only a caller who waits for that load finds its value.
    const mayNotWait = hasLoaded && !program.hasHungLoads && followsRefusals(read, time)
    return whyChanged(witness, span) ?? whyDropped(span) ?? (mayNotWait ? "a refusal" : undefined)
  }

  /** The read that had loaded a valid entry which the servers have just given. */
  const ignoredBy = ({ began, read }: Load) => {
    if (isIsolated(read) || by.plan.kind === "small" || !isConfirmed(read) || began - read.began > patience) return
    // A process that has yet to learn of a service asks for the entry without it.
    if (isLearning(read)) return
    const name = by.fetched.find(({ load }) => load?.read.key === read.key)?.key
    const reply = by.fetched.findLast((reply) => reply.key === name && reply.began < began)
    if (reply?.load === undefined || reply.began < read.began || reply.ended > began) return
    const source = reply.load.read
    // The process must have followed the log since before that load.
    const follower = latestOf(witnesses.filter(({ ended }) => ended < source.from))
    if (follower === undefined || source.value === undefined) return
    const sinceLoad = { began: source.from, ended: began }
    const sinceFollower = { began: positionOf(follower), ended: began }
    // An earlier bulk write may use up a confirmation's bytes. One record then stands for the whole table, and an entry
    // must have seen each transaction that this confirmation has, even a probe.
    const mayBeCut =
      commits.some((commit) => commit.isBulk && overlap(commit, sinceFollower)) &&
      [...commits, ...probes].some((transaction) => overlap(transaction, sinceLoad))
    return mayBeCut || (whyChanged(source, sinceLoad) ?? whyDropped(sinceFollower)) !== undefined ? undefined : source
  }

  const { leastPatience } = loadLimits(program)
  const mayBeHung = ({ read }: Load, time: number) => time - read.began >= leastPatience

  /** Whether a read at this time may be unable to use a running load. Any write counts, since its tags may be unknown. */
  const mayBeUseless = (load: Load, read: Read, time: number) => {
    const span = { began: positionOf(load.read), ended: time }
    return (
      mayBeHung(load, time) ||
      isLearning(load.read) ||
      followsRefusals(read, time) ||
      !isConfirmed(load.read) ||
      !isConfirmed(read) ||
      commits.some((commit) => overlap(commit, span)) ||
      whyDropped(span) !== undefined
    )
  }

  /** A read that must have been waiting for a load when that was interrupted, and has all that the load has. */
  const abandonedBy = (load: Load) => {
    if (load.isSkipped) return
    if (!load.wasInterrupted || load.read.hasConnection || load.read.isInner || isIsolated(load.read)) return
    return own.find(
      (read) =>
        read.key === load.read.key &&
        !read.isInner &&
        read.began > load.began &&
        read.ended > load.ended &&
        read.value !== undefined &&
        !mayBeUseless(load, read, load.ended) &&
        hits.some(({ ended, from }) => from > read.began && ended < Math.min(load.ended, load.read.ended))
    )
  }

  const joinable = Map.groupBy(cached, ({ read }) => read.key)

  /** The skipped loads of its key that were running when a load began. */
  const skippedBeside = ({ began, read }: Load) =>
    ownLoads.filter(
      (other) => other.isSkipped && other.read.key === read.key && other.began < began && began < other.ended
    )

  const findingsOf = (load: Load): ReadonlyArray<Finding> => {
    const { began, read } = load
    const found = (rule: string, why: string) => [
      { rule, detail: `${describe(read)} loaded at ${began.toFixed(1)}, ${why}` }
    ]
    // It is not stored if the first load of its batch has ended, or has read other services.
    if (read.query === "requested" || read.query === "asked") return []
    // Nor is the value of a getter that reads the user.
    if (read.query === "ofGetter") return []
    if (isBesideUnmarked(read)) return []
    if (load.isSkipped && !program.hasSkips) return found("a needless load", "without the cache")
    if (load.isSkipped && !followsRefusals(read, began) && !isLearning(read) && skippedBeside(load).length >= 3)
      return found("a skipped burst", "beside three others")
    const abandoned = abandonedBy(load)
    if (abandoned !== undefined)
      return found("a load that ends with its first caller", `for ${describe(abandoned)} too`)
    // A statement runs on after its load was interrupted.
    const beside = (isIsolated(read) ? [] : (joinable.get(read.key) ?? [])).filter(
      (other) => other.began < began && began < other.ended && !other.wasInterrupted
    )
    // A caller who cannot take a second failure, since that had other services, waits for no third load.
    const failures = joinable
      .get(read.key)
      ?.filter((other) => other.read.fate === "fails" && other.ended <= began && other.read.ended >= read.began)
    if ((failures?.length ?? 0) > 1) return []
    const running = beside.find((other) => !mayBeUseless(other, read, began))
    if (running !== undefined) return found("a load that is not shared", `beside ${describe(running.read)}`)
    if (
      !followsRefusals(read, began) &&
      beside.filter((other) => !mayBeHung(other, began) && !isLearning(other.read)).length >= limits.loads
    )
      return found("a stampede", `beside ${beside.length} others`)
    // A flight does not look into memory again after it has asked the servers, although another may have ended meanwhile.
    const isParallel = (other: Load) =>
      other.began < began && read.began < other.ended && !other.wasInterrupted && mayBeUseless(other, read, began)
    if (by.plan.isShared && joinable.get(read.key)?.some(isParallel)) return []
    if (excuseOf(read, began) === undefined) return found("a needless load", "but nothing had ended its value")
    const source = load.isSkipped ? undefined : ignoredBy(load)
    return source === undefined
      ? []
      : found("an unused shared entry", `but the servers had that of ${describe(source)}`)
  }
  return { findingsOf, excusesOfHits: () => hits.map((read) => excuseOf(read, read.began)) }
}

export const needlessLoads = (history: History) => {
  const judges = new Map([...new Set(history.reads.map(({ by }) => by))].map((by) => [by, judgeOf(by, history)]))
  return {
    findings: history.loads.flatMap((load) => judges.get(load.read.by)!.findingsOf(load)),
    excusesOfHits: () => [...judges.values()].flatMap(({ excusesOfHits }) => excusesOfHits())
  }
}
