/** All that the judges have to say against a run. They read its history, and know only what the guide promises. */
import type { Finding } from "../../judges/Finding.ts"
import type { History } from "../History.ts"
import { excuseOf, needlessLoads } from "./needlessLoads.ts"
import { oldValues } from "./oldValues.ts"
import { reloads } from "./reloads.ts"
import { Timeline } from "./Timeline.ts"

export const judge = (history: History): ReadonlyArray<Finding> => {
  const { lives, loads, mishaps, reads, waits } = history
  const timeline = new Timeline(history)
  const failed = waits.filter(
    ({ began, ended, hasSucceeded, process }) =>
      !hasSucceeded &&
      timeline.isCalm(process, began, ended) &&
      !lives.some((life) => life.process === process && began < life.ended && life.ended < ended)
  )
  return [
    ...mishaps.map((detail) => ({ rule: "R14, a call that dies or hangs", detail })),
    ...failed.map(({ began, process }) => ({
      rule: "R14, a failure without a trouble",
      detail: `process ${process}'s awaitApplied at ${began.toFixed(1)} has failed`
    })),
    ...reads.flatMap((read) => oldValues(timeline, read)),
    ...loads.flatMap((load) => needlessLoads(timeline, load)),
    ...reloads(timeline)
  ]
}

/** For each hit, the exception that would have excused a load in its place, if any. */
export const excusesOfHits = (history: History): ReadonlyArray<string | undefined> => {
  const timeline = new Timeline(history)
  const loading = new Set(history.loads.map(({ read }) => read))
  return history.reads
    .filter((read) => read.got !== undefined && !loading.has(read))
    .map((read) => excuseOf(timeline, { read, batch: [], parts: [], began: read.ended, ended: read.ended }))
    .map((excuse) => (typeof excuse === "string" ? excuse : undefined))
}
