/**
 * Removes keys for a second time, after a failure (a **retry**) or to be safe (a **repeat**). That ends every loaded
 * entry and running load, but **spares** a value that was **written** by a put after the original removal, since it may
 * be a session with no other source.
 *
 * An entry in an **envelope** records whether and when it was written. So the removal takes a **fence**, a token by
 * which the server refuses a write if another came first, reads the key, and removes it under the fence unless it is
 * spared. It does that by a put with a TTL of 0, so nothing stays that a later `delete` would take for a value. A
 * **fill** holds the fences, sends those puts, and notices this process's own writes of the keys meanwhile.
 *
 * Plain JSON records nothing. It is spared if this client has put it, or by a **watch**: a fence, taken after the
 * original removal, that a put voids but a load does not. A removal under it thus ends only a loaded value.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Entry, KeyResult, Read } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as LaterPuts from "../../core/backend/LaterPuts.ts"
import { announce } from "../../core/backend/Middleware.ts"
import type { Written } from "../../core/model/Answer.ts"
import type { Fence } from "../../core/model/Fence.ts"
import type { Json } from "../../core/model/Json.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as Fill from "../flight/Fill.ts"
import * as Watches from "./Watches.ts"

/** What a removal must know of envelopes. One key may hold several, one for each version of a schema. */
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
  /** Spares what was written after this time, in ms since 1970. Repeats have {@link anyTime} or {@link allWritten}. */
  readonly since: number
  /** Without this, a key holds plain JSON, and only this client's own put is spared, unless there is a `fence`. */
  readonly envelopes: Envelopes | undefined
  /** The watch of a key of plain JSON. While it holds, nobody has put a value. */
  readonly fence?: Fence | undefined
}

/** The `since` that spares each live value with a time of writing. The original removal has ended the earlier ones. */
export const anyTime = 0

/** The `since` that spares even more: all that is not flagged as loaded. A key is left alone if in doubt. */
export const allWritten = -Infinity

const spareNothing: Spare = { since: Infinity, envelopes: undefined }

/** What a removal leaves under a key, if anything. */
const sparedIn = ({ envelopes, since }: Spare, json: Json, now: number): Json | undefined => {
  const written = envelopes?.writtenIn(json)
  if (envelopes === undefined || written === undefined) return undefined
  return since === allWritten || envelopes.writtenAt(written, now) > since ? written : undefined
}

/** What two removals of a key both spare. If both have a watch, that of `other`, the later one, is kept. */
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
 * node, and pass it on later. `purpose` makes it spare a put then too.
 */
const onlyLoadsOptions = { strict: true, purpose: "sparing" } as const

type Results = Map<string, KeyResult<unknown>>

/**
 * How a key is removed:
 *
 * | method      | the key has                          | and                                                         |
 * | ----------- | ------------------------------------ | ----------------------------------------------------------- |
 * | `rewrite`   | a spared envelope beside loaded ones | is put again with only the spared one                       |
 * | `fencedPut` | nothing to spare, and a fence        | is put with a TTL of 0                                      |
 * | `add`       | no entry, and no fence               | is added with a TTL of 0, which ends only its running loads |
 * | `delete`    | nothing to spare, and no fence       | is deleted                                                  |
 *
 * That `add` counts as a write of the key, and so ends its loads, but cannot replace a value put since the read.
 */
interface Step {
  readonly method: "rewrite" | "fencedPut" | "add" | "delete"
  readonly entry: Entry
}

/** The step for a key that was read as `read`, or undefined if the key is left alone. */
const stepFor = (
  backend: Backend,
  key: string,
  isFenced: boolean,
  spare: Spare,
  read: Read,
  now: number
): Step | undefined => {
  const spared = read._tag === "Hit" ? sparedIn(spare, read.value, now) : undefined
  if (read._tag === "Hit" && spared !== undefined) {
    if (JsonValue.isSame(spared, read.value)) return undefined
    const life = Math.max((spare.envelopes?.expiryOf(spared) ?? Infinity) - now, read.timeLeft ?? 0)
    return { method: "rewrite", entry: { key, value: spared, ttl: ttlForServer(life) } }
  }
  const entry = { key, value: spare.envelopes?.nothing, ttl: 0 }
  if (isFenced) return { method: "fencedPut", entry }
  if (read._tag === "Hit") return { method: "delete", entry }
  if (backend.wrapper === undefined) return { method: "add", entry }
  // A user's wrapper of the client may count or forward removals, so it gets a real `delete`. That could end a value
  // which was put since the read.
  return spare.since === allWritten ? undefined : { method: "delete", entry }
}

