/** The judge of R16: a read of a `GhostDB.store` does not fail for the cache, or show it, or wait long for it. */
import type { Read } from "../History.ts"
import { type Finding, shown } from "./Finding.ts"
import type { Timeline } from "./Timeline.ts"

/** A lock is held for so long at most (L14). */
const lease = 10_000

/** A request whose connection is refused or reset is tried again for about so long. */
const retries = 150

/** A read without a `readTimeout` waits so long for a silent channel (R16). */
const channelTimeout = 500

/** A read asks for at most so many confirmations in a row: for its entry, for tags, and for both again after a wait. */
const confirmations = 4

/** The time of a read in which no load of its keys was running, and its process was not paused. */
const waitOf = ({ history: { program, values } }: Timeline, { asked, began, by, ended }: Read): number => {
  const busy = [
    ...values.flatMap((one) =>
      one.read !== undefined && asked.includes(one.entry) && one.by.client === by.client
        ? { from: one.declaredAt ?? one.madeAt, until: one.ended }
        : []
    ),
    ...program.troubles.flatMap((one) => (one.is === "pause" ? { from: one.at, until: one.at + one.lasts } : []))
  ]
  let [wait, since] = [0, began]
  for (const { from, until } of busy.filter(({ from }) => from < ended).sort((a, b) => a.from - b.from)) {
    wait += Math.max(0, from - since)
    since = Math.max(since, until)
  }
  return wait + Math.max(0, ended - since)
}

/** Whether an earlier read of the same client has waited out its timeout for the only server, which is still silent. */
const isKnownSilent = (time: Timeline, read: Read, timeout: number): boolean => {
  const { program, reads } = time.history
  if (
    program.server.isCluster ||
    read.by.isPerRequest ||
    time.troubles(read.by, read, read.began, read.ended).length > 1
  )
    return false
  return program.troubles.some(
    (cut) =>
      cut.is === "cut" &&
      cut.client % program.clients.length === read.by.client &&
      read.began < cut.at + cut.lasts &&
      reads.some(
        (one) =>
          one.by === read.by &&
          one.entry === read.entry &&
          cut.at < one.began &&
          one.ended < read.began &&
          one.outcome !== "unknown" &&
          !one.step.isBatched &&
          waitOf(time, one) > 0.8 * timeout
      )
  )
}

/** How long a read may wait for servers. */
const patienceOf = (time: Timeline, read: Read): number => {
  const { asked, began, by, ended, entry, step } = read
  const { program, reads } = time.history
  const { lock, readTimeout } = entry.options
  // R16: the callers of a batched traversal wait for each other.
  if (step.isBatched) return Infinity
  // R11: it may have waited for a lock, also for one that its holder could not release.
  const mayHold = (one: Read) =>
    one.asked !== asked && asked.includes(one.entry) && one.began < ended && began < one.ended + lease
  if (lock && read.way !== "look" && reads.some(mayHold)) return Infinity
  const roundTrips = 2 * Math.max(time.margin(by, began), time.margin(by, ended))
  // R16: each server has a timeout of its own.
  const silences = time
    .troubles(by, read, began, ended)
    .reduce((sum, { strikes }) => sum + (program.server.isCluster && strikes === undefined ? 3 : 1), 0)
  // R16: so has the channel of a consistent near cache, which a trouble of any server may silence.
  const asks = by.nearCaches.some(({ consistent }) => consistent)
  const stalls = asks ? [...time.stalls(by, began, ended), ...time.troubles(by, {}, began, ended)] : []
  // On Redis, a confirmation begins only when the one before it has ended.
  const replies = program.server.kind === "redis" ? 2 * confirmations : confirmations
  const forChannel = stalls.reduce(
    (sum, one) => sum + ("delay" in one && one.delay ? replies * one.delay : (readTimeout ?? channelTimeout)),
    0
  )
  if (silences === 0) return stalls.length === 0 ? Infinity : roundTrips + forChannel
  if (readTimeout === undefined) return Infinity
  return roundTrips + forChannel + (isKnownSilent(time, read, readTimeout) ? 0 : silences * (readTimeout + retries))
}

export const unsafeReads = (time: Timeline): ReadonlyArray<Finding> => [
  ...time.history.mishaps
    .filter(({ readOf }) => readOf?.isNamed && readOf.onOutage === undefined)
    .map(({ what }) => ({ rule: "R16, a read that fails", detail: what })),
  ...time.history.reads.flatMap((read) => {
    if (read.hasExtraColumn && read.entry.options.isNamed)
      return {
        rule: "R16, a miss that differs from a hit",
        detail: `${shown(read)} got a column that the schema lacks`
      }
    if (read.ended === Infinity || waitOf(time, read) <= patienceOf(time, read)) return []
    return { rule: "R16, a long wait", detail: `${shown(read)} has waited for ${waitOf(time, read).toFixed(0)} ms` }
  })
]
