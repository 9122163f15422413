/**
 * How a read treats an entry that was put in a transaction which may have rolled back. A put in an **untracked**
 * transaction, whose end this package may not see, is sent at once. Until the commit, its entry has a **flag**, the
 * transaction's id. After the commit, the writer stores the entry again without it. There are two exceptions: on a
 * server without conditional writes, the flag stays and a separate key records the commit, and for plain JSON, which
 * has no room for a flag, only the writer's client knows it.
 *
 * A `get` serves a flagged entry, since it may be the only copy of a counter, unless the user has said that the store
 * holds copies of rows (`areCopies`). A read that can load the value neither serves nor replaces the entry, unless it
 * runs in that very transaction. Flags are ignored if the store's values live only in the cache (`isOnlyCopy`).
 */
import * as Effect from "effect/Effect"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as UncommittedJson from "../context/UncommittedJson.ts"
import type { Found } from "../entry/EntryFormat.ts"
import * as Freshness from "../entry/Freshness.ts"
import * as Uncommitted from "../transactions/Uncommitted.ts"
import type { Call } from "./Call.ts"
import * as Classify from "./Classify.ts"
import { type Reply, reasonOfEnded, unusable, type Verdict } from "./LookupVerdict.ts"

/** The flag of an entry whose transaction is not known to have committed. */
export const flagOf = ({ context }: Backend, { entry, json, key }: Found): string | undefined => {
  if (entry._tag === "Failure" || entry.success.isLoaded) return undefined
  const flag = entry.success.uncommitted ?? UncommittedJson.flagOf(context, key, json)
  return flag === undefined || Uncommitted.isCommitted(flag) ? undefined : flag
}

/** The verdict for another transaction's flagged entry, or undefined if the reply needs no special treatment. */
export const verdictOf = <A, E, R>(
  call: Call<A, E, R>,
  reply: Reply
): Effect.Effect<Verdict<A, E>, never, R> | undefined => {
  const { asked, backend, caller, entries } = call
  const servesFlagged = asked.method === "get" && entries.areCopies !== true
  // A `get` inside a load is served too, but still looks for the commit. `Lookup.inheritedFrom` then asks `flagOf`
  // again, and keeps that load's value from being cached if the entry may yet roll back.
  if (reply._tag !== "Found" || (servesFlagged && caller.loads.length === 0)) return undefined
  const flag = entries.isOnlyCopy === true ? undefined : flagOf(backend, reply)
  if (flag === undefined) return undefined
  // A transaction sees its own entries, whether it runs on Effect's SQL client or directly on a database driver.
  const sqlTransaction = call.transaction?._tag === "Untracked" ? call.transaction.id : undefined
  if (Uncommitted.isOwn({ sql: sqlTransaction, driver: caller.driverTransaction }, flag)) return undefined
  return ofFlagged(call, reply, flag, servesFlagged)
}

/** If the entry's transaction has committed meanwhile, it is judged like any other. */
const ofFlagged = <A, E, R>(call: Call<A, E, R>, found: Found, flag: string, servesFlagged: boolean) =>
  Effect.flatMap(call.entries.format.hasEnvelope ? readCommit(call.backend, flag) : Effect.void, () =>
    Eager.toEffect(
      servesFlagged || Uncommitted.isCommitted(flag) ? Classify.of(call, found.key, found) : withheld(call, found)
    )
  )

/** Looks for the separate key that records a commit. If it is there, `Uncommitted.isCommitted` says so from now on. */
const readCommit = (backend: Backend, flag: string): Effect.Effect<void> =>
  Effect.match(backend.get(ReservedKeys.commit(flag), { fresh: true }), {
    onFailure: () => undefined,
    onSuccess: (read) => (read._tag === "Hit" ? Uncommitted.recordCommit(flag) : undefined)
  })

/** The load after this miss does not get the entry as its previous value, nor replace it until it has expired. */
const withheld = <A, E, R>({ caller }: Call<A, E, R>, found: Found): Verdict<A, E> =>
  Freshness.of(found, caller.clock.currentTimeMillisUnsafe(), Freshness.withoutReloads)._tag === "Fresh"
    ? { ...unusable(found, "transaction"), keepsEntry: true }
    : unusable(found, reasonOfEnded(found))
