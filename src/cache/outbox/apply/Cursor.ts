/**
 * The places at which a queue may still have notes. PostgreSQL keeps deleted notes for as long as any snapshot is open,
 * and a poll that began at the start of the queue would read them all. A note's place is the id of a transaction, so
 * notes can only appear at the places of transactions that had not ended at the last poll.
 */

export interface Cursor {
  /** The cursor covers all places from this place on. */
  readonly from: number
  /** Single places before `from`, so that one long transaction does not hold the cursor back. */
  readonly open: ReadonlyArray<number>
}

/** The transactions that had not ended: the ids in `running`, and all ids from `next` on. */
export interface Snapshot {
  readonly next: number
  readonly running: ReadonlyArray<number>
}

/** The highest possible place. */
export const last = Number.MAX_SAFE_INTEGER

export const start: Cursor = { from: 0, open: [] }

/** The part of a cursor from `place` on. */
export const since = ({ from, open }: Cursor, place: number): Cursor => ({
  from: Math.max(from, place),
  open: open.filter((other) => other >= place)
})

export const equals = (one: Cursor, other: Cursor): boolean =>
  one.from === other.from && one.open.join() === other.open.join()

export const rangesOf = ({ from, open }: Cursor): ReadonlyArray<readonly [low: number, high: number]> => [
  ...open.map((place) => [place, place] as const),
  [from, last]
]

/** The cursor after a query that has seen all notes. `found` has the places of these notes. */
export const only = ({ next, running }: Snapshot, found: ReadonlyArray<number>): Cursor => ({
  from: next,
  open: [...new Set([...found, ...running])].filter((place) => place < next)
})

/** A cursor that covers the places of all the given cursors, which may be none, and all places after a snapshot. */
export const union = ({ next }: Snapshot, cursors: ReadonlyArray<Cursor>): Cursor =>
  only(
    { next: Math.min(next, ...cursors.map(({ from }) => from)), running: [] },
    cursors.flatMap(({ open }) => open)
  )

/** The cursor after a poll. `found` has the first place of each range that had a note in the snapshot. */
export const advance = (cursor: Cursor, { next, running }: Snapshot, found: ReadonlyArray<number>): Cursor =>
  only({ next: Math.min(next, ...found.filter((place) => place >= cursor.from)), running }, found)
