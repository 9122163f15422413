/** Replaces a value in the background while it is still served, because it is stale or will soon expire. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type { StoredEntry } from "../entry/EntryFormat.ts"
import type { Joined } from "../flight/Flight.ts"
import * as Lock from "../flight/Lock.ts"
import type { Missing, Verdict } from "../lookup/LookupVerdict.ts"
import * as StoreStats from "../stats/StoreStats.ts"
import * as Warnings from "../Warnings.ts"
import * as Load from "./Load.ts"
import { isNamedFailure, type LoadCall, type Loading, type LoadResult, replacesStale } from "./LoadSource.ts"
import * as ReloadLimit from "./ReloadLimit.ts"
import * as ReloadPauses from "./ReloadPauses.ts"

/**
 * Callers may join a reload while the old value is served, and at least for this many milliseconds. After that they
 * load for themselves, since their own timeouts cannot end a reload that hangs.
 */
const minJoinableFor = 5000

/**
 * Joins this process's running reload of a key, or starts one. `old.previous` is the entry to replace. It gives
 * undefined if the store's limit on concurrent reloads, the option `maxReloads`, holds the reload back.
 */
export const joinOrStart = <A, E, R>(
  call: LoadCall<A, E, R>,
  old: Missing & { readonly previous: StoredEntry }
): Effect.Effect<Joined | undefined, never, R> =>
  call.flights.joinOr(call, old, "refresh", (): Effect.Effect<Joined | undefined, never, R> => {
    const { backend, caller, settings } = call
    const servedFor = old.previous.expiresAt + settings.staleFor - caller.clock.currentTimeMillisUnsafe()
    const [joinableFor, limit] = [Math.max(servedFor, minJoinableFor), Load.backgroundLimit]
    const permit = ReloadLimit.acquire(call, old, Math.min(joinableFor, limit))
    if (permit === undefined) return Effect.succeed(undefined)
    return Load.fork(call, { ...old, isReload: true }, { kind: "refresh", limit, joinableFor }, (one) =>
      // `ready` waits for the call's other keys, so that a batch runs its loader once for them all.
      unlessLocked(call, one, Load.runOne(call, one, { ready: permit.ready })).pipe(
        Effect.tap((result) => report(call, one.key, result)),
        Effect.onExit((exit) =>
          Effect.sync(() => permit.release(Exit.isFailure(exit) || ReloadPauses.hasFailed(backend.context, one)))
        )
      )
    )
  })

/** Runs `compute`, unless another process holds the key's lock, or has replaced the value already. */
const unlessLocked = <A, E, R>(
  call: LoadCall<A, E, R>,
  { key, previous }: Loading,
  compute: Effect.Effect<LoadResult<A, E>, never, R>
): Effect.Effect<LoadResult<A, E> | undefined, never, R> => {
  const { backend, settings } = call
  if (settings.lock === undefined) return compute
  // An entry that a second lookup finds under the lock makes the load needless.
  const replacementIn = (verdict: Verdict<A, E>): Option.Option<LoadResult<A, E>> => {
    // If the stored entry must not be overwritten, a loaded value would not be stored anyway.
    if (verdict._tag === "Miss" && verdict.keepsEntry === true) return Option.fromUndefinedOr(verdict.found)
    if (verdict._tag !== "Hit" && verdict._tag !== "Failure") return Option.none()
    const { entry } = verdict.found
    const isNewer = entry._tag === "Success" && entry.success.expiresAt !== previous?.expiresAt
    return isNewer ? Option.some(verdict.found) : Option.none()
  }
  const lookup = Effect.map(Load.lookAgain(call, key), replacementIn)
  return Effect.match(Lock.tryWithLock({ backend, key, options: settings.lock, lookup, compute }), {
    onFailure: (error) => Load.failed<A, E>(error),
    onSuccess: Option.getOrUndefined
  })
}

/** Publishes the event for a reload's result, and warns of a failure that leaves the old value in place. */
const report = <A, E, R>(call: LoadCall<A, E, R>, key: string, result: LoadResult<A, E> | undefined) => {
  if (result?._tag === "Loaded") call.publish("Refreshed", key)
  if (result?._tag !== "Failed") return Effect.void
  call.publish("RefreshFailed", key)
  // The store caches this failure in place of the old value, so callers see the failure themselves.
  if (replacesStale(call, result)) return Effect.void
  const { context } = call.backend
  // Warnings go by the store's name in the statistics. Those names are limited in number, so a program with a store
  // prefix for each user does not flood the log.
  const { store } = StoreStats.of(context, call.entries.name)
  return Warnings.failedRefresh(context, store, result.cause, isNamedFailure(call, result))
}
