/**
 * Lets a later removal end only loaded values of plain JSON, which does not show whether it was loaded or put. A
 * **watch** is a server's token for a conditional write, which only a put or an add voids:
 *
 * 1. A key is removed, and a watch is taken while it is empty.
 * 2. A load stores a value there, and the watch holds. If a program puts one instead, the watch is void.
 * 3. The key is removed under the watch, which ends the loaded value, but would leave the put one.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import { announce } from "../../core/backend/Middleware.ts"
import { isBroken } from "../../core/model/Fence.ts"
import * as Fill from "../flight/Fill.ts"

/** Takes a watch for each key that has just been removed, unless the key has a value again. */
export const take = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
  const located = keys.map((key) => ({ key }))
  const fenced = [...Batch.zip(keys, yield* backend.fences(located, false, { isWatch: true }))].flatMap(
    ([key, fence]) => (fence === undefined || isBroken(fence) ? [] : { key, fence })
  )
  // On Redis, the back end that `takesLeases`, loaded values are flagged, so a watch needs no empty key.
  if (backend.takesLeases?.() === true) return fenced
  const remaining = fenced.map(({ key }) => key)
  const reads = yield* backend.getMany(remaining, { fresh: true, strict: true, holdFor: 0 })
  const isEmpty = reads.map((read) => Result.isSuccess(read) && read.success._tag === "Miss")
  yield* Fill.release(
    backend,
    fenced.filter((_, at) => isEmpty[at] !== true)
  )
  return fenced.filter((_, at) => isEmpty[at])
})

/** Removes the keys whose watches still hold, by a put with a TTL of 0. It first tells the client's write listeners. */
export const remove = (backend: Backend, watched: ReadonlyArray<Fill.Target>, options: WriteOptions) => {
  const [keys, entries] = [watched.map(({ key }) => key), watched.map(({ key }) => ({ key, value: null, ttl: 0 }))]
  return announce(backend.context, keys, undefined, () =>
    Fill.resume(backend, watched, "replace", (fill) => fill.store(entries, options, { holdsWrites: false }))
  )
}