/** Whether a write has come between the read and a step. An `add` then finds a value, and a fence is refused. */
const isOvertaken = ({ entry, method }: Step, fill: Fill.Fill, answer: KeyResult<Written> | undefined): boolean => {
  // A `delete` is not sent yet, but the fill notices the writes of this process.
  if (answer === undefined) return !fill.isWanted(entry.key)
  const written = Result.getOrUndefined(answer)
  return written === "REFUSED" || (written === "NOT_STORED" && method === "add")
}

/** Reads the keys, and removes what is not spared. It gives the keys that were written meanwhile. */
const removeOnce = Effect.fnUntraced(function* (
  backend: Backend,
  fill: Fill.Fill,
  keys: ReadonlyArray<string>,
  spares: ReadonlyMap<string, Spare>,
  results: Results
) {
  const reads = yield* backend.getMany(keys, { fresh: true, strict: true, holdFor: 0, withTimeLeft: true })
  const now = yield* Clock.currentTimeMillis
  const steps: Array<Step> = []
  for (const [key, read] of Batch.zip(keys, reads)) {
    const spare = spares.get(key) ?? spareNothing
    const step = Result.isSuccess(read) && stepFor(backend, key, fill.isFenced(key), spare, read.success, now)
    if (step) steps.push(step)
    else results.set(key, read)
  }

  const puts = steps.flatMap(({ entry, method }) => (method === "rewrite" || method === "fencedPut" ? entry : []))
  const adds = steps.flatMap(({ entry, method }) => (method === "add" ? entry : []))
  // A rewrite may lack a fence, so this process's later writes must wait for its answer.
  const holdsWrites = steps.some(({ method }) => method === "rewrite")
  // Only a retry has a real time, that of its last sending. It must also end the values that were put before then.
  const isRetry = puts.some(({ key }) => (spares.get(key) ?? spareNothing).since > anyTime)
  const options = isRetry ? { strict: true } : onlyLoadsOptions
  const answers = new Map(puts.length === 0 ? [] : yield* fill.store(puts, options, { holdsWrites }))
  const added = adds.length === 0 ? [] : yield* backend.add(adds, { strict: true })
  for (const [{ key }, answer] of Batch.zip(adds, added)) answers.set(key, answer)

  const [overtaken, toDelete]: [Array<string>, Array<string>] = [[], []]
  for (const step of steps) {
    const { key } = step.entry
    const answer = answers.get(key)
    if (isOvertaken(step, fill, answer)) overtaken.push(key)
    else if (answer && (step.method === "rewrite" || Result.getOrUndefined(answer) === "STORED"))
      results.set(key, answer)
    else toDelete.push(key)
  }
  yield* deletePlainly(backend, toDelete, results)
  return overtaken
})

const deletePlainly = (backend: Backend, keys: ReadonlyArray<string>, results: Results): Effect.Effect<void> =>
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
  const endsOnlyLoads = (key: string) => spares.get(key)?.since === allWritten
  const isOwnPut = (key: string) => spares.has(key) && LaterPuts.has(backend, key)
  // A key of plain JSON is deleted, unless this client has put it since the original removal, or only a loaded value
  // may be ended. In that second case it is removed under its watch, if it has one.
  const plain = keys.filter((key) => !hasEnvelope(key) && !endsOnlyLoads(key) && !isOwnPut(key))
  yield* deletePlainly(backend, plain, results)
  const watched = keys.map((key) => ({ key, fence: spares.get(key)?.fence })).filter(({ fence }) => fence !== undefined)
  if (watched.length > 0)
    for (const [key, result] of yield* Watches.remove(backend, watched, onlyLoadsOptions)) results.set(key, result)
  let remaining: ReadonlyArray<string> = keys.filter(hasEnvelope)
  for (let attempt = 0; attempt < attempts && remaining.length > 0; attempt++) {
    const [asked, targets] = [remaining, remaining.map((key) => ({ key }))]
    const once = (fill: Fill.Fill) => removeOnce(backend, fill, asked, spares, results)
    // `announce` tells this process's running loads of the write. `Fill.run` takes fences, and `Fill.resume` does not,
    // so a user's wrapper gets a real `delete`. `isExact` lets the server keep the entry while it is fenced.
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
