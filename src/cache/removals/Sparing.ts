/**
 * Sends a removal for a second time, after a failure (a **retry**) or to be safe (a **repeat**). It ends every loaded
 * entry and running load, but **spares** a value that was put after the original removal, since that may be a session
 * with no other source.
 *
 * A **fence** is a server's token that any write of its key voids, so a put with a fence and a TTL of 0 is a
 * conditional removal. An entry is read under a fence, and removed under it unless it is spared. Nothing stays in the
 * entry's place, where a later `delete` would take it for a value. A `Fill` holds the fences of some keys, and stores
 * under them. A **wrapper** is a service that a user has written around the client.
 *
 * An **envelope** is an entry with metadata, such as when its value was put, or **written** as opposed to loaded. One
 * key may hold an envelope for each version of a schema. Plain JSON does not even show whether it was loaded, so it
 * needs a **watch**: a fence which only a put or an add voids. So a key that was empty under a watch holds a loaded
 * value or none for as long as the watch holds.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Entry, KeyResult } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as LaterPuts from "../../core/backend/LaterPuts.ts"
import { announce } from "../../core/backend/Middleware.ts"
import { type Fence, isBroken } from "../../core/model/Fence.ts"
import type { Json } from "../../core/model/Json.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as Fill from "../flight/Fill.ts"

/** What a removal must know of entries that record when they were written. */
export interface Envelopes {
  /** When the live value under a key was written, or `-Infinity` if the key holds anything else. */
  readonly writtenAt: (json: Json, now: number) => number
  /** What is left under a key without the entries that are flagged as loaded, if anything. */
  readonly writtenIn: (json: Json) => Json | undefined
  /** When the last entry under a key expires, in milliseconds since 1970. */
  readonly expiryOf: (json: Json) => number
  /** The value of a put with a TTL of 0. Readers take it for a miss, since a wrapper may store it for a second. */
  readonly nothing: Json
}

/** Which written value a removal leaves under a key or a tag. */
export interface Spare {
  /**
   * A value is spared if it was written after this time of `WriteClock`. The time is 0 if the original removal has
   * already ended all earlier values. It may also be {@link allWritten}.
   */
  readonly since: number
  /** Without this, a key holds plain JSON, and only this client's own put is spared, unless there is a `fence`. */
  readonly envelopes: Envelopes | undefined
  /** A watch, taken by {@link watch} after the original removal. While it holds, nobody has put a value. */
  readonly fence?: Fence | undefined
}

/** The `since` of a removal that ends only entries that are flagged as loaded, and leaves a key alone if in doubt. */
export const allWritten = -Infinity

/** What a removal leaves under a key, if anything. */
const sparedIn = ({ envelopes, since }: Spare, json: Json, now: number): Json | undefined => {
  const written = envelopes?.writtenIn(json)
  if (envelopes === undefined || written === undefined) return undefined
  return since === allWritten || envelopes.writtenAt(written, now) > since ? written : undefined
}

/** What two removals of a key both spare. */
export const common = (one: Spare | undefined, other: Spare | undefined): Spare | undefined =>
  one === undefined || other === undefined || one.envelopes !== other.envelopes
    ? undefined
    : { since: Math.max(one.since, other.since), envelopes: one.envelopes, fence: one.fence && other.fence }

/**
 * Whether a removal that spares `one` ends all that a removal which spares `other` would. Never if `one` has a fence:
 * that may be void, and then nothing is removed.
 */
export const covers = (one: Spare | undefined, other: Spare | undefined): boolean =>
  one === undefined || (other !== undefined && one.fence === undefined && one.since >= other.since)

/** How often a key is read while others write it. Then it is removed, unless all written values are spared. */
const attempts = 3

/**
 * Write options for a removal that ends only loaded values. A node may accept a removal on behalf of an unreachable
 * node, and pass it on later. `purpose` makes it spare a put then too. `strict` fails in an outage, never open.
 */
