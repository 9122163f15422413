/**
 * Stores loaded values without losing what processes with other schemas have under the same keys. After a store without
 * a schema version has stored U, and the versions `v1` and then `v2` have loaded A and B, a key holds:
 *
 *     { value: U, rank: 2, …, versions: { v1: { value: A, rank: 1, … }, v2: { value: B, … } } }
 *
 * `rank` grows with age. The outer entry has the version name "". If there is none, `nothing` stands in: a failure with
 * `expiresAt: 0`, which is a miss. A **written** value comes from a put and not a load, so it may be the only copy.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Backend, Entry, KeyResult } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import type { Written } from "../../core/model/Answer.ts"
import type { Json } from "../../core/model/Json.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import type { Fill } from "../flight/Fill.ts"
import * as ArgumentOrder from "../keys/ArgumentOrder.ts"
import type { Name } from "../stats/StoreStats.ts"
import * as Warnings from "../Warnings.ts"
import { expiryOf, type Format, type Found, holdsWritten, membersOf, nothing, versionsIn } from "./EntryFormat.ts"
import { entriesIn, rankOf, writtenVersion } from "./SchemaVersions.ts"

/** Without a limit on the other versions under a key, a value that never expires would gain one with each deploy. */
const maxOthers = 2

/** The other schema versions in a stored entry that expire later than `after`, the latest first. */
const othersIn = (json: Json, version: string, after: number) =>
  entriesIn(json)
    .filter(([name, entry]) => name !== version && expiryOf(entry) > Math.max(after, nothing.expiresAt))
    .sort(([, one], [, other]) => rankOf(one) - rankOf(other))

/** The latest of the `others`. An older one that was written takes the last place, as no load would bring it back. */
const keptOf = (json: Json, others: ReturnType<typeof othersIn>) => {
  const [writtenName] = writtenVersion(json) ?? []
  const rescued = others.slice(maxOthers).filter(([name]) => name === writtenName)
  return [...others.slice(0, maxOthers - rescued.length), ...rescued]
}

/** The entry of a loaded value, with what the lookup before the load has found under its key. */
interface Write {
  readonly key: string
  readonly found?: Found | undefined
  readonly entry: Entry & { readonly value: Json }
}

/**
 * Adds to each new entry the other schema versions that are stored under its key. If the lookup found some, they are
 * read again. The load's fence only detects writes after it was handed out, so versions from the earlier lookup could
 * bring back a value that was deleted in between.
 */
const withOtherVersions = Effect.fnUntraced(function* (
  backend: Backend,
  storeName: string,
  version: string,
  writes: ReadonlyArray<Write>,
  staleFor: number
) {
  // A version that expired before this time cannot even be served as stale, and is dropped.
  const oldest = (yield* Clock.currentTimeMillis) - staleFor
  const keys = writes.flatMap(({ found, key }) =>
    othersIn(found?.json ?? null, version, oldest).length > 0 ? key : []
  )
  if (keys.length === 0) return writes
  const read = Batch.zip(keys, yield* backend.getMany(keys, { fresh: true }))
  let dropsOrder = false
  const merged = writes.map((write): Write => {
    const found = read.get(write.key)
    const json = found?._tag === "Success" && found.success._tag === "Hit" ? found.success.value : null
    const others = othersIn(json, version, oldest)
    if (others.length === 0) return write
    // A cached function has a version for each order of its arguments' properties. Siblings differ only in that order.
    dropsOrder ||= others.filter(([name]) => ArgumentOrder.isSibling(name, version)).length > maxOthers
    const ranked = keptOf(json, others).map(
      ([name, entry], at) => [name, { ...membersOf(entry), rank: at + 1 }] as const
    )
    const { "": outer = nothing, ...named } = Object.fromEntries(ranked)
    const value = { ...outer, versions: { ...named, ...versionsIn(write.entry.value) } }
    return { ...write, entry: { ...write.entry, value, ttl: ttlForServer(expiryOf(value) - oldest) } }
  })
  if (dropsOrder) yield* Warnings.manyOrders(backend.context, storeName)
  return merged
})

/**
 * Stores loaded values through `fill`, the load's conditional write, and keeps the other schema versions under their
 * keys. If a value is too large together with the other versions, it is stored alone, which costs their processes a
 * miss. But if one of them was written, they stay, and the value is not stored.
 */
export const putBeside = (
  backend: Backend,
  fill: Fill,
  { format: { version }, name }: { readonly format: Format; readonly name: Name },
  writes: ReadonlyArray<Write>,
  staleFor: number
): ReturnType<Fill["store"]> => {
  const put = (writes: ReadonlyArray<Write>) => fill.store(writes.map(({ entry }) => entry))
  const reported = (answers: ReadonlyMap<string, KeyResult<Written>>) => {
    const large = writes.find(({ key }) => isTooLarge(answers.get(key)))
    return large === undefined
      ? Effect.succeed(answers)
      : Effect.as(Warnings.tooLarge(backend.context, name.text, large.key), answers)
  }
  const isAlone = version === undefined || writes.every(({ found }) => found === undefined)
  if (isAlone) return Effect.flatMap(put(writes), reported)
  return Effect.flatMap(withOtherVersions(backend, name.text, version(), writes, staleFor), (merged) =>
    Effect.flatMap(put(merged), (answers) => {
      const crowdedOut = writes.filter((write, at) => {
        const sent = merged[at] ?? write
        const hasOthers = sent !== write
        return hasOthers && isTooLarge(answers.get(write.key)) && !holdsWritten(sent.entry.value)
      })
      if (crowdedOut.length === 0) return reported(answers)
      return Effect.flatMap(put(crowdedOut), (again) => reported(new Map([...answers, ...again])))
    })
  )
}

const isTooLarge = (answer: KeyResult<Written> | undefined) =>
  answer?._tag === "Success" && answer.success === "TOO_LARGE"
