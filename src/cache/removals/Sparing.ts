/**
 * Sends a removal that is a repeat or a retry. It ends every loaded entry and running load, but spares a value that was
 * written after the original removal, since that may be a session with no other source.
 *
 * No server removes conditionally, but a put with a fence is conditional. So an entry is read under a fence, and unless
 * it is spared, an expired entry takes its place for a second. A put by anybody in between voids the fence.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, KeyResult } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as LaterPuts from "../../core/backend/LaterPuts.ts"
import { announce } from "../../core/backend/Middleware.ts"
import type { Json } from "../../core/model/Json.ts"
import * as Fill from "../flight/Fill.ts"

/** What a removal must know of entries that record when they were written. */
export interface Envelopes {
  /** When the live value under a key was written, or `-Infinity` if the key holds anything else. */
  readonly writtenAt: (json: Json, now: number) => number
  /** Whether anything under a key lacks the mark of a load. */
  readonly holdsWritten: (json: Json) => boolean
  /** An entry that every reader takes for a miss. */
  readonly nothing: Json
}

/** Which written value a removal leaves under a key or a tag. */
export interface Spare {
  /**
   * It was written after this time of `WriteTimes`. That is 0 if the original removal has ended all earlier values, or
   * {@link allWritten}.
   */
  readonly since: number
  /** Without this, a key holds plain JSON, and only this client's own put is spared. */
  readonly envelopes: Envelopes | undefined
}

/** The `since` of a removal that ends only entries with the mark of a load, and leaves a key alone if in doubt. */
export const allWritten = -Infinity

const isSpared = ({ envelopes, since }: Spare, json: Json, now: number): boolean =>
  envelopes !== undefined &&
  (since === allWritten ? envelopes.holdsWritten(json) : envelopes.writtenAt(json, now) > since)

/** What two removals of a key both spare. */
export const common = (one: Spare | undefined, other: Spare | undefined): Spare | undefined =>
  one === undefined || other === undefined || one.envelopes !== other.envelopes
    ? undefined
    : { since: Math.max(one.since, other.since), envelopes: one.envelopes }

/** How often a key is read while others write it. Then it is removed, unless all written values are spared. */
const attempts = 3

type Results = Map<string, KeyResult<unknown>>

/** Makes one attempt. It adds to `results` the keys that are settled, and gives those that were written meanwhile. */
const removeOnce = Effect.fnUntraced(function* (
  backend: Backend,
  fill: Fill.Fill,
  keys: ReadonlyArray<string>,
  spares: ReadonlyMap<string, Spare>,
  results: Results
) {
  const reads = yield* backend.getMany(keys, { fresh: true, strict: true, holdFor: 0 })
  const now = yield* Clock.currentTimeMillis
  const due = [...Batch.zip(keys, reads)].flatMap(([key, read]) => {
    const spare = spares.get(key) ?? { since: Infinity, envelopes: undefined }
    const isSettled =
      Result.isFailure(read) ||
      (read.success._tag === "Hit"
        ? isSpared(spare, read.success.value, now)
        : spare.since === allWritten && !fill.isFenced(key))
    if (isSettled) results.set(key, read)
    return isSettled
      ? []
      : { key, value: spare.envelopes?.nothing, ttl: 1, isEmpty: Result.getOrUndefined(read)?._tag === "Miss" }
  })
  const fenced = due.filter(({ key }) => fill.isFenced(key))
  const stored = fenced.length === 0 ? undefined : yield* fill.store(fenced, { strict: true }, { holdsWrites: false })
  // Without a fence, only `add` is conditional. A wrapper may count or forward removals, so it gets one.
  const empty = due.filter(({ isEmpty, key }) => isEmpty && !fill.isFenced(key) && backend.wrapper === undefined)
  const added =
    empty.length === 0
      ? []
      : yield* backend.add(
          empty.map(({ key, ttl, value }) => ({ key, ttl, value })),
          { strict: true }
        )
  const answers = new Map([
    ...(stored ?? []),
    ...Batch.zip(
      empty.map(({ key }) => key),
      added
    )
  ])
  const [again, unfenced]: [Array<string>, Array<string>] = [[], []]
  for (const { key } of due) {
    const answer = answers.get(key)
    const written = answer && Result.getOrUndefined(answer)
    if (answer !== undefined && written === "STORED") results.set(key, answer)
    // A server that is full stores nothing, but still removes.
    else if (
      written === "REFUSED" ||
      (written === "NOT_STORED" && !fill.isFenced(key)) ||
      (answer === undefined && !fill.isWanted(key))
    )
      again.push(key)
    else unfenced.push(key)
  }
  yield* removeAll(backend, unfenced, results)
  return again
})

const removeAll = (backend: Backend, keys: ReadonlyArray<string>, results: Results): Effect.Effect<void> =>
  keys.length === 0
    ? Effect.void
    : Effect.map(backend.delete(keys, { strict: true }), (answers) => {
        for (const [key, answer] of Batch.zip(keys, answers)) results.set(key, answer)
      })

/** Removes entries, except for the values that `spares` names. It answers in the order of the keys. */
export const remove = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  spares: ReadonlyMap<string, Spare>
) {
  const results: Results = new Map()
  const hasEnvelope = (key: string) => spares.get(key)?.envelopes !== undefined
  const plain = keys.filter((key) => !hasEnvelope(key) && !(spares.has(key) && LaterPuts.has(backend, key)))
  yield* removeAll(backend, plain, results)
  const endsOnlyLoads = (key: string) => spares.get(key)?.since === allWritten
  let open: ReadonlyArray<string> = keys.filter(hasEnvelope)
  for (let attempt = 0; attempt < attempts && open.length > 0; attempt++) {
    const [asked, targets] = [open, open.map((key) => ({ key }))]
    const once = (fill: Fill.Fill) => removeOnce(backend, fill, asked, spares, results)
    // A wrapper may count or forward removals, so it gets a plain one unless that must be conditional.
    open = yield* announce(backend.context, asked, undefined, () =>
      backend.wrapper === undefined || asked.some(endsOnlyLoads)
        ? Fill.run(backend, targets, { kind: "replace", isExact: true }, once)
        : Fill.resume(backend, targets, "replace", once)
    )
  }
  yield* removeAll(
    backend,
    open.filter((key) => !endsOnlyLoads(key)),
    results
  )
  return keys.map((key) => results.get(key) ?? Result.succeed(undefined))
})
