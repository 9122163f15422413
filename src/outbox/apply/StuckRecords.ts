/**
 * Keeps old values from being served while a table's invalidations are stuck. Triggers write a change record for
 * changed rows, and a record is stuck if the writer's call has returned before the rows' entries were invalidated, or
 * the cache could not be reached. This process's reads that depend on such a table (one of `Outbox.table`) then miss:
 * its tags are listed in `PendingRemovals`, which reads consult. The entries stay in the cache, and the retries are
 * left to the polls.
 *
 * Any process may apply the records, so only the database can tell when that has happened. The question covers only the
 * stuck range of transactions, so that neither an earlier backlog nor later writes prolong the misses.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as PendingRemovals from "../../cache/flight/PendingRemovals.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import type { Query } from "../../tables/connection/Session.ts"
import { isTable } from "../../tables/declare/DeclaredTable.ts"
import { describe, named, type Rule } from "../../tables/declare/Rule.ts"
import * as TableTags from "../../tables/declare/TableTags.ts"
import type { Health } from "../check/Health.ts"
import * as Cursor from "./Cursor.ts"
import type { Unapplied, XidRange } from "./Records.ts"

/** The pause between two queries while records are stuck, in milliseconds. */
const pause = 200

export interface Settings {
  /** The tables and rules of `Outbox.layer`, each with the name of its queue of records. */
  readonly rules: ReadonlyArray<Rule>
  readonly cache: ClientContext
  /** Asks which queues have unapplied records in their ranges. It gives undefined if the server may have changed. */
  readonly unapplied: (ranges: ReadonlyMap<string, XidRange>) => Query<Unapplied | undefined>
  readonly health: Health
}

export interface StuckRecords {
  /**
   * Reports that the records of some transactions are stuck in these queues, or in any queue. A range without `before`
   * has all that have committed so far. The queues of `Outbox.rule` are ignored.
   */
  readonly add: (range: XidRange, queues?: ReadonlyArray<string>) => void
  /** Asks at once whether the stuck records have been applied, if there are any. */
  readonly check: Effect.Effect<void>
}

export const rangeOf = (xids: ReadonlyArray<string>): XidRange => ({
  since: Math.min(...xids.map(Number)),
  before: Math.max(...xids.map(Number)) + 1
})

const endOf = ({ before = Cursor.maxXid }: XidRange) => before

const rangeCovering = (one: XidRange, other = one): XidRange => ({
  since: Math.min(one.since, other.since),
  before: Math.max(endOf(one), endOf(other))
})

export const make = Effect.fnUntraced(function* ({
  cache,
  health,
  rules,
  unapplied
}: Settings): Effect.fn.Return<StuckRecords, never, Scope.Scope> {
  const pendingRemovals = PendingRemovals.of(cache)
  const tables = rules.filter(isTable)
  /**
   * Each `add` replaces a table's state, so that the answer to a query from before it cannot unstick the table. The
   * `sender` is only the handle under which the table's tags are listed in `pendingRemovals`.
   */
  const stuck = new Map<Rule, { range: XidRange; readonly sender: PendingRemovals.Sender }>()
  const hasStuck = yield* Latch.make(false)
  let isClosed = false

  const add: StuckRecords["add"] = (range, queues) => {
    if (isClosed) return
    for (const table of queues === undefined ? tables : named(tables, queues)) {
      const { range: earlier, sender = PendingRemovals.withoutRetries() } = stuck.get(table) ?? {}
      stuck.set(table, { range: rangeCovering(range, earlier), sender })
      for (const key of TableTags.keysOfAllReaders(table)) pendingRemovals.add(key, sender)
      Later.open(hasStuck)
    }
  }

  const remove = (table: Rule, sender: PendingRemovals.Sender) => {
    stuck.delete(table)
    for (const key of TableTags.keysOfAllReaders(table)) pendingRemovals.delete(key, sender)
    // A near cache must ask anew what has changed, since another process may have applied the records meanwhile.
    ReadGroups.restartAll()
  }

  const check = Effect.gen(function* () {
    if (stuck.size === 0) return
    const asked = [...stuck]
    const answer = yield* unapplied(new Map(asked.map(([{ name }, { range }]) => [name, range])))
    if (answer === undefined) return
    for (const [table, state] of asked) {
      if (stuck.get(table) !== state) continue
      const { range, sender } = state
      // The answer covers the transaction ids below `next`, and `rules` has the queues with records left. After a
      // failover, the transactions may have lower ids than their writers expected.
      if (answer.next < range.since) state.range = { since: 0, before: answer.next }
      else if (answer.rules.includes(table.name))
        state.range = { ...range, before: Math.min(endOf(range), answer.next) }
      else remove(table, sender)
    }
  }).pipe(Effect.catchCause((cause) => health.failed("stuck invalidations cannot be checked", cause)))

  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      isClosed = true
      for (const [table, { sender }] of stuck) remove(table, sender)
    })
  )
  yield* Effect.gen(function* () {
    yield* Effect.andThen(hasStuck.await, hasStuck.close)
    while (stuck.size > 0) {
      for (const table of [...stuck.keys()]) {
        yield* health.warn(
          `invalidations for ${describe(table)} are stuck`,
          "this process's reads of it miss until they are applied"
        )
      }
      yield* check
      yield* RealTime.sleep(pause)
    }
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)
  return { add, check }
})
