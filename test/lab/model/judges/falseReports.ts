/** The judge of R20: what `lookup` may say of its value. */
import type { Read, Report, Value } from "../History.ts"
import { freshUntil, hasLateTag, lacksTags, threats } from "./Contents.ts"
import { type Finding, shown } from "./Finding.ts"
import { dueFor, ends } from "./oldValues.ts"
import { crossesFrom, crossesTo, type Timeline } from "./Timeline.ts"

/** Entries record whole milliseconds. */
const rounding = 2

const isBetween = (millis: number, least: number, most: number) =>
  least - rounding <= millis && millis <= most + rounding

const isOutcomeTrue = (time: Timeline, read: Read, value: Value, { outcome }: Report): boolean => {
  const { began, by, ended } = read
  const storedBy = time.storedBy(value)
  if (outcome === "miss") return value.read === read || began < storedBy
  if (value.read === read) return false
  if (outcome === "stale") {
    const changes = threats(time, { value, since: value.askedAt - rounding }, ended)
    return value.isAbandoned || freshUntil(time, value, read) < ended || changes.some(({ keepsStale }) => keepsStale)
  }
  return (
    began < storedBy + value.ttl + time.margin(by, began) &&
    !time.history.changes.some((change) => dueFor(time, change, read, value) < began && ends(time, change, value))
  )
}

const isAgeTrue = (_: Timeline, { ended }: Read, value: Value, { age, outcome }: Report): boolean => {
  if (outcome === "miss") return age === 0
  if (age === undefined) return !value.entry.options.isNamed
  return isBetween(ended - age, value.askedAt, value.madeAt)
}

const isTimeLeftTrue = (time: Timeline, { ended }: Read, value: Value, { outcome, timeLeft }: Report): boolean => {
  const { expiry, jitter = 0 } = value.entry.options
  if (outcome === "stale") return timeLeft === 0
  if (timeLeft === undefined) return outcome === "miss" || expiry === undefined || value.ttl === Infinity
  // R6: a value that is made of a stale one has no time left.
  const least =
    outcome === "miss" && timeLeft === 0 && value.reads.length > 0
      ? 0
      : value.askedAt + value.ttl * (1 - jitter) - ended
  return isBetween(timeLeft, least, Math.max(0, time.storedBy(value) + value.ttl - ended))
}

const isReasonTrue = (time: Timeline, read: Read, _: Value, { outcome, reason }: Report): boolean => {
  const { began, by, ended, entry, isInTransaction } = read
  const { program, values } = time.history
  if (outcome !== "miss") return reason === undefined
  if (program.server.kind === "off") return reason === "off"
  if (isInTransaction) return reason === "transaction"
  const earlier = values.filter((one) => one.entry === entry && one.askedAt < ended && one.read !== read)
  const mayHold = (one: Value) => one.kind !== "value" || one.version !== read.version
  switch (reason) {
    case "absent":
      return true
    case "expired":
      return earlier.some((one) => freshUntil(time, one, read) < ended)
    case "invalidated":
      // A trouble may hide a tag's version, and a load that has learned its tags too late is invalid from the start.
      if (earlier.some((one) => lacksTags(one, read) || hasLateTag(time, one))) return true
      return earlier.length > 0 && (time.history.changes.length > 0 || program.troubles.length > 0)
    case "version":
    case "negative":
      // R17: a write across the border of a namespace may leave a placeholder behind a wrapper.
      if (
        time.history.changes.some(
          (change) => change.began < ended && (crossesTo(change, entry) || crossesFrom(change, entry))
        )
      )
        return true
      return earlier.some(mayHold) || program.troubles.some(({ is }) => is === "foreign text")
    case "undecodable":
      return program.troubles.some(({ is }) => is === "foreign text")
    case "outage":
      // A caller who shares a load has its leader's reason.
      return !time.isCalm(by, read, Math.min(began, ...earlier.map(({ askedAt }) => askedAt)), ended)
    default:
      return false
  }
}

const isNotStoredTrue = (
  time: Timeline,
  read: Read,
  value: Value,
  { notStored, outcome, timeLeft }: Report
): boolean => {
  if (outcome !== "miss") return notStored === undefined
  if (read.isInTransaction || time.history.program.server.kind === "off") return notStored === "bypassed"
  const isCalm = time.isCalm(value.by, value, value.askedAt, read.ended)
  if (notStored === undefined) return value.ttl > 0 || !isCalm
  if (timeLeft !== undefined) return false
  if (notStored === "ttl" || notStored === "too_large") return value.ttl === 0
  if (notStored === "inner") return value.reads.length > 0
  if (notStored === "overtaken") return !isCalm || time.history.values.length + time.history.changes.length > 1
  return (notStored === "outage" || notStored === "refused") && !isCalm
}

const checks = {
  outcome: isOutcomeTrue,
  age: isAgeTrue,
  timeLeft: isTimeLeftTrue,
  reason: isReasonTrue,
  notStored: isNotStoredTrue
}

export const falseReports = (time: Timeline): ReadonlyArray<Finding> =>
  time.history.reads.flatMap((read) => {
    const [report, value] = [read.report, read.got[0]]
    if (report === undefined || value === undefined) return []
    const detail = `${shown(read)} got #${value.id} with ${JSON.stringify(report)}`
    return Object.entries(checks).flatMap(([member, isTrue]) =>
      isTrue(time, read, value, report) ? [] : { rule: `R20, a false ${member}`, detail }
    )
  })
