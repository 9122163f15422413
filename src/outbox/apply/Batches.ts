/** Settles the notes that polls and waiting writers take: those of a peek, or a batch of one lane. */
import * as Effect from "effect/Effect"
import type { Query } from "../connection/Session.js"
import type { Target } from "./Apply.js"
import type { PendingLane } from "./Lanes.js"
import { batchSize } from "./Leases.js"
import type * as Notes from "./Notes.js"
import * as Settle from "./Settle.js"

export interface Settings extends Omit<Settle.Settings, "notes"> {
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
  /** Settles the notes that a peek has taken. */
  readonly ofPeek: (taken: Notes.PeekResult["taken"]) => Query<Settle.Settled>
  /** Takes and settles one batch of a lane's notes. With `before`, it takes only those of lower transaction ids. */
  readonly ofLane: (found: PendingLane, before?: number) => Query<BatchResult>
}

const idle: Settle.Settled = { hasProgressed: false, hasPostponed: false, isContested: false, outage: undefined }

export const make = ({ notes, targets, ...settings }: Settings): Batches => ({
  ofPeek: (taken) => {
    if (taken.length === 0) return Effect.succeed(idle)
    const batches = targets
      .map((target) => ({ target, taken: taken.filter(({ rule }) => rule === target.rule.name) }))
      .filter(({ taken }) => taken.length > 0)
    return Settle.settle({ ...settings, notes: notes() }, batches, true)
  },
  ofLane: Effect.fnUntraced(function* ({ lane, position }: PendingLane, before?: number) {
    const table = notes()
    const { isBlocked, taken } = yield* table.take(lane, position, before)
    const batches = [{ target: lane.target, taken }]
    return {
      ...(taken.length === 0 ? idle : yield* Settle.settle({ ...settings, notes: table }, batches, !lane.isPostponed)),
      isFull: taken.reduce((sum, { rows }) => sum + rows.length, 0) >= batchSize,
      isBlocked: isBlocked || (lane.isPostponed && taken.some(({ isOutOfOrder }) => isOutOfOrder))
    }
  })
})
