/**
 * The reference model: what a read may get, and when there may be a load. It knows nothing of fences, versions or
 * flights, only of calls and their times. Each excuse in it cites a number of `src/specification.md`.
 */
import type { History } from "../History.ts"
import type { Finding } from "./Finding.ts"
import { falseAlarms } from "./falseAlarms.ts"
import { falseReports } from "./falseReports.ts"
import { excuseForMiss, needlessLoads } from "./needlessLoads.ts"
import { ends, oldValues } from "./oldValues.ts"
import { reloads } from "./reloads.ts"
import { Timeline } from "./Timeline.ts"
import { unsafeReads } from "./unsafeReads.ts"

/** R14: only an outage lets a call fail, and nothing lets it die or hang. */
const errors = (time: Timeline): ReadonlyArray<Finding> =>
  time.history.mishaps.flatMap(({ began, by, ended, isOutage, what }) =>
    isOutage && !time.isCalm(by, {}, began, ended)
      ? []
      : { rule: isOutage ? "R14, an error without a trouble" : "R14, a defect or a hang", detail: what }
  )

export const judge = (history: History): ReadonlyArray<Finding> => {
  const time = new Timeline(history)
  return [
    ...history.breaches,
    ...[oldValues, falseAlarms, needlessLoads, reloads, errors, unsafeReads, falseReports].flatMap((one) => one(time))
  ]
}

/**
 * Measures how strict the model is. For each read that has got a fresh value without a load, this gives the number of
 * what would have excused a miss in its place, or undefined if that would have been a finding.
 */
export const excusesOfHits = (history: History): ReadonlyArray<string | undefined> => {
  const time = new Timeline(history)
  const { changes, reads, values } = history
  return reads
    .filter((read) => !read.isInTransaction && !values.some((value) => value.read === read))
    .filter(({ began, got }) =>
      got.some(
        (value) =>
          value.ended < began &&
          began < value.ended + value.ttl &&
          !changes.some((change) => change.isDone && change.ended < began && ends(time, change, value))
      )
    )
    .map((read) => excuseForMiss(time, read, read.ended))
}
