/**
 * Where a queue of notes may still have some. PostgreSQL keeps deleted notes for as long as any snapshot is open, and a
 * poll that began at the start of the queue would read them all. A note's place is the id of a transaction, so notes can
 * only appear at the places of transactions that had not ended at the last poll.
 */

export interface Cursor {
  /** All places from this one on. */
  readonly from: number
  /** Single places before it, so that one long transaction does not hold the cursor back. */
  readonly open: ReadonlyArray<number>
}

/** The transactions that had not ended: those in `running`, and all from `next` on. */
export interface Snapshot {
  readonly next: number
  readonly running: ReadonlyArray<number>
}

/** No place comes after this one. */
export const last = Number.MAX_SAFE_INTEGER

export const start: Cursor = { from: 0, open: [] }

/** The places of a cursor from this one on. */
export const since = ({ from, open }: Cursor, place: number): Cursor => ({
  from: Math.max(from, place),
  open: open.filter((other) => other >= place)
})

export const rangesOf = ({ from, open }: Cursor): ReadonlyArray<readonly [low: number, high: number]> => [
  ...open.map((place) => [place, place] as const),
  [from, last]
]

/** The cursor after a look that has seen all notes, and found them at these places. */
export const only = ({ next, running }: Snapshot, found: ReadonlyArray<number>): Cursor => ({
  from: next,
  open: [...new Set([...found, ...running])].filter((place) => place < next)
})

/** The places that any of the cursors has left. */
export const union = (cursors: ReadonlyArray<Cursor>): Cursor =>
  only(
    { next: Math.min(...cursors.map(({ from }) => from)), running: [] },
    cursors.flatMap(({ open }) => open)
  )

/** The cursor after a poll. `found` has the first place of each range that had a note in the snapshot. */
export const advance = (cursor: Cursor, { next, running }: Snapshot, found: ReadonlyArray<number>): Cursor =>
  only({ next: Math.min(next, ...found.filter((place) => place >= cursor.from)), running }, found)
