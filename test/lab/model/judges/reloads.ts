/** The judge of R26 and R27, and of that part of R12 by which a stale value is reloaded. */
import { type Read, replacesStale, type Value } from "../History.ts"
import { mayBeReload, threats } from "./Contents.ts"
import { type Finding, shown } from "./Finding.ts"
import { type Demand, Limit } from "./Limit.ts"
import { longestBackoff, reloadPatience } from "./needlessLoads.ts"
import { latenessOf, type Timeline } from "./Timeline.ts"

/** The value that a load has surely reloaded, since its own read has got that. R6: a load's read waits, and is exempt. */
const reloadedBy = ({ history }: Timeline, { askedAt, read }: Value): Value | undefined => {
  const mayBeKept = read?.isNested && history.changes.some(({ began, keepsStale }) => keepsStale && began < read.ended)
  return mayBeKept ? undefined : read?.got.find(({ ended, kind }) => kind === "value" && ended < askedAt)
}

const demandOf = (time: Timeline, read: Read): Demand => {
  const { asked, began, by, ended, entry } = read
  const load = time.history.values.find((value) => value.read === read)
  const demand = { key: entry, call: asked, began, ended }
  if (load === undefined) {
    // A read asks for the lock in its reload, and so may count for a moment without a load.
    const storedBy = time.lastsUntil(by, read, began, ended + time.margin(by, ended))
    return entry.options.lock ? { ...demand, reload: { from: began, until: began, storedBy } } : demand
  }
  // L10: a reload is not taken for hung before that.
  const until = reloadedBy(time, load) ? Math.min(load.ended, began + reloadPatience) : load.madeAt
  const reload = { from: load.madeAt, until, storedBy: time.storedBy(load) + time.margin(by, load.ended) }
  return mayBeReload(time, load) ? { ...demand, reload } : demand
}

/** The limit that a read is under, if it has one. */
const limitOf = (time: Timeline, { by, entry, step, storeName }: Read): Limit | undefined => {
  const { maxReloads } = entry.options
  if (maxReloads === undefined) return undefined
  const rivals = time.history.reads.filter(
    (other) =>
      other.by.client === by.client &&
      (!by.isPerRequest || other.step === step) &&
      other.storeName === storeName &&
      other.entry.options.maxReloads !== undefined &&
      (other.way === "load" || other.way === "load many")
  )
  return new Limit(
    maxReloads,
    rivals.map((other) => demandOf(time, other))
  )
}

/** R12: a value that is served past its TTL is reloaded, unless a load has just failed or another client has the lock. */
const isNeglected = (time: Timeline, read: Read): boolean => {
  const { began, by, ended, entry, got, isNested, step } = read
  const [value] = got
  if (value?.kind !== "value" || value.ttl === 0 || began < time.storedBy(value) + value.ttl + 1) return false
  // L8: the reload of a caller who is interrupted may not begin.
  if (isNested || step.givesUpAfter !== undefined || entry.options.lock) return false
  const isReloaded = time.history.values.some(
    (other) =>
      other !== value &&
      other.entry === entry &&
      other.askedAt < ended &&
      other.ended > began - longestBackoff - latenessOf(by)
  )
  if (isReloaded || !time.isCalm(by, read, began, ended + time.margin(by, ended))) return false
  return limitOf(time, read)?.mayHoldBack(demandOf(time, read)) !== true
}

const ofRead = (time: Timeline, read: Read): ReadonlyArray<Finding> => {
  if (isNeglected(time, read))
    return [{ rule: "R12, a stale value that nobody reloads", detail: `${shown(read)} got #${read.got[0]?.id}` }]
  const load = time.history.values.find((value) => value.read === read)
  return load && reloadedBy(time, load) && limitOf(time, read)?.isExceededBy(demandOf(time, read))
    ? [{ rule: "R26, too many reloads at once", detail: `${shown(read)} has begun the reload #${load.id}` }]
    : []
}

/** Whether nothing can have kept the result of a reload from taking the old value's place. */
const isUndisturbed = (time: Timeline, reload: Value, until: number): boolean => {
  const { askedAt, by, entry, version } = reload
  const [since, storedBy] = [askedAt - latenessOf(by) - time.margin(by, askedAt), time.storedBy(reload)]
  // L2, L6: the server refuses it after a write, which leaves the old value if it is of another version or keeps it.
  const isRival = (other: Value) =>
    other.entry === entry && other.version !== version && other.askedAt < until && time.storedBy(other) > since
  return (
    time.isCalm(by, reload, since, until) &&
    !time.hidesForOtherTenant(by, entry, since, storedBy) &&
    threats(time, { value: reload, since }, storedBy).length === 0 &&
    !time.history.values.some(isRival)
  )
}

/** R27: what reads may get after the failure of a reload. */
const ofFailure = (time: Timeline, failure: Value): ReadonlyArray<Finding> => {
  const { ended, entry, id, read: own } = failure
  const old = reloadedBy(time, failure)
  if (old === undefined || own === undefined) return []
  const storedBy = time.storedBy(failure)
  const finding = (rule: string, got: Value) => (read: Read) => ({
    rule,
    detail: `${shown(read)} got #${got.id}, after the failure #${id} of a reload of #${old.id}`
  })
  const { reads } = time.history
  if (!replacesStale(entry) || failure.isAbandoned) {
    const later = reads.filter(({ began, got }) => got.includes(failure) && storedBy < began)
    return later.map(finding("R27, a failure that must replace nothing", failure))
  }
  // A read of one key that ends between its reload and its soft timeout has waited for that reload.
  const hasWaited =
    own.asked.length === 1 && ended < own.ended && own.ended < own.began + (entry.options.timeout?.soft ?? 0) - 1
  const isLate = (read: Read) =>
    read === own
      ? hasWaited && own.began > time.storedBy(old) + old.ttl && failure.reads.length === 0
      : read.began > time.knownTo(read, storedBy) && time.isCalm(read.by, read, failure.askedAt, read.ended)
  return reads
    .filter((read) => read.got.includes(old) && isLate(read) && isUndisturbed(time, failure, read.ended))
    .map(finding("R27, a value that a failure has replaced", old))
}

export const reloads = (time: Timeline): ReadonlyArray<Finding> => [
  ...time.history.reads.flatMap((read) => ofRead(time, read)),
  ...time.history.values.flatMap((value) => (value.kind === "failure" ? ofFailure(time, value) : []))
]
