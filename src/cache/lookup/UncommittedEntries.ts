/** What a read makes of an entry that was put in an untracked transaction. `transactions/Uncommitted.ts` has the rule. */
import type { Backend } from "../../core/backend/Backend.ts"
import * as UncommittedJson from "../context/UncommittedJson.ts"
import type { Found } from "../entry/EntryFormat.ts"
import * as Freshness from "../entry/Freshness.ts"
import * as Uncommitted from "../transactions/Uncommitted.ts"
import type { Call } from "./Call.ts"
import * as Classify from "./Classify.ts"
import { type Miss, type Reply, unusable } from "./Verdict.ts"

/** The mark of an entry whose transaction is not known to have committed. */
export const markOf = ({ context }: Backend, { entry, json, key }: Found): string | undefined => {
  if (entry._tag === "Failure" || entry.success.isLoaded) return undefined
  // Plain JSON is its own value.
  const mark = entry.success.json === json ? UncommittedJson.markOf(context, key, json) : entry.success.uncommitted
  return mark === undefined || Uncommitted.isCommitted(mark) ? undefined : mark
}

/** The miss of a call that must load instead of using an entry. The load does not get it as the previous value either. */
export const missOf = <A, E, R>(call: Call<A, E, R>, reply: Reply): Miss<never> | undefined => {
  const { asked, backend, caller, entries, transaction } = call
  if (reply._tag !== "Found" || asked.way === "get" || entries.isOnlyCopy === true) return undefined
  const mark = markOf(backend, reply)
  if (mark === undefined || (transaction?._tag === "Untracked" && Uncommitted.isOwn(transaction, mark)))
    return undefined
  // The entry stays for as long as a `get` finds it.
  return Freshness.of(reply, caller.clock.currentTimeMillisUnsafe(), Freshness.withoutReloads)._tag === "Fresh"
    ? { ...unusable(reply, "transaction"), keepsEntry: true }
    : unusable(reply, Classify.reasonOfEnded(reply))
}
