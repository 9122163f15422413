/** Settles the notes that polls and waiting writers take: those of a peek, or a batch of one lane. */
import * as Effect from "effect/Effect"
import type { Query } from "../connection/Session.js"
import type { AppliedNotes } from "./AppliedNotes.js"
import type { Target } from "./Apply.js"
import type { PendingLane } from "./Lanes.js"
import { batchSize } from "./Leases.js"
import { LocalLeases } from "./LocalLeases.js"
import type * as Notes from "./Notes.js"
import * as Settle from "./Settle.js"

export interface Settings extends Omit<Settle.Settings, "notes" | "remove"> {
  readonly applied: AppliedNotes
  readonly targets: ReadonlyArray<Target>
  readonly notes: () => Notes.Notes
}

export interface BatchResult extends Settle.Settled {
  /** Whether more notes are likely to wait. */
  readonly isFull: boolean
  /** Whether some notes wait for the notes of an earlier rule. */
  readonly isBlocked: boolean
}

export interface Batches {
  /** Settles the notes that a peek has taken. With `deletesLater`, it returns when the cache has confirmed them. */
  readonly ofPeek: (taken: Notes.PeekResult["taken"], deletesLater: boolean) => Query<Settle.Settled>
  /** Takes and settles one batch of a lane's notes. With `before`, it takes only those of lower transaction ids. */
  readonly ofLane: (found: PendingLane, before?: number) => Query<BatchResult>
}

const idle: Settle.Settled = { hasProgressed: false, hasPostponed: false, isContested: false, outage: undefined }

/** Deletes notes, and says whether one that has no lease was contested. */
const deleteNow = (table: Notes.Notes, done: ReadonlyArray<Notes.Taken>): Query<boolean> =>
  done.length === 0
    ? Effect.succeed(false)
    : Effect.map(table.remove(done), (count) => count < done.length && done.some(({ isUnleased }) => isUnleased))

export const make = ({ applied, notes, targets, ...settings }: Settings): Batches => {
  const leases = new LocalLeases()

  /** Settles the notes that this process has not applied before. `remove` gets the others as `known`. */
  const settleOnce = (
    table: Notes.Notes,
    all: ReadonlyArray<Settle.RuleBatch>,
    isUrgent: boolean,
    remove: (done: ReadonlyArray<Notes.Taken>, known: ReadonlyArray<Notes.Taken>) => Query<boolean>
  ): Query<Settle.Settled> => {
    const known = new Set(
      all.flatMap(({ taken, target }) => taken.filter((note) => applied.has(note, target.rule.name)))
    )
    const batches = all
      .map(({ taken, target }) => ({ target, taken: taken.filter((note) => !known.has(note)) }))
      .filter(({ taken }) => taken.length > 0)
    const removeAll = (done: ReadonlyArray<Notes.Taken>) => remove(done, [...known])
    return batches.length === 0
      ? Effect.map(removeAll([]), (isContested) => ({ ...idle, isContested }))
      : Settle.settle({ ...settings, notes: table, remove: removeAll }, batches, isUrgent)
  }

  const ofPeek: Batches["ofPeek"] = (taken, deletesLater) => {
    if (taken.length === 0) return Effect.succeed(idle)
    const table = notes()
    const batches = targets.map((target) => ({ target, taken: taken.filter(({ rule }) => rule === target.rule.name) }))
    return leases.hold(taken, (release) =>
      settleOnce(table, batches, true, (done, known) => {
        applied.remember(done)
        release()
        if (!deletesLater) return deleteNow(table, [...done, ...known])
        // A known note's own delete skips it if this peek has just locked it for its lease.
        return Effect.as(applied.deleteLater([...done, ...known.filter(({ isUnleased }) => !isUnleased)]), false)
      })
    )
  }

  const ofLane = Effect.fnUntraced(function* ({ lane, position }: PendingLane, before?: number) {
    const table = notes()
    const { isBlocked, taken } = yield* table.take(lane, position, before)
    const settled = yield* settleOnce(table, [{ target: lane.target, taken }], !lane.isPostponed, (done, known) =>
      deleteNow(table, [...done, ...known])
    )
    return {
      ...settled,
      isFull: taken.reduce((sum, { rows }) => sum + rows.length, 0) >= batchSize,
      isBlocked: isBlocked || (lane.isPostponed && taken.some(({ isOutOfOrder }) => isOutOfOrder))
    }
  })

  return { ofPeek, ofLane }
}
