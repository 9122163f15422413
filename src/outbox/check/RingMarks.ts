/**
 * The marks by which a change of the nodes invalidates declared tables. A mark's value is a stored format:
 * `<ring's id>@<time>` says that the table was invalidated on that ring, at that time or later.
 *
 * A process that gets a new list needs an invalidation on the new ring that is later than its own last `TagActivity` of
 * the table. So the first process to follow invalidates all tables, and each later one only those that it has used in
 * that way since. A process that starts compares only the ring.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.js"
import * as TagActivity from "../../cache/tags/TagActivity.js"
import type { ClientContext } from "../../core/backend/ClientContext.js"
import * as ReservedKeys from "../../core/backend/ReservedKeys.js"
import type { RingChange } from "../../core/backend/RingChanges.js"
import { type Mark, matches } from "./Mark.js"

/** The clocks of two processes may differ by this many milliseconds. */
const clockTolerance = 5000

/** The methods take the keys of the tables' tags. */
export interface RingMarks {
  readonly of: (tagKeys: ReadonlyArray<string>) => ReadonlyArray<Mark>
  /** Takes over the cache's values that match, so that this process records no invalidation that it has not made. */
  readonly adopt: (stored: ReadonlyMap<string, unknown>) => void
  /** Reports that tables need no further invalidation for the current ring. */
  readonly settled: (tagKeys: ReadonlyArray<string>) => void
}

interface Table {
  readonly key: string
  /** The time in its mark, which is 0 if no invalidation is known. */
  invalidatedAt: number
  /**
   * The time of its last activity, or of the last change of the list. The latter rules out a mark that a node has kept
   * from an earlier use of the same ring.
   */
  activeAt: number
  /** After a change of the list, the table needs an invalidation later than this. */
  neededAfter: number | undefined
}

const parse = (value: unknown) => {
  const [ring, time] = String(value).split("@")
  return { ring, time: Number(time) }
}

const nameOf = (tagKey: string) => TableTagPrefix.tableOf(ReservedKeys.tagOf(tagKey))

const none: RingMarks = { of: () => [], adopt: () => {}, settled: () => {} }

/** Follows the client's list until the scope closes, and calls `onChange` when the marks must be compared again. */
export const make = Effect.fnUntraced(function* (
  context: ClientContext,
  allTagKeys: ReadonlyArray<string>,
  onChange: () => void
): Effect.fn.Return<RingMarks, never, Scope.Scope> {
  const { ringChanges } = context
  if (ringChanges === undefined) return none
  const clock = yield* Effect.clock
  let ring = ringChanges.id()
  const tables = new Map<string | undefined, Table>()
  for (const name of allTagKeys.flatMap((key) => nameOf(key) ?? [])) {
    const key = ReservedKeys.ofOutbox(`ring/${TableTagPrefix.prefix}${name}`)
    tables.set(name, { key, invalidatedAt: 0, activeAt: clock.unsafeCurrentTimeMillis(), neededAfter: undefined })
  }
  const tablesOf = (tagKeys: ReadonlyArray<string>) =>
    [...new Set(tagKeys.map(nameOf))].flatMap((name) => tables.get(name) ?? [])

  const markOf = ({ invalidatedAt, key, neededAfter }: Table): Mark => ({
    key,
    value: `${ring}@${invalidatedAt}`,
    accepts: (earlier) => {
      // COMPAT(0.9.0, data): That release stores no such mark, and its entries stay valid.
      if (earlier === undefined) return neededAfter === undefined
      const stored = parse(earlier)
      return stored.ring === ring && stored.time > (neededAfter ?? -Infinity)
    }
  })

  const onActivity: TagActivity.Listener = (tagKeys) => {
    for (const table of tablesOf(tagKeys)) table.activeAt = clock.unsafeCurrentTimeMillis()
  }
  const onRingChange = (change: RingChange) => {
    const now = clock.unsafeCurrentTimeMillis()
    ring = ringChanges.id()
    for (const table of change === "first" ? [] : tables.values()) {
      // While the nodes stay the same, a near cache keeps the versions that it has from their former owners.
      const neededAfter = change === "replicas" ? Infinity : table.activeAt + clockTolerance
      Object.assign(table, { invalidatedAt: now, activeAt: now, neededAfter })
    }
    onChange()
  }
  const listen = <A>(listeners: Set<A>, listener: A) =>
    Effect.acquireRelease(
      Effect.sync(() => listeners.add(listener)),
      () => Effect.sync(() => listeners.delete(listener))
    )
  yield* listen(TagActivity.listenersOf(context), onActivity)
  yield* listen(ringChanges.listeners, onRingChange)

  return {
    of: (tagKeys) => tablesOf(tagKeys).map(markOf),
    adopt: (stored) => {
      for (const table of tables.values()) {
        const value = stored.get(table.key)
        if (value !== undefined && matches(markOf(table), value)) table.invalidatedAt = parse(value).time
      }
    },
    settled: (tagKeys) => {
      for (const table of tablesOf(tagKeys)) table.neededAfter = undefined
    }
  }
})
