/**
 * A transaction of an SQL client without `Transactions.track`. Nothing tells this package of its rollback, so removals
 * cannot wait for its end. They are sent at once, and repeated after the commit, before which anybody may have cached
 * the old rows again. The repeat removes only values that are known to come from a load.
 */
import * as Effect from "effect/Effect"
import { perOwner, perProcess } from "../../core/model/perProcess.ts"
import * as SqlTransaction from "../../core/runtime/SqlTransaction.ts"
import { Changes } from "../context/Changes.ts"
import * as AfterWrite from "../removals/AfterWrite.ts"
import { type Removal, repeatForLoads } from "../removals/Removals.ts"

export interface Untracked {
  readonly _tag: "Untracked"
  /** This object is the same for all callers in the transaction, and another in each savepoint. */
  readonly id: object
}

/** What a transaction has removed so far. `outermost` is its `id` outside savepoints, once that has been seen. */
interface Removed {
  readonly changes: Changes
  outermost: object | undefined
}

/** By connection, which is all that a transaction visibly shares with its savepoints. */
const removedOn = perProcess("Untracked/removed", () => new WeakMap<object, Removed>())

/**
 * The keys and tags that a transaction has removed so far. After a rollback, they stay with the connection until
 * another transaction is recognized there, which only costs loads.
 */
export const changesOf = ({ id }: Pick<Untracked, "id">): Changes | undefined => {
  const { connection, isOutermost } = SqlTransaction.levelOf(id)
  const removed = removedOn.get(connection)
  if (removed === undefined || !isOutermost) return removed?.changes
  removed.outermost ??= id
  if (removed.outermost === id) return removed.changes
  removedOn.delete(connection)
  return undefined
}

const recordChanges = (id: object, removals: ReadonlyArray<Removal>): void => {
  const { connection, isOutermost } = SqlTransaction.levelOf(id)
  const changes = changesOf({ id }) ?? new Changes()
  if (!removedOn.has(connection)) removedOn.set(connection, { changes, outermost: isOutermost ? id : undefined })
  for (const removal of removals) changes.add(removal)
}

/** The repeats that wait for the commit, by the `id` of a transaction or savepoint. They share one callback. */
const repeatsOf = perOwner<object, Array<Removal>>("Untracked/repeats", () => [])

/**
 * Repeats removals that were just sent, after the commit of each SQL transaction that the caller is in, since the write
 * may have gone to any of their databases.
 */
export const repeatAfterCommit = (removals: ReadonlyArray<Removal>): Effect.Effect<void> =>
  Effect.withFiber((fiber) => {
    // A key of untyped code that is no string has been refused, and has no entry.
    const wanted = removals
      .map((one) => ({ ...one, keys: one.keys.filter((key) => typeof key === "string") }))
      .filter(({ isSentOnce, keys }) => isSentOnce !== true && keys.length > 0)
    const transactions = wanted.length === 0 ? [] : SqlTransaction.allIn(fiber.context)
    if (transactions.length === 0) return Effect.void
    for (const { id } of transactions) recordChanges(id, wanted)
    return Effect.flatMap(Effect.forEach(wanted, repeatForLoads), (own) =>
      Effect.forEach(
        transactions,
        ({ id, afterCommit }) => {
          const repeats = repeatsOf(id)
          const wasEmpty = repeats.length === 0
          for (const repeat of own) repeats.push(repeat)
          return wasEmpty ? afterCommit(Effect.suspend(() => AfterWrite.send(repeats.splice(0)))) : Effect.void
        },
        { discard: true }
      )
    )
  }).pipe(Effect.uninterruptible)
