/** The judge of the second guarantee, R9 to R12: when a read may miss, load or wait. */
import { type Change, type Read, replacesStale, type Value, versionOf } from "../History.ts"
import {
  contentsFor,
  freshUntil,
  type Held,
  hasLateTag,
  lacksTags,
  mayBeLate,
  ofNamedTags,
  startOf,
  threats
} from "./Contents.ts"
import { type Finding, shown } from "./Finding.ts"
import { isOrderly, maySpare } from "./oldValues.ts"
import { crossesFrom, isPrivate, latenessOf, type Timeline, within } from "./Timeline.ts"

/** The bounds of the default pause after a failed reload (R12). */
export const [shortestBackoff, longestBackoff] = [700, 6000]

/** Callers wait for a reload until it has run for so long (L10). */
export const reloadPatience = 5000

/** They wait for any other load until it has run for so long (L10). */
const loadPatience = 60_000

type Objection = readonly [rule: string, why: string] | undefined

/** The number of the rule or exception by which a read may miss until that time; undefined if it must hit. */
export const excuseForMiss = (time: Timeline, read: Read, until: number): string | undefined => {
  const contents = contentsFor(time, read, until)
  if (typeof contents === "string") return contents
  if (contents.some(({ value }) => freshUntil(time, value, read) <= until)) return "R3"
  if (contents.some(({ value }) => ofNamedTags(time, value, read, until).length > 0)) return "R1"
  return contents.some((held) => threats(time, held, until).length > 0) ? "L2" : undefined
}

/** R12: a caller who has a stale value does not wait for its reload. */
const needlessWait = (time: Timeline, read: Read, load: Value): Objection => {
  const { lock, staleFor, timeout } = read.entry.options
  // R27: who waits for a reload gets its failure only if that replaces the value.
  const replaces = load.kind !== "failure" || replacesStale(load.entry)
  const hasWaited = read.got.includes(load) && (timeout?.soft === undefined || !replaces)
  // R6: a load does wait. L15: a resolver knows only fresh values.
  if (staleFor === undefined || !hasWaited || read.isNested || read.way === "resolve") return undefined
  // R12: the failure may be that of another key of the call, which had no value.
  if (load.kind === "failure" && read.asked.length > 1) return undefined
  const isKept = (held: Held) => {
    const { value } = held
    const changes = threats(time, held, load.madeAt)
    const staleSince = Math.min(freshUntil(time, value, read), ...changes.map(({ began }) => began - 2))
    // L6: the `expire` of a key keeps only the value of its own version.
    // R17: nothing is kept across the border of a namespace, except by a tag from outside.
    const isOfOutside = within(value).some(({ entry }) => entry.owner === undefined)
    const crosses = (change: Change) => within(value).some(({ entry }) => crossesFrom(change, entry))
    const keeps = ({ by, entry, keepsStale, namespace }: Change) =>
      keepsStale &&
      !(isOfOutside && namespace !== undefined) &&
      (entry === undefined || by === undefined || versionOf(by, entry) === value.version)
    // R22: a value that the repeat of a tag's expiry has spared ends with the tag's next version.
    const isSpared = time.history.changes.some((one) => one.tag !== undefined && maySpare(one, value))
    return (
      value.kind === "value" &&
      !isSpared &&
      ofNamedTags(time, value, read, load.madeAt).length === 0 &&
      staleSince + staleFor > read.ended &&
      changes.every(
        (one) => keeps(one) && !crosses(one) && isOrderly(time, one, read.by) && one.began > time.storedBy(value)
      )
    )
  }
  // R12: a caller who has found no value, and waits for a lock, takes only a fresh one.
  const atFirst = contentsFor(time, read, read.began)
  if (lock && (typeof atFirst === "string" || !atFirst.every(isKept))) return undefined
  const contents = contentsFor(time, read, load.madeAt)
  return typeof contents !== "string" && contents.every(isKept)
    ? ["R12, a wait in spite of a stale value", `#${contents[0]?.value.id} was kept`]
    : undefined
}

