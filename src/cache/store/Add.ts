/**
 * A store's `add`, which stores values under keys that have none. The server answers `NOT_STORED` for a key with any
 * entry, even one that `get` takes for a miss, as when it has expired. So such an entry is replaced:
 *
 * 1. Read the key, and go on only if its entry {@link isFree}.
 * 2. Take a **fence**, a token by which the server refuses a write if anybody else has written the key since.
 * 3. Read the key again, and write with the fence, so that no later value is overwritten, such as another `add`'s.
 * 4. If the server answers `REFUSED`, the key was written meanwhile: go back to step 2.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Entry, ReadOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import type { Written } from "../../core/model/Answer.ts"
import type * as Entries from "../entry/Entries.ts"
import type * as Prepare from "../entry/Prepare.ts"
import * as Fill from "../flight/Fill.ts"
import { ManyKeys } from "../lookup/Asked.ts"
import { Call } from "../lookup/Call.ts"
import type { Caller } from "../lookup/Caller.ts"
import * as Lookup from "../lookup/Lookup.ts"
import type { Verdict } from "../lookup/LookupVerdict.ts"
import type { Settings } from "../options/Settings.ts"
import { keysOf, maxAttempts, type Outcome, type put, toResult, write } from "./Writes.ts"

/** One call of `add`. `results` has the outcome of each value so far. */
interface Adding<A, R> {
  readonly backend: Backend
  readonly entries: Entries.Entries<A, R>
  readonly settings: Settings<A>
  readonly caller: Caller
  readonly results: Array<Outcome>
}

/** The values that are still to be stored. `at` is each one's index in `results`. */
type Pending<A> = ReadonlyArray<Prepare.Keyed<A> & Fill.Target & { readonly at: number }>

export const add: typeof put = Effect.fnUntraced(function* (backend, entries, values, settings, caller) {
  const results = yield* write("add", backend, entries, values, settings)
  const { hasEnvelope } = entries.format
  // Plain JSON has no expiry or tags. Only a tenant's is replaced, since a job's write may have invalidated it.
  if (!hasEnvelope && entries.followsOutside !== true) return results.map(toResult)
  // Only values that have met an entry go on, so that a value that cannot be stored at all removes no entry.
  const indexed = values.map((one, at) => ({ ...one, at }))
  const blocked = withAnswer(results, indexed, "NOT_STORED")
  if (blocked.length === 0) return results.map(toResult)
  const adding = { backend, entries, settings, caller, results }
  const free = yield* filterFree(adding, blocked, entries.readOptions)
  let pending: typeof blocked = free.filter(({ found }) => found !== undefined)
  for (let attempt = 0; attempt < maxAttempts && pending.length > 0; attempt++) {
    const asked = pending
    yield* Fill.run(backend, asked, { kind: "replace", isExact: hasEnvelope }, (fill) => replace(adding, asked, fill))
    pending = withAnswer(results, asked, "REFUSED")
  }
  return results.map(toResult)
})

const withAnswer = <A>(results: ReadonlyArray<Outcome>, pending: Pending<A>, answer: Written): Pending<A> =>
  pending.filter(({ at }) => results[at]?._tag === "Success" && results[at].success === answer)

const record = <A>(results: Array<Outcome>, pending: Pending<A>, outcomes: ReadonlyArray<Outcome>): void => {
  for (const [{ at }, outcome] of Batch.zip(pending, outcomes)) results[at] = outcome
}

/**
 * Whether `add` may replace an entry. It must be a miss, but not one that may still be valid for others: as when it
 * does not decode here, or was put under another version of the schema.
 */
const isFree = <A, E>(verdict: Verdict<A, E> | undefined): boolean => {
  if (verdict?._tag !== "Miss" || verdict.reason === "undecodable" || verdict.keepsEntry === true) return false
  const entry = verdict.found && Result.getOrUndefined(verdict.found.entry)
  if (verdict.reason === "version" && entry?.isOfOtherVersion === true) return false
  return (verdict.outage ?? verdict.error) === undefined
}

/** Looks the keys up as `get` does, and returns the free ones. Until they are written, all count as not stored. */
const filterFree = Effect.fnUntraced(function* <A, R>(
  { backend, caller, entries, results }: Adding<A, R>,
  pending: Pending<A>,
  readOptions: ReadOptions
) {
  const access = { backend, entries, caller, transaction: undefined, bypass: undefined, readOptions }
  const verdicts = yield* Lookup.judgeKeys(Call.ofGet(access, new ManyKeys(pending)), keysOf(pending))
  return pending.flatMap((one, i) => {
    const verdict = verdicts[i]
    const error = verdict?._tag === "Miss" && verdict.reason !== "undecodable" && (verdict.outage ?? verdict.error)
    results[one.at] = error ? Result.fail(error) : Result.succeed("NOT_STORED")
    // `origin` tells the fence which entry the read has reached, if a user's wrapper of the client renames keys.
    return verdict?._tag === "Miss" && isFree(verdict) ? { ...one, origin: verdict.origin, found: verdict.found } : []
  })
})

/** Step 3, for the keys whose fences `fill` has taken. */
const replace = Effect.fnUntraced(function* <A, R>(adding: Adding<A, R>, pending: Pending<A>, fill: Fill.Fill) {
  const { backend, entries, results, settings } = adding
  const fenced = pending.filter(({ key }) => fill.isFenced(key))
  if (fenced.length < pending.length)
    yield* removeAndAdd(
      adding,
      pending.filter(({ key }) => !fill.isFenced(key))
    )
  const free = fenced.length === 0 ? [] : yield* filterFree(adding, fenced, { ...entries.readOptions, fresh: true })
  // `given` tells a node that this fenced write stores a user's value, and not a loaded one.
  const store = (all: ReadonlyArray<Entry>) =>
    Effect.map(fill.store(all, { purpose: "given" }), (answers) => [...answers.values()])
  if (free.length > 0) record(results, free, yield* write("add", backend, entries, free, settings, store))
})

/** A server without fences can only remove the entry, so that the first `add` after that wins. */
const removeAndAdd = Effect.fnUntraced(function* <A, R>(adding: Adding<A, R>, pending: Pending<A>) {
  const { backend, entries, results, settings } = adding
  const removed = Batch.zip(pending, yield* backend.delete(keysOf(pending)))
  for (const [{ at }, one] of removed) if (Result.isFailure(one)) results[at] = Result.fail(one.failure)
  const free = withAnswer(results, pending, "NOT_STORED")
  record(results, free, yield* write("add", backend, entries, free, settings))
})
