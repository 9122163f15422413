/** Judges what a read has got against the rows that the database had: R7, and R8 and R24 with their exceptions. */
import type { Finding } from "../../judges/Finding.ts"
import { type Commit, type Read, type Touch, textOf } from "../History.ts"
import { isSelected, schemaOf, selectionOf, sourcesOf } from "../Program.ts"
import { nameOf, type Timeline, type Watched } from "./Timeline.ts"

export const shown = ({ began, key, life, namespace, store }: Read): string =>
  `process ${life.process}'s read of ${namespace ? `${namespace}/` : ""}s${store}:${key} at ${began.toFixed(1)}`

const ofSource = (timeline: Timeline, read: Read, source: Watched, got: string): ReadonlyArray<Finding> => {
  const table = nameOf(source)
  const selects = isSelected(selectionOf(source, read.key, read.namespace))
  const commits = timeline.history.commits.filter(({ at }) => at < read.ended)
  const states = commits.map(({ rows }) => textOf(rows[table]?.filter(selects) ?? []))
  const detail = `${shown(read)} got ${got || "no row"} of ${table}`
  const last = states.lastIndexOf(got)
  if (last < 0) return [{ rule: "R7, rows that were never committed", detail }]
  const heardBy = (commit: Commit) => {
    const due = Math.min(timeline.due(commit, source, read.life), timeline.flushedBy(commit.at))
    const applied = timeline.heardBy(read.life.process, due)
    return Math.min(applied, timeline.knownSince(commit, source, read))
  }
  // R8: whoever stores the values that a row already has must read them too, unless their note is missing (V17).
  const isRepeated = ({ changed, row, table: of }: Touch) =>
    of === table && changed?.length === 0 && row !== null && selects(row) && !got.includes(textOf([row]))
  const repeats = (commit: Commit, at: number) =>
    commit.touches.some(isRepeated) &&
    commits.slice(last + 1, at).every((earlier) => timeline.isNoted(earlier, table)) &&
    timeline.awaitsEarlierNotes(commit, source)
  const missed = commits.find(
    (commit, at) => at > last && (states[at] !== states[at - 1] || repeats(commit, at)) && heardBy(commit) < read.began
  )
  if (missed === undefined) return []
  const rule = timeline.isNoted(missed, table) ? "R8, an old value" : "R8, an old value after a change without a note"
  return [
    { rule, detail: `${detail}, but the commit at ${missed.at.toFixed(1)} was due at ${heardBy(missed).toFixed(1)}` }
  ]
}

export const oldValues = (timeline: Timeline, read: Read): ReadonlyArray<Finding> => {
  const { loads, program } = timeline.history
  if (read.got === undefined || read.isMisdeclared) return []
  // R7: what a transaction loads by itself is right by definition.
  if (read.isInTransaction) {
    const hasLoaded = loads.some((load) => load.read === read)
    return hasLoaded || (read.isUntracked && timeline.planOf(read.life.process)?.isReleased)
      ? []
      : [{ rule: "R7, a hit in a transaction", detail: `${shown(read)} has not loaded` }]
  }
  const schema = schemaOf(timeline.planOf(read.life.process))
  return sourcesOf(program, read.store).flatMap((source, at) =>
    ofSource(timeline, read, { ...source, schema }, read.got?.[at] ?? "")
  )
}