/** L15: a cached resolver shares a load only among the requests of one batch. */
const unsharedRequest = (time: Timeline, read: Read, load: Value): Objection => {
  // A caller with a timeout runs in a fiber of its own, which is no part of a traversal's batch.
  if (read.isNested || read.began - read.step.at >= 0.01 || read.step.givesUpAfter !== undefined) return undefined
  // Behind a wrapper, only callers with the same services form a batch, and each transaction adds a service.
  if (read.by.isWrapped && read.step.actions.some((action) => action.do === "transaction")) return undefined
  const twin = time.history.values.find(
    ({ entry, id, read: theirs }) =>
      id < load.id &&
      entry === read.entry &&
      theirs?.way === "resolve" &&
      theirs.step === read.step &&
      theirs.namespace === read.namespace &&
      !theirs.isNested
  )
  return twin?.isAbandoned === false
    ? ["R10, a load that is not shared", `its batch was loading #${twin.id}`]
    : undefined
}

const isReload = (one: Value) => one.read?.got.some((got) => got !== one && got.ended < one.askedAt) === true

/** L2: in `together`, a load's lookup counts from the group's start, but sees its own client's writes at once. */
const hasOldVersions = (time: Timeline, value: Value, until: number) =>
  value.by.isConsistent &&
  value.read?.isNested === false &&
  threats(time, { value, since: value.read.countsFrom - 2 }, until).some(({ by }) => by !== value.by)

/** Why a load should not have begun beside another one of its key, or so soon after it. */
const secondLoad = (time: Timeline, read: Read, load: Value, other: Value): Objection => {
  const { by, entry, step } = read
  const { read: theirs } = other
  const until = load.madeAt
  if (theirs === undefined || other.entry !== entry || other.madeAt >= until || other.isUncommitted) return undefined
  // L6, L15: each version loads for itself, and so does a resolver.
  if (other.version !== read.version || theirs.way === "resolve") return undefined
  // L22: a common value that is made of a tenant's entry is not shared, and those who have waited for it load at once.
  const isWaitedFor = (one: Value) =>
    read.asked.includes(one.entry) && one.madeAt < until && time.storedBy(one) > read.began
  if (time.history.values.some((one) => isWaitedFor(one) && isPrivate(one, "some"))) return undefined
  // L21: a load whose tags are hidden is not shared.
  if (time.hidesForOtherTenant(by, entry, theirs.began, until)) return undefined
  const isThreatened = (value: Value) => threats(time, { value, since: value.askedAt - 2 }, until).length > 0
  // L2: callers who come after a write do not get the value of a load from before it.
  if (isThreatened(other) || isThreatened(load) || ofNamedTags(time, other, read, until).length > 0) return undefined
  if (hasOldVersions(time, other, until) || hasLateTag(time, other)) return undefined
  // L32: a caller who comes when the value is stored finds that it lacks a tag.
  if (lacksTags(other, read) && other.ended < until) return undefined
  // L3, L6, L7: a third load may have been stored first, and have ended since, be of another version, or be hidden by a
  // miss that a near cache holds.
  const isOvertaken = time.history.values.some(
    (rival) =>
      rival !== other &&
      rival !== load &&
      rival.entry === entry &&
      rival.madeAt < until &&
      time.storedBy(rival) > startOf(time, other) &&
      (rival.version !== read.version ||
        isThreatened(rival) ||
        hasOldVersions(time, rival, until) ||
        freshUntil(time, rival, read) < until ||
        mayBeLate(time, rival, read))
  )
  if (isOvertaken) return undefined

  const isSameClient = other.by === by && (!by.isPerRequest || theirs.step === step)
  const isUndisturbed =
    time.isCalm(by, read, theirs.began - latenessOf(by), until) && time.isCalm(other.by, read, theirs.began, until)
  // L12: in an outage, lookups fail at different times, so only callers that ask together, before the load begins, are
  // sure to share it.
  const isTogether = theirs.step === step && read.began < other.madeAt && !read.isNested && !theirs.isNested
  const isMet = isUndisturbed || isTogether
  // L8: the first caller was interrupted. L10: its load takes long.
  const isGivenUp = other.isAbandoned || until > other.askedAt + (isReload(other) ? reloadPatience : loadPatience - 1)
  // L8: `getOrElse` and `getOrElseMany` do not share a failure or an absence, and with a lock nobody need.
  const isShareable = !isGivenUp && (other.kind === "value" || (theirs.way === read.way && !entry.options.lock))
  // L1: a load that stores nothing may end while the next caller is still looking the key up, which includes the wait
  // for a slow confirmation.
  const isStalled = by.isConsistent && time.stalls(by, read.began, other.ended).length > 0
  const lookup = freshUntil(time, other, read) > until ? 0 : isStalled ? Infinity : time.margin(by, read.began) / 4
  if (isSameClient && isMet && isShareable && read.began + lookup < other.ended)
    return ["R10, a load that is not shared", `the same client was loading #${other.id}`]

  // L14: a lock is waited for during five seconds, and held for ten.
  const isLocked = entry.options.lock && until < other.ended && until - read.began < 4000 && until - theirs.began < 9000
  if (isLocked && isUndisturbed) return ["R11, a load in spite of the lock", `another client was loading #${other.id}`]

  // R12: a write of the key ends the pause, and a near cache may show another client's write late.
  const isSeenLate = (change: Change) =>
    change.entry === entry &&
    change.by?.client !== by.client &&
    change.began < until &&
    time.heardBy(by, change.ended) > theirs.began
  if (by.nearCaches.length > 0 && time.history.changes.some(isSeenLate)) return undefined
  const hasFailed = other.kind === "failure" && !other.isAbandoned && isReload(other)
  const isTooSoon = until < other.ended + (entry.options.reloadBackoff ?? shortestBackoff) - 1
  return isSameClient && isUndisturbed && hasFailed && isTooSoon && isReload(load) && !read.isNested
    ? ["R12, a reload without a pause", `the reload #${other.id} had just failed`]
    : undefined
}

