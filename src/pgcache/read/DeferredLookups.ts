/**
 * Keeps an entry alive when a table that it has joined changes in other rows. A **key lookup** is a further query that
 * finds which rows the join leads to, and it runs only once such a table has changed. Until then, the entry depends on
 * all rows of those tables that match its other equalities. Most entries end before that, or join tables that are
 * seldom written, and so never cost a lookup.
 *
 * **A late lookup finds the rows that the entry was made of, if none of the entry's rows has changed in between.** That
 * is known only after a further **confirmation**, the query for new change records. Without one:
 *
 * 1. A cached query reads a todo and its author.
 * 2. The author is renamed, and a read gets that change record.
 * 3. The todo is deleted, so the lookup does not find the author.
 * 4. Without the todo's record, the read would get the old name.
 *
 * An entry is often invalidated by a joined row, and its successor then needs the same lookup. So a lookup's answer is
 * cached in memory too, until the rows change that it was read from. If the record of such a change has not arrived
 * yet, the further confirmation brings it, and invalidates the entry that has used the answer.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Memo, Packed } from "../../tables/derive/KeyLookup.ts"
import { limits } from "../../tables/derive/Planner.ts"
import { type Log, tagsOf } from "../log/Log.ts"
import { type DeferredJoins, type Entry, type Memory, tagsOfJoins } from "../memory/Memory.ts"
import type { Cache } from "./QueryCall.ts"
import type { Tally } from "./Tally.ts"

/** What a key lookup needs of a call: its layer, its key in memory, and its query's statistics. */
interface CallParts {
  readonly cache: Cache
  readonly memoryKey: string
  readonly tally: Tally
}

const running = new WeakMap<DeferredJoins, Fiber.Fiber<boolean>>()

/** No call's key begins with this, since a key escapes a percent sign. */
export const lookupPrefix = "%!"

const memoOf = (log: Log, memory: Memory, { key }: Packed): Memo => {
  const [memoryKey, asOf] = [lookupPrefix + key, log.follower.position?.sequenceNumber ?? 0]
  const known = memory.find(memoryKey)
  return {
    answer: known?.tags.changed === undefined ? known?.content.text : undefined,
    keep: (text, readFrom) => {
      const lists = readFrom.map((rows) => tagsOf(log, rows))
      if (!lists.every((tags) => tags !== undefined)) return
      const tags = [...new Set(lists.flat())]
      if (memory.history.isUnchangedSince(asOf, tags))
        memory.keep(memoryKey, { text, shared: undefined, schema: "", expiresAt: Infinity }, tags)
    }
  }
}

const lookUp = Effect.fnUntraced(function* (
  log: Log,
  memory: Memory,
  tally: Tally,
  memoryKey: string,
  entry: Entry,
  { asOf, joins }: DeferredJoins
): Effect.fn.Return<boolean> {
  const deadline = RealTime.now() + limits.wait
  const found: Array<string> = []
  for (const join of joins) {
    const lookup = join.lookup.unpack()
    if (lookup === undefined) {
      for (const tag of join.tags) found.push(tag)
      continue
    }
    for (const rows of yield* lookup.run(deadline, undefined, memoOf(log, memory, join.lookup))) {
      tally.narrowed.addCause(rows)
      for (const tag of tagsOf(log, rows) ?? join.tags) found.push(tag)
    }
  }
  tally.onLookedUp(tagsOfJoins(joins), [...entry.tags.tags.map(({ plain }) => plain), ...found])
  const isUnchangedSince = (sequenceNumber: number) => {
    const { history } = memory
    if (history.isUnchangedSince(sequenceNumber, found))
      return entry.tags.changed === undefined && memory.find(memoryKey) === entry
    tally.onEnded(found.find((tag) => !history.isUnchangedSince(sequenceNumber, [tag])))
    return false
  }
  if (!isUnchangedSince(asOf)) return false
  // The second check covers only what the first could not.
  const checked = log.follower.position?.sequenceNumber ?? asOf
  if (!(yield* log.confirmations.after(ReadGroups.tick())) || !isUnchangedSince(checked)) return false
  memory.narrow(memoryKey, found)
  return true
})

/**
 * Adds the joined rows to the `tags` of an entry. It gives false instead if the entry has ended, or may have. An entry
 * has one lookup for all callers, which outlasts those that leave.
 */
export const narrow = ({ cache, memoryKey, tally }: CallParts, entry: Entry): Effect.Effect<boolean> => {
  const [{ log, memory }, { deferred }] = [cache, entry]
  if (log === undefined || deferred === undefined) return Effect.succeed(true)
  return Fiber.join(
    running.getOrInsertComputed(deferred, () => Effect.runFork(lookUp(log, memory, tally, memoryKey, entry, deferred)))
  )
}
