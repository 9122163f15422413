/** The judge of R18: an audit raises an alarm only for an entry that has been old for its whole grace. */
import type { Alarm, Difference } from "../History.ts"
import type { Finding } from "./Finding.ts"
import { ends, isOrderly } from "./oldValues.ts"
import type { Timeline } from "./Timeline.ts"

/** Whether an exception to R1, or a slow invalidation, may have left the entry there until the grace was over. */
const mayHaveLasted = (time: Timeline, alarm: Alarm, { at, by, changes, value }: Difference): boolean => {
  const due = at + (value.entry.options.audit ?? 0) - 1
  return (
    due < alarm.at &&
    !changes.some((change) => change.ended < due && isOrderly(time, change, by) && ends(time, change, value))
  )
}

export const falseAlarms = (time: Timeline): ReadonlyArray<Finding> =>
  time.history.alarms
    .filter((alarm) => !alarm.differences.some((difference) => mayHaveLasted(time, alarm, difference)))
    .map(({ at, text }) => ({ rule: "R18, a false alarm", detail: `at ${at.toFixed(1)}: ${text.slice(0, 200)}` }))