/** L22: whether a value's caller has waited for a private load, and then loaded beside this read, heeding no lock. */
const isLoadedBeside = (time: Timeline, read: Read, value: Value): boolean =>
  value.madeAt > read.began &&
  time.history.values.some(
    (one) =>
      one.entry === value.entry &&
      one.madeAt < value.madeAt &&
      time.storedBy(one) > (value.read?.began ?? Infinity) &&
      isPrivate(one, "some")
  )

/** Why a read should have done without its load, or without its miss. */
const waste = (time: Timeline, read: Read, load: Value | undefined): Objection => {
  const until = load?.madeAt ?? read.ended
  if (excuseForMiss(time, read, until) === undefined) {
    const contents = contentsFor(time, read, until)
    if (typeof contents !== "string" && contents.some(({ value }) => isLoadedBeside(time, read, value)))
      return undefined
    if (typeof contents !== "string" && contents.every(({ value }) => value.isWritten))
      return ["R9, a written value that is lost", `#${contents[0]?.value.id} was written`]
    return [`R9, a ${load === undefined ? "miss" : "load"} of a stored value`, "a value was stored"]
  }
  if (load === undefined) return undefined
  if (read.way === "resolve") return unsharedRequest(time, read, load)
  const seconds = time.history.values.map((other) => secondLoad(time, read, load, other))
  return [needlessWait(time, read, load), ...seconds].find((found) => found !== undefined)
}

export const needlessLoads = (time: Timeline): ReadonlyArray<Finding> =>
  time.history.reads.flatMap((read) => {
    const load = time.history.values.find((value) => value.read === read)
    // R7, R19: in a transaction and without a cache, every read loads.
    if (
      read.isInTransaction ||
      time.history.program.server.kind === "off" ||
      (load === undefined && read.outcome !== "miss")
    )
      return []
    const found = waste(time, read, load)
    const what = load === undefined ? "missed" : `loaded #${load.id}`
    return found === undefined ? [] : { rule: found[0], detail: `${shown(read)} ${what}, but ${found[1]}` }
  })
