/**
 * Keeps an entry alive when a table that it has joined changes in other rows. An entry's **tags** name the rows that it
 * depends on, and triggers write a **change record** for each write. A query for todo 7 and its author does not say
 * which author that is. So at first the entry has broad tags: for all authors, or for all that match an equality such
 * as `org = 3`. Only once one of those has changed does a **key lookup** run, a further query that finds the joined
 * rows. Most entries end before that, or join tables that are seldom written, and so never cost a lookup.
 *
 * **A late lookup finds the rows that the entry was made of, if none of the entry's rows has changed in between.** That
 * is known only after a further **confirmation**, the query for new change records. Without it:
 *
 * 1. A cached query reads a todo and its author.
 * 2. The author is renamed. A read gets that record, so the entry needs its lookup.
 * 3. The todo is deleted. That record has not arrived yet.
 * 4. The lookup finds no author, so the entry gets no author's tag, and the rename seems not to concern it.
 * 5. The read is served the old name.
 *
 * An entry is often invalidated by a joined row, and its successor then needs the same lookup. So a lookup's answer is
 * cached in memory too, until a row that the lookup has read changes. If the record of such a change has not arrived
 * yet, the further confirmation brings it, and invalidates the entry that has used the answer.
 *
 * Points in time, such as `asOf`, are the sequence numbers of confirmations.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Memo, Packed } from "../../tables/derive/KeyLookup.ts"
import { limits } from "../../tables/derive/Planner.ts"
import { type Log, tagsOf } from "../log/Log.ts"
import { type DeferredJoins, type Entry, type Memory, tagsOfJoins } from "../memory/Memory.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Tally } from "./Tally.ts"

type CallParts = Pick<AnyCall, "cache" | "memoryKey" | "tally">

const running = new WeakMap<DeferredJoins, Fiber.Fiber<boolean>>()

/** The prefix of lookups' answers in memory. No call's key begins with it, since a key escapes a percent sign. */
export const lookupPrefix = "%!"

/**
 * The cache for one lookup's answer. `answer` is the stored one, unless one of its tags has changed. `keep` stores a
 * new one, unless the rows that it was read from have changed during the lookup, or their triggers do not work.
 */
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

/**
 * Runs an entry's key lookups. If neither the entry's own rows nor the joined ones have changed since `asOf`, the entry
 * gets the tags of the joined rows, and this gives true.
 */
const lookUp = Effect.fnUntraced(function* (
  log: Log,
  memory: Memory,
  tally: Tally,
  memoryKey: string,
  entry: Entry,
  { asOf, joins }: DeferredJoins
): Effect.fn.Return<boolean> {
  const deadline = RealTime.now() + limits.wait
  const joinedTags: Array<string> = []
  for (const join of joins) {
    const lookup = join.lookup.unpack()
    // The entry refers only weakly to the lookup's plan and pool. If one is gone, the join keeps its broad tags.
    if (lookup === undefined) {
      for (const tag of join.tags) joinedTags.push(tag)
      continue
    }
    // A selection describes rows of one table, such as "users with the id 7 or 9". After the deadline, it is as broad
    // as before the lookup. It has no tags if the table's triggers do not work.
    const selections = yield* lookup.run(deadline, /* connectedBy */ undefined, memoOf(log, memory, join.lookup))
    for (const selection of selections) {
      tally.narrowed.addCause(selection)
      for (const tag of tagsOf(log, selection) ?? join.tags) joinedTags.push(tag)
    }
  }
  tally.onLookedUp(tagsOfJoins(joins), [...entry.tags.tags.map(({ plain }) => plain), ...joinedTags])
  const isUnchangedSince = (sequenceNumber: number) => {
    const { history } = memory
    if (history.isUnchangedSince(sequenceNumber, joinedTags))
      return entry.tags.changed === undefined && memory.find(memoryKey) === entry
    tally.onEnded(joinedTags.find((tag) => !history.isUnchangedSince(sequenceNumber, [tag])))
    return false
  }
  if (!isUnchangedSince(asOf)) return false
  // The further confirmation must be sent after now (`tick`). Only the records since the first check are left then.
  const checked = log.follower.position?.sequenceNumber ?? asOf
  if (!(yield* log.confirmations.after(ReadGroups.tick())) || !isUnchangedSince(checked)) return false
  memory.narrow(memoryKey, joinedTags)
  return true
})

/**
 * Replaces an entry's broad tags for its joins by those of the joined rows. It gives false instead if the entry has
 * ended, or may have. All callers of an entry share one lookup, which goes on if they are interrupted.
 */
export const narrowToJoinedRows = ({ cache, memoryKey, tally }: CallParts, entry: Entry): Effect.Effect<boolean> => {
  const [{ log, memory }, { deferred }] = [cache, entry]
  if (log === undefined || deferred === undefined) return Effect.succeed(true)
  return Fiber.join(
    running.getOrInsertComputed(deferred, () => Effect.runFork(lookUp(log, memory, tally, memoryKey, entry, deferred)))
  )
}
