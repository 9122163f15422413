/**
 * Handles a **refill**, a `set` after a miss, that the server has refused because the key was written since the miss.
 * Either value may be the older, so if they differ, neither may stay:
 *
 * | the key now has | it gets |
 * | - | - |
 * | the same value, valid | nothing, or the refill's TTL if that is shorter |
 * | a placeholder for the same value, of the series that the miss found | the value |
 * | any other placeholder for the same value | the next placeholder of that series |
 * | anything else | the first placeholder of a new series |
 *
 * A **placeholder** is a miss. Writing it also makes the server refuse the loads in flight, which may have read what
 * the refused value replaces. The **series** keeps overlapping loads from refusing each other for ever:
 *
 * 1. A and B miss the key, and somebody removes it. A sets `v`, is refused, and begins the series `s`.
 * 2. C misses the key, and finds `s`. B sets `v`, is refused, and continues `s`.
 * 3. C sets `v`, and is refused because of B. But the series is still `s`, so C stores `v` after all.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Fill from "../cache/flight/Fill.ts"
import type { Backend, Entry } from "../core/backend/Backend.ts"
import * as Batch from "../core/backend/Batch.ts"
import * as JsonValue from "../core/model/JsonValue.ts"
import { decode, entryOf, keysOf, placeholderOf, refusedGeneration, type Write } from "./ClearableFormat.ts"
import * as StoreGeneration from "./StoreGeneration.ts"

/**
 * Reads the keys of these writes, and gives the entries that have their write's value. `outlives` says that an entry is
 * valid for longer than the write's TTL.
 */
const findSame = Effect.fnUntraced(function* (backend: Backend, generationKey: string, writes: ReadonlyArray<Write>) {
  const [ofStore, ...reads] = yield* backend.getMany([generationKey, ...keysOf(writes)], { fresh: true })
  const generation =
    ofStore !== undefined && Result.isSuccess(ofStore) ? StoreGeneration.of(ofStore.success) : undefined
  const now = yield* Clock.currentTimeMillis
  return [...Batch.zip(writes, reads)].flatMap(([write, read]) => {
    const found = Result.isSuccess(read) && read.success._tag === "Hit" ? decode(read.success.value) : Option.none()
    if (Option.isNone(found) || !JsonValue.isSame(found.value.value, write.value)) return []
    const left = (found.value.expiresAt ?? Infinity) - now
    const isValid = found.value.generation === generation && left > 0
    const isPlaceholder = found.value.generation === refusedGeneration
    return { ...found.value, write, isPlaceholder, isValid, outlives: isValid && left > write.ttl }
  })
})

type Same = Effect.Success<ReturnType<typeof findSame>>[number]

/** The first three rows of the table: what replaces an entry that has the refused value, if anything does. */
const replacementOf = ({ generation, isPlaceholder, outlives, refusals, write }: Same, now: number): Entry | [] => {
  if (!isPlaceholder) return outlives ? entryOf(write, generation, now) : []
  const { refill } = write
  const isSeriesOfMiss = refill?.series !== undefined && refill.series === refusals?.series
  return isSeriesOfMiss ? entryOf(write, refill.generation, now) : placeholderOf(write, refusals)
}

/** Stores those replacements, unless others write first. `Fill.run` guards the keys, so they are read again in it. */
const replace = (backend: Backend, generationKey: string, writes: ReadonlyArray<Write>, now: number) => {
  const targets = writes.map(({ key }) => ({ key }))
  return Fill.run(backend, targets, { kind: "replace", isExact: true }, (fill) =>
    Effect.flatMap(findSame(backend, generationKey, writes), (same) =>
      fill.store(same.flatMap((one) => replacementOf(one, now)))
    )
  )
}

/** Applies the table to refused writes, and gives the server's last answer for each key that it has tried to write. */
export const settle = Effect.fnUntraced(function* (
  backend: Backend,
  generationKey: string,
  refused: ReadonlyArray<Write>,
  now: number
) {
  const same = yield* findSame(backend, generationKey, refused)
  const toReplace = same.flatMap(({ isPlaceholder, outlives, write }) => (isPlaceholder || outlives ? write : []))
  const answers = new Map(toReplace.length === 0 ? [] : yield* replace(backend, generationKey, toReplace, now))
  const isReplaced = ({ key }: Write) => {
    const answer = answers.get(key)
    return answer !== undefined && Result.getOrUndefined(answer) === "STORED"
  }

  // Where a placeholder could not be replaced, another writer was first. If that one has left the same value, valid or
  // in a newer placeholder, it has already ended the loads in flight.
  const notReplaced = same.filter(({ isPlaceholder, write }) => isPlaceholder && !isReplaced(write))
  const refusalsBefore = new Map(notReplaced.map(({ refusals, write }) => [write, refusals]))
  const reread = refusalsBefore.size === 0 ? [] : yield* findSame(backend, generationKey, [...refusalsBefore.keys()])
  const settledByOthers = reread.filter(
    ({ isPlaceholder, isValid, refusals, write }) =>
      isValid || (isPlaceholder && !Equal.equals(refusals, refusalsBefore.get(write)))
  )

  // The last row of the table. A valid entry whose TTL could not be shortened has been replaced by a later write.
  const settled = new Set([...same.filter(({ isValid }) => isValid), ...settledByOthers].map(({ write }) => write))
  const placeholders = refused.filter((one) => !settled.has(one) && !isReplaced(one)).map((one) => placeholderOf(one))
  return new Map([...answers, ...Batch.zip(keysOf(placeholders), yield* backend.put(placeholders))])
})
