/**
 * Reads whose loads are neither stored nor shared: in a transaction, whose rows may never be committed, in an audit,
 * which loads a value again to check the cached one, and wherever the cache cannot be used. These reads join no other
 * load, which may be waiting for the transaction's connection. They run nothing in the background, where it would go on
 * using that connection after the connection has returned to the pool.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Batch from "../../core/backend/Batch.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Entries from "../entry/Entries.ts"
import { type LoadCall, type LookupError, reasonOfEnd } from "../load/LoadSource.ts"
import * as Lookup from "../lookup/Lookup.ts"
import type { Missing } from "../lookup/LookupVerdict.ts"
import { LoadTimeout } from "../options/LoadTimeout.ts"
import * as InTransactions from "./InTransactions.ts"

/** Finds the values of distinct keys, and leaves out those that have none. A stale value is not reloaded. */
export const find = Effect.fnUntraced(function* <A, E, R>(call: LoadCall<A, E, R>, keys: ReadonlyArray<string>) {
  const values = new Map<string, A>()
  const missing: Array<Missing> = []
  const verdicts = yield* Lookup.many(call, keys)
  // Once an audit is known to be inconclusive, the rest of its load is useless, so the load is interrupted.
  if (call.caller.auditing?.load?.isInconclusive === true) return yield* Effect.interrupt
  for (const verdict of verdicts) {
    if ("value" in verdict) values.set(verdict.found.key, verdict.value)
    else if (verdict._tag === "Failure") return yield* Effect.fail<E | LookupError>(verdict.error)
    else if (verdict._tag === "Absence") continue
    else if (verdict.error !== undefined) return yield* Effect.fail<E | LookupError>(verdict.error)
    else missing.push(verdict)
  }
  if (missing[0] === undefined) return values
  yield* Lookup.reportOutages(call, missing)
  yield* InTransactions.warn(call, missing[0].key)
  const loaded = yield* withHardTimeout(call, missing[0].key, load(call, missing))
  return new Map([...loaded, ...values])
})

const load = <A, E, R>(
  call: LoadCall<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<ReadonlyMap<string, A>, E, R> => {
  const { backend, caller, entries, pending, source } = call
  const startedAt = Fibers.now(caller.clock)
  const effect = source.load(missing)
  // If this call runs inside other loads, `pending` stands for them, and `unstored` gives them the effect's tags.
  const counted = Effect.onExit(pending?.unstored(effect) ?? effect, (exit) =>
    Effect.sync(() => {
      const reason = Exit.isSuccess(exit) ? "bypassed" : reasonOfEnd(exit.cause)
      if (reason !== "interrupted")
        call.loaded(missing.length, Fibers.now(caller.clock) - startedAt, Exit.isFailure(exit))
      call.notStored(reason, missing.length)
      call.addNotStoredReason(reason)
      call.answeredBy = undefined
    })
  )
  return Effect.flatMap(counted, (values) => {
    // The outer loads also get the tags that the values' entries would have had.
    for (const [key, value] of values) pending?.loaded(() => call.tagKeysOf(key, [value]))
    // Some stores encode and decode a loaded value, so that a miss gives the same value as a hit.
    const delivered = Effect.forEach(values.values(), (value) => Entries.delivered(backend, entries, value))
    return Effect.map(delivered, (all) => Batch.zip(values.keys(), all))
  })
}

const withHardTimeout = <A, E, R, B>(
  { settings: { hard } }: LoadCall<A, E, R>,
  key: string,
  load: Effect.Effect<B, E, R>
): Effect.Effect<B, E | LoadTimeout, R> =>
  Number.isFinite(hard)
    ? Effect.flatMap(Effect.timeoutOption(load, hard), (loaded) =>
        Option.isSome(loaded) ? Effect.succeed(loaded.value) : Effect.fail(new LoadTimeout({ key, waited: hard }))
      )
    : load
