/**
 * A batch load may read other cached keys, its **inner keys**. Each has a **version**, a small entry that a write of
 * the key removes, and the batch's entries are valid only while all those versions stay. A copy of them in each entry
 * would cost the square of the batch's size. So they are stored once, in a **record** that each entry names by key and
 * digest. An entry whose record is lost is a miss.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Entry, KeyResult, Read } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import { isRecord } from "../../core/model/JsonCodec.ts"
import * as Sha256 from "../../core/model/Sha256.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import type { RecordName, Tagged } from "./SeenVersions.ts"
import * as TagVersions from "./TagVersions.ts"

/** Whether a record is worth its round trips, for so many entries with so many inner keys. */
export const isWorthIt = (entries: number, innerKeys: number): boolean =>
  entries > 1 && innerKeys > 8 && entries * innerKeys > 256

const digestOf = (value: unknown) => Sha256.hex(JSON.stringify(value)).slice(0, 32)

/**
 * Makes the record for the entries with these `keys`. `version` is that of their schema. `tagKeys` are the keys of the
 * inner keys' versions, and `seen` is what the load has found under each. The record's key derives from one of `keys`,
 * so that a reload replaces the record. A hash of all `keys` picks that one, so different batches seldom collide.
 */
export const make = (
  keys: ReadonlyArray<string>,
  version: string,
  { seen, tagKeys }: Tagged,
  lifetime: number
): { readonly name: RecordName; readonly entry: Entry } => {
  const sorted = keys.toSorted()
  const anchorKey = sorted[Number.parseInt(digestOf(sorted).slice(0, 8), 16) % sorted.length]
  // The record's key has the form of a version's key, so servers, near caches and listings treat it as a version.
  const key = KeyVersion.of(`${anchorKey}\u0001batch:${version}`)
  const pairs = tagKeys.map((tagKey, at) => [KeyVersion.versionedKeyOf(tagKey), seen[at] ?? ""] as const)
  const inner = Object.fromEntries(pairs.sort(([one], [other]) => (one < other ? -1 : 1)))
  const digest = digestOf(inner)
  return { name: [key, digest], entry: { key, value: { digest, inner }, ttl: ttlForServer(lifetime) } }
}

const parse = (read: Read, digest: string, loadedAt: number): Tagged | undefined => {
  const { digest: found, inner } = read._tag === "Hit" && isRecord(read.value) ? read.value : {}
  if (found !== digest || !isRecord(inner)) return undefined
  const [tagKeys, seen] = [Object.keys(inner).map(KeyVersion.of), Object.values(inner).map(String)]
  return { isLoaded: true, loadedAt, seen, tagKeys }
}

/**
 * Gives the record of each entry that names one, or undefined if that record is lost or replaced. Each record is read
 * once, and all its entries get the same object.
 */
export const read = (
  backend: Backend,
  entries: ReadonlyArray<Pick<Tagged, "batch" | "loadedAt">>,
  fresh = false
): Effect.Effect<ReadonlyArray<KeyResult<Tagged | undefined> | undefined>> => {
  const keys = [...new Set(entries.flatMap(({ batch }) => batch?.[0] ?? []))]
  if (keys.length === 0) return Effect.succeed([])
  const options = { fresh, trustsMemory: TagVersions.trustsMemory(backend, fresh) }
  return Effect.flatMap(backend.getMany(keys, options), (results) => {
    const reads = Batch.zip(keys, results)
    const parsed = new Map<string, KeyResult<Tagged | undefined>>()
    const records = entries.map(({ batch, loadedAt }) => {
      const result = batch && reads.get(batch[0])
      if (batch === undefined || result === undefined) return undefined
      return parsed.getOrInsertComputed(batch.join(), () => Result.map(result, (one) => parse(one, batch[1], loadedAt)))
    })
    // An entry may be newer than the record that a near cache holds.
    const needsFreshRead = !fresh && backend.isNear && parsed.values().some((one) => !Result.getOrUndefined(one))
    return needsFreshRead ? read(backend, entries, true) : Effect.succeed(records)
  })
}
