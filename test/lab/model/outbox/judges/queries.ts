/** Which entry the read of a query uses, and whether it may refuse that entry for its declaration. */
import type { Read } from "../History.ts"
import { namedSources } from "../Program.ts"
import type { Timeline } from "./Timeline.ts"

/** A channel is opened, and a tag's version is written and reported, within this time. */
export const settling = 50

/**
 * Whether a read uses its process's own value or the shared entry. A local query takes the shared path inside a load,
 * and may do so while it gets no confirmation, or while Redis lacks the marker of local values.
 */
export const pathOf = (
  timeline: Timeline,
  { began, ended, isInLoad, life, store }: Read
): "local" | "shared" | "either" => {
  const { flushes, program } = timeline.history
  const { near } = timeline.planOf(life.process)
  if (!program.stores[store]?.query?.isLocal || isInLoad || !(near?.listens && near.consistent)) return "shared"
  const isFlushed = flushes.some((flush) => flush.began < ended && began < flush.ended + settling)
  return isFlushed || began < life.started + settling || timeline.mayBeDeaf(life.process, began, ended)
    ? "either"
    : "local"
}

/** Whether two reads of one key may use the same entry. Each process has its own local values. */
export const mayMeet = (timeline: Timeline, one: Read, other: Read): boolean => {
  const paths = [pathOf(timeline, one), pathOf(timeline, other)]
  return !paths.includes("local") || (!paths.includes("shared") && one.life === other.life)
}

/** Whether the query of a read may name rows that the query of an earlier read has not. */
export const declaresMore = (timeline: Timeline, read: Read, earlier: Read): boolean => {
  const store = timeline.history.program.stores[read.store]
  if (store?.query === undefined) return false
  // L23: a column that the process has not declared stands for the whole table.
  const isWider = ({ life }: Read) =>
    timeline.planOf(life.process).isEarlier === true && namedSources(store).some(({ by }) => by && by !== "id")
  return read.isMisdeclared !== earlier.isMisdeclared || (isWider(read) && !isWider(earlier))
}
