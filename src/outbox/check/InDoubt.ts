/**
 * Follows the in-doubt transactions: those whose trigger may have failed to write a change record, by which the outbox
 * learns of a changed row. A trigger reports such a loss at once, but the change becomes visible only at its commit, so
 * a load in between caches the old row again. The report does not name its transaction. So every transaction that is
 * open when a check finds it is in doubt, and the tables' cache entries are invalidated whenever one ends.
 *
 * Say a snapshot lists 90 as open and ends at 100, while the ids up to 101 are assigned. Then 90, 100 and 101 are in
 * doubt: a snapshot lists no id beyond the last that has ended. They are exactly the open ids below 102, so only that
 * bound and their count are kept. The count falls whenever one ends. A long transaction only keeps the count above 0.
 */
import * as Effect from "effect/Effect"
import type { Query } from "./LostCommits.ts"

export interface InDoubt {
  /** The first transaction id that was not assigned when the loss was found. */
  readonly below: number
  /** How many lower ids have not ended. It is at least 1. */
  readonly open: number
}

/** `age` counts from the next id that will be assigned, and assigns none. */
const openTransactions = `select next::text, (next + age((next % 4294967296)::text::xid))::text as unused,
    array_to_string(array(select txid_snapshot_xip(snapshot)), ' ') as running
  from txid_current_snapshot() as snapshot, txid_snapshot_xmax(snapshot) as next`

/**
 * Gives the in-doubt transactions of the `loss` that a check has just read from a `server`; undefined if all have
 * ended. The tables must be invalidated after this call, since it omits the transactions that have ended before it.
 */
export type Follow = <E>(query: Query<E>, loss: string, server: string) => Effect.Effect<InDoubt | undefined, E>

/** Makes a {@link Follow}, which sends no more queries once the in-doubt transactions of a loss have ended. */
export const follow = (): Follow => {
  let last: (InDoubt & { readonly loss: string; readonly server: string }) | undefined
  return Effect.fnUntraced(function* (query, loss, server) {
    const known = last?.loss === loss ? last : undefined
    if (known?.open === 0) return undefined
    const [row] = yield* query<Record<"next" | "unused" | "running", string>>(openTransactions)
    // Another server may give the same ids to other transactions.
    const below = known?.server === server ? known.below : Number(row?.unused)
    const listed = (row?.running ?? "").split(" ").filter((xid) => xid !== "" && Number(xid) < below)
    const open = listed.length + Math.max(0, below - Number(row?.next))
    last = { loss, server, below, open }
    return open > 0 ? { below, open } : undefined
  })
}