const onlyLoadsOptions = { strict: true, purpose: "sparing" } as const

type Results = Map<string, KeyResult<unknown>>

/** Reads the keys and removes what is not spared. It fills `results`, and gives the keys written meanwhile. */
const removeOnce = Effect.fnUntraced(function* (
  backend: Backend,
  fill: Fill.Fill,
  keys: ReadonlyArray<string>,
  spares: ReadonlyMap<string, Spare>,
  results: Results
) {
  // The read bypasses near caches (`fresh`), and leaves nothing in them (`holdFor`).
  const reads = yield* backend.getMany(keys, { fresh: true, strict: true, holdFor: 0, withTimeLeft: true })
  const now = yield* Clock.currentTimeMillis
  /** The writes to make. `results` gets the answers for the keys that need none. */
  const writes: Array<Entry> = []
  /** The keys that have a spared value beside loaded versions. They are written again, and never deleted. */
  const mixed = new Set<string>()
  const notFound = new Set<string>()
  for (const [key, read] of Batch.zip(keys, reads)) {
    const spare = spares.get(key) ?? { since: Infinity, envelopes: undefined }
    const hit = Result.isSuccess(read) && read.success._tag === "Hit" ? read.success : undefined
    if (hit === undefined) notFound.add(key)
    const spared = hit && sparedIn(spare, hit.value, now)
    // A key is rewritten with only its spared part, or left alone, or else removed by a put with a TTL of 0.
    if (hit !== undefined && spared !== undefined && !JsonValue.isSame(spared, hit.value)) {
      const end = spare.envelopes?.expiryOf(spared) ?? Infinity
      mixed.add(key)
      writes.push({ key, value: spared, ttl: ttlForServer(Math.max(end - now, hit.timeLeft ?? 0)) })
    } else if (Result.isFailure(read) || spared !== undefined) results.set(key, read)
    // Without a fence, a wrapper would get a real `delete`, which could end a value that was put since the read.
    else if (hit === undefined && spare.since === allWritten && !fill.isFenced(key) && backend.wrapper !== undefined)
      results.set(key, read)
    else writes.push({ key, value: spare.envelopes?.nothing, ttl: 0 })
  }
  const conditional = writes.filter(({ key }) => fill.isFenced(key) || mixed.has(key))
  // A mixed key may be written without a fence, so this process's later writes must wait for the answer.
  const holdsWrites = mixed.size > 0
  // A retry (`since` above 0) must also end the values that were put before its first attempt, not only loaded ones.
  const isRetry = conditional.some(({ key }) => (spares.get(key)?.since ?? Infinity) > 0)
  const options = isRetry ? { strict: true } : onlyLoadsOptions
  const stored = conditional.length === 0 ? [] : yield* fill.store(conditional, options, { holdsWrites })
  // An empty key may have a running load. Without a fence, an `add` with a TTL of 0 ends that, and fails if the key was
  // written meanwhile. A wrapper may count or forward removals, so it gets a real `delete` instead.
  const empty = writes.filter(({ key }) => notFound.has(key) && !fill.isFenced(key) && backend.wrapper === undefined)
  const added = empty.length === 0 ? [] : yield* backend.add(empty, { strict: true })
  const answers = new Map([
    ...stored,
    ...Batch.zip(
      empty.map(({ key }) => key),
      added
    )
  ])
  const [toReread, toDelete]: [Array<string>, Array<string>] = [[], []]
  // A key is done if its write went through, or if it is mixed and was not refused. It is read again if it was written
  // meanwhile: the fence was refused, the `add` found a value, or this process wrote it, so that the fill left it out.
  // Any other key gets a plain `delete`.
  for (const { key } of writes) {
    const answer = answers.get(key)
    const written = answer && Result.getOrUndefined(answer)
    if (answer !== undefined && (written === "STORED" || (mixed.has(key) && written !== "REFUSED")))
      results.set(key, answer)
    else if (
      written === "REFUSED" ||
      (written === "NOT_STORED" && !fill.isFenced(key)) ||
      (answer === undefined && !fill.isWanted(key))
    )
      toReread.push(key)
    else toDelete.push(key)
  }
  yield* deletePlainly(backend, toDelete, results)
  return toReread
})

