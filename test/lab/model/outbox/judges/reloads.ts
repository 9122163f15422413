/** Judges the reloads of stale values, shared and local alike: R10, R12, R26 and R27. */
import type { Finding } from "../../judges/Finding.ts"
import { type Demand, Limit } from "../../judges/Limit.ts"
import { longestBackoff } from "../../judges/needlessLoads.ts"
import type { Load, Read } from "../History.ts"
import { briefTtl, type ReloadPlan } from "../Program.ts"
import { shown } from "./oldValues.ts"
import { settling } from "./queries.ts"
import type { Timeline } from "./Timeline.ts"

const optionsOf = (timeline: Timeline, { store }: Read): ReloadPlan | undefined =>
  timeline.history.program.stores[store]?.query?.reloads

/** The load whose value this one has reloaded, if its own read has got that. */
export const reloadedBy = (load: Load): Load | undefined => (load.read.origin === load ? undefined : load.read.origin)

/** R9: by when a load has stored its result, if it ever does. Nobody waits for a reload. */
export const storedBy = (load: Load): number => (reloadedBy(load) ? load.ended + settling : load.read.ended)

/** L9, R27: whether a load has failed in a way that leaves the entry as it is. */
export const changesNothing = (timeline: Timeline, load: Load): boolean =>
  load.failure === "Down" ||
  (load.failure === "Gone" && reloadedBy(load) !== undefined && !optionsOf(timeline, load.read)?.replacesStale)

/** R3: whether the result of an earlier load may have ended by age. R12: a stale value allows only a reload. */
export const mayHaveExpired = (timeline: Timeline, earlier: Load, load: Load): boolean => {
  const age = load.began - earlier.ended + 2
  if (earlier.failure !== undefined) return age >= (optionsOf(timeline, earlier.read)?.failureTtl ?? 0)
  return earlier.isBrief === true && age >= briefTtl && load.read.origin !== load
}

const keyOf = ({ key, namespace }: Read) => `${namespace}/${key}`

const isOfSameStore = (one: Read) => (other: Read) => other.life === one.life && other.store === one.store

const demandOf = (timeline: Timeline, read: Read): Demand => {
  const { began, ended, life, origin } = read
  const demand = { key: keyOf(read), call: read, began, ended }
  const load = timeline.history.loads.find((load) => load.read === read)
  if (load === undefined) {
    // A reload may count without a load, while it asks for a lock, or for a fence in a trouble.
    const isCalm = timeline.isCalm(life.process, began, ended + settling)
    const mayCount = origin?.isBrief && (timeline.history.program.stores[read.store]?.lock || !isCalm)
    const reload = { from: began, until: began, storedBy: isCalm ? ended + settling : Infinity }
    return mayCount ? { ...demand, reload } : demand
  }
  if (reloadedBy(load) === undefined) return demand
  const isCalm = timeline.isCalm(life.process, began, load.ended)
  const until = Number.isFinite(load.ended) ? load.ended : load.began
  return { ...demand, reload: { from: load.began, until, storedBy: isCalm ? storedBy(load) : Infinity } }
}

const limitOf = (timeline: Timeline, read: Read): Limit => {
  const demands = timeline.history.reads.filter(isOfSameStore(read)).map((other) => demandOf(timeline, other))
  return new Limit(optionsOf(timeline, read)?.maxReloads ?? Infinity, demands)
}

/** R12: a stale value is reloaded, unless a load runs or has just failed, another has the lock, or R26 holds it back. */
const isNeglected = (timeline: Timeline, read: Read, origin: Load): boolean => {
  const { loads, program, reads } = timeline.history
  const { began, ended, life } = read
  if (!origin.isBrief || origin.failure || began < storedBy(origin) + briefTtl + 1) return false
  const until = ended + settling
  const isCutShort = life.ended < until || !reads.some((later) => later.began > until)
  if (isCutShort || program.stores[read.store]?.lock || !timeline.isCalm(life.process, began, until)) return false
  const isReloaded = loads.some(
    (load) =>
      isOfSameStore(read)(load.read) &&
      keyOf(load.read) === keyOf(read) &&
      load.read.began < ended &&
      began < load.ended + (load.failure ? longestBackoff : settling)
  )
  return !isReloaded && !limitOf(timeline, read).mayHoldBack(demandOf(timeline, read))
}

const ofRead = (timeline: Timeline, read: Read): ReadonlyArray<Finding> => {
  const { began, ended, life, origin } = read
  if (origin === undefined) return []
  if (isNeglected(timeline, read, origin))
    return [{ rule: "R12, a stale value that nobody reloads", detail: `${shown(read)} has started nothing` }]
  if (changesNothing(timeline, origin) && storedBy(origin) < began) {
    const detail = `${shown(read)} got that of ${shown(origin.read)}`
    return [{ rule: "R27, a failure that must replace nothing", detail }]
  }
  const replaces = (load: Load) =>
    reloadedBy(load) === origin &&
    load.failure === "Gone" &&
    !changesNothing(timeline, load) &&
    timeline.heardBy(life.process, storedBy(load)) < began &&
    storedBy(load) < load.read.life.ended &&
    [life, load.read.life].every(({ process }) => timeline.isCalm(process, load.read.began, ended)) &&
    !timeline.hasFailover(load.read.began, ended)
  const failure = timeline.history.loads.find(replaces)
  if (failure === undefined) return []
  const detail = `${shown(read)} got the value whose reload by ${shown(failure.read)} had failed`
  return [{ rule: "R27, a value that a failure has replaced", detail }]
}

const ofLoad = (timeline: Timeline, load: Load): ReadonlyArray<Finding> => {
  const { began, read } = load
  if (reloadedBy(load) === undefined) return []
  if (limitOf(timeline, read).isExceededBy(demandOf(timeline, read)))
    return [{ rule: "R26, too many reloads at once", detail: `${shown(read)} has begun one more` }]
  const isTwin = (other: Load) =>
    reloadedBy(other) === reloadedBy(load) &&
    other.read.life === read.life &&
    other.began < began &&
    began < other.ended &&
    timeline.isCalm(read.life.process, other.read.began, other.ended) &&
    !timeline.history.commits.some(({ at }) => other.read.began < at && at < began)
  return timeline.history.loads.some(isTwin)
    ? [{ rule: "R10, a reload that is not shared", detail: `${shown(read)} has begun a second one` }]
    : []
}

export const reloads = (timeline: Timeline): ReadonlyArray<Finding> => [
  ...timeline.history.reads.flatMap((read) => ofRead(timeline, read)),
  ...timeline.history.loads.flatMap((load) => ofLoad(timeline, load))
]
