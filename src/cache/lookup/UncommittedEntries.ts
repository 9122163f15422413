/**
 * How a read treats an entry that was put in a transaction which may have rolled back. Until the commit, the entry has
 * a **flag**, the transaction's id. A `get` finds it, since it may be the only copy of a counter, unless the store
 * holds copies of rows. A read with a load neither serves nor replaces it, unless it runs in that very transaction.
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
import { type Reply, unusable, type Verdict } from "./LookupVerdict.ts"

/** The flag of an entry whose transaction is not known to have committed. */
export const flagOf = ({ context }: Backend, { entry, json, key }: Found): string | undefined => {
  if (entry._tag === "Failure" || entry.success.isLoaded) return undefined
  const flag = entry.success.uncommitted ?? UncommittedJson.flagOf(context, key, json)
  return flag === undefined || Uncommitted.isCommitted(flag) ? undefined : flag
}

/** The verdict for a flagged entry that concerns the call. It is undefined for any other reply. */
export const verdictOf = <A, E, R>(
  call: Call<A, E, R>,
  reply: Reply
): Effect.Effect<Verdict<A, E>, never, R> | undefined => {
  const { asked, backend, caller, entries } = call
  const servesFlagged = asked.method === "get" && entries.areCopies !== true
  if (reply._tag !== "Found" || (servesFlagged && caller.loads.length === 0)) return undefined
  const flag = entries.isOnlyCopy === true ? undefined : flagOf(backend, reply)
  if (flag === undefined) return undefined
  const sql = call.transaction?._tag === "Untracked" ? call.transaction.id : undefined
  if (Uncommitted.isOwn({ sql, driver: caller.driverTransaction }, flag)) return undefined
  return ofFlagged(call, reply, flag, servesFlagged)
}

/** The verdict for another transaction's entry, which may have committed meanwhile. */
const ofFlagged = <A, E, R>(call: Call<A, E, R>, found: Found, flag: string, servesFlagged: boolean) =>
  Effect.flatMap(call.entries.format.hasEnvelope ? readCommit(call.backend, flag) : Effect.void, () =>
    Eager.toEffect(
      servesFlagged || Uncommitted.isCommitted(flag) ? Classify.of(call, found.key, found) : withheld(call, found)
    )
  )

/** On a server without conditional writes, an entry keeps its flag, and a separate key records the commit. */
const readCommit = (backend: Backend, flag: string): Effect.Effect<void> =>
  Effect.match(backend.get(ReservedKeys.commit(flag), { fresh: true }), {
    onFailure: () => undefined,
    onSuccess: (read) => (read._tag === "Hit" ? Uncommitted.recordCommit(flag) : undefined)
  })

/** The entry stays until it expires, and no load gets it as the previous value. */
const withheld = <A, E, R>({ caller }: Call<A, E, R>, found: Found): Verdict<A, E> =>
  Freshness.of(found, caller.clock.currentTimeMillisUnsafe(), Freshness.withoutReloads)._tag === "Fresh"
    ? { ...unusable(found, "transaction"), keepsEntry: true }
    : unusable(found, Classify.reasonOfEnded(found))