/** Deletes keys whatever they hold, and fills `results`. */
const deletePlainly = (backend: Backend, keys: ReadonlyArray<string>, results: Results): Effect.Effect<void> =>
  keys.length === 0
    ? Effect.void
    : Effect.map(backend.delete(keys, { strict: true }), (answers) => {
        for (const [key, answer] of Batch.zip(keys, answers)) results.set(key, answer)
      })

/** Takes a watch for each key that has just been removed, unless the key has a value again. */
export const watch = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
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

/**
 * Removes the keys whose watches still hold, by a put with a TTL of 0. `announce` first tells the client's listeners of
 * the write, and `Fill.resume` uses the given fences, where `Fill.run` would take new ones.
 */
const removeUnwritten = (backend: Backend, watched: ReadonlyArray<Fill.Target>) => {
  const [keys, entries] = [watched.map(({ key }) => key), watched.map(({ key }) => ({ key, value: null, ttl: 0 }))]
  return announce(backend.context, keys, undefined, () =>
    Fill.resume(backend, watched, "replace", (fill) => fill.store(entries, onlyLoadsOptions, { holdsWrites: false }))
  )
}

/** Removes entries, except for the values that `spares` names. It answers in the order of the keys. */
export const remove = Effect.fnUntraced(function* (
  backend: Backend,
  keys: ReadonlyArray<string>,
  spares: ReadonlyMap<string, Spare>
) {
  const results: Results = new Map()
  const hasEnvelope = (key: string) => spares.get(key)?.envelopes !== undefined
  const endsOnlyLoads = (key: string) => spares.get(key)?.since === allWritten
  const isOwnPut = (key: string) => spares.has(key) && LaterPuts.has(backend, key)
  // A key of plain JSON is deleted, unless this client has put it since the original removal, or only a loaded value
  // may be ended. In that second case it is removed under its watch, if it has one.
  const plain = keys.filter((key) => !hasEnvelope(key) && !endsOnlyLoads(key) && !isOwnPut(key))
  yield* deletePlainly(backend, plain, results)
  const watched = keys.map((key) => ({ key, fence: spares.get(key)?.fence })).filter(({ fence }) => fence !== undefined)
  if (watched.length > 0) for (const [key, result] of yield* removeUnwritten(backend, watched)) results.set(key, result)
  // A key with envelopes is read first, to see what to spare, and read again if somebody writes it meanwhile.
  let remaining: ReadonlyArray<string> = keys.filter(hasEnvelope)
  for (let attempt = 0; attempt < attempts && remaining.length > 0; attempt++) {
    const [asked, targets] = [remaining, remaining.map((key) => ({ key }))]
    const once = (fill: Fill.Fill) => removeOnce(backend, fill, asked, spares, results)
    // `Fill.run` takes fences, and `isExact` lets the server keep the entry meanwhile. `Fill.resume` takes none, so a
    // user's wrapper gets a real `delete`, unless the removal may end only loaded values, and so must be conditional.
    remaining = yield* announce(backend.context, asked, undefined, () =>
      backend.wrapper === undefined || asked.some(endsOnlyLoads)
        ? Fill.run(backend, targets, { kind: "replace", isExact: true }, once)
        : Fill.resume(backend, targets, "replace", once)
    )
  }
  yield* deletePlainly(
    backend,
    remaining.filter((key) => !endsOnlyLoads(key)),
    results
  )
  // A key that was left alone counts as done.
  return keys.map((key) => results.get(key) ?? Result.succeed(undefined))
})
