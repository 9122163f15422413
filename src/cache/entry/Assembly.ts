/**
 * Puts an entry together from its content and from what its load has used. The entry records a version for everything
 * that can invalidate it, and is a miss once one of them has changed on the server. For example, a page with the tag
 * `pages`, whose load has read the cached key `user:7` from the clearable store `user:`, is stored as:
 *
 *     { "value": "<h1>Ada</h1>", "expiresAt": …, "loaded": true, "loadedAt": …,
 *       "tags": ["pages"], "seen": [<its version>],    ends with expireTags(["pages"])
 *       "stores": { "user:": <its version> },          ends when that store is cleared
 *       "inner": { "user:7": <its version> } }         ends when that key is written
 *
 * If one load makes many entries from many cached keys, their common `inner` is stored once, under a key of its own.
 * That is the **batch's record**, which each entry names in `batch`.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import type { Json } from "../../core/model/Json.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import * as Gossip from "../partitions/Gossip.ts"
import * as BatchRecords from "../tags/BatchRecords.ts"
import type { Dependencies } from "../tags/Dependencies.ts"
import type * as SeenVersions from "../tags/SeenVersions.ts"
import * as Warnings from "../Warnings.ts"
import * as Databases from "./Databases.ts"
import type { Entries } from "./Entries.ts"
import * as EntryFormat from "./EntryFormat.ts"

/** What an entry is made of. Times are in milliseconds. `isOfLoader` marks a cached failure of `getOrElseMany`. */
export interface Content extends Pick<EntryFormat.StoredEntry, "_tag" | "isLoaded" | "isOfLoader" | "tags" | "took"> {
  readonly key: string
  readonly json: Json
  /** What the JSON decodes to, if the encoder has had to find that out. */
  readonly copy?: unknown
  readonly lifetime: number
  readonly staleFor: number
}

/** An entry's tags, and the keys of the versions that it records, by the member of the envelope that holds them. */
interface VersionKeys {
  readonly tags: ReadonlyArray<string>
  /** For `seen`: those of the `tags`, and of the entry's own store if that is clearable. */
  readonly ownKeys: ReadonlyArray<string>
  readonly storeKeys: ReadonlyArray<string>
  readonly innerKeys: ReadonlyArray<string>
}

/**
 * Joins the tags of the options with what the load has gained, by `dependsOn` or from the cached values that it read.
 * With `usesRecord`, the keys of those values are left to the batch's record.
 */
export const versionKeysOf = <A, R>(
  entries: Entries<A, R>,
  content: Content,
  dependencies: Dependencies,
  usesRecord: boolean
): VersionKeys => {
  const { gained, parts } = dependencies
  const own = content.tags
  // An entry may also depend on its own key, where nothing else would notice a write of that key.
  const innerKeys = dependencies.ownVersionsOf(content.key)
  if (gained.size === 0) return { tags: own, ownKeys: entries.tagKeys(own), storeKeys: [], innerKeys }
  const named = new Set(own)
  const tags = [...named]
  const keys = tags.map(ReservedKeys.tag)
  const clearKeys = entries.tagKeys([])
  const storeKeys: Array<string> = []
  // A `refresh` may read its own key. Its write removes that version, so recording it would invalidate the new entry.
  const skipped = [KeyVersion.of(content.key), ...innerKeys]
  if (!usesRecord) for (const key of parts.innerKeys) if (!skipped.includes(key)) innerKeys.push(key)
  for (const key of parts.tagKeys) {
    const tag = ReservedKeys.tagOf(key)
    if (tag === undefined) {
      if (!clearKeys.includes(key)) storeKeys.push(key)
    } else if (!named.has(tag)) {
      tags.push(tag)
      keys.push(key)
    }
  }
  // This equals `entries.tagKeys(tags)`, which would build the gained keys again.
  return { tags, ownKeys: entries.format.hasEnvelope ? keys.concat(clearKeys) : clearKeys, storeKeys, innerKeys }
}

const untagged = { loadedAt: -Infinity, seen: [] }

/** `writtenAt` is given for a value that is put. */
export const entryOf = <A, R>(
  { format, isTransparent }: Entries<A, R>,
  { _tag, copy, isLoaded, isOfLoader, json, key, lifetime, staleFor, took }: Content,
  { innerKeys, ownKeys, storeKeys, tags }: VersionKeys,
  dependencies: Dependencies,
  now: number,
  writtenAt: number | undefined,
  record: BatchRecord | undefined
) => {
  const tagKeys = ownKeys.concat(storeKeys, innerKeys)
  const { backend, faultEpoch, knownAt: partitionsKnownAt, staleSince } = dependencies
  // Besides tags, these need the time of the load: the age that `lookup` gives in a `GhostDB.store`, a batch's record,
  // and the check for network partitions, once clients have reported unreachable nodes to each other.
  const isTimed = isTransparent || record !== undefined || (isLoaded && Gossip.of(backend.context)?.hasReports === true)
  const { loadedAt, seen } = tagKeys.length === 0 && !isTimed ? untagged : dependencies.recordOf(tagKeys, now)
  // `seen` has a version for each of the `tagKeys`, and so has the same three sections.
  const firstStore = ownKeys.length
  const firstInner = firstStore + storeKeys.length
  const stores = storeKeys.map((key, at) => [ReservedKeys.prefixOf(key), seen[firstStore + at] ?? ""] as const)
  const inner = innerKeys.map((key, at) => [KeyVersion.versionedKeyOf(key), seen[firstInner + at] ?? ""] as const)
  // Untyped code may cache a failure in any store, and as plain JSON it would pass for a value.
  const { write } = _tag === "Value" || format.hasEnvelope ? format : EntryFormat.exact
  const expiresAt = Math.min(now + lifetime, staleSince)
  const value = write({
    _tag,
    json,
    expiresAt,
    // A value that was made from a stale one is marked like a value that `keepStale` has invalidated.
    isKept: Number.isFinite(staleSince),
    isLoaded,
    // Numbers the last fault before the load in which a server may have missed removals. A later one may end the entry.
    faultEpoch: writtenAt === undefined ? faultEpoch : undefined,
    // If the load has used cached values: the span from the client's last news of network partitions before that use,
    // until now. If a partition turns out to overlap it, those values may have missed a write, and the entry is a miss.
    composed: isLoaded && Number.isFinite(partitionsKnownAt) ? [partitionsKnownAt, now] : undefined,
    isOfLoader,
    writtenAt,
    loadedAt,
    seen: seen.slice(0, firstStore),
    stores: stores.length === 0 ? undefined : Object.fromEntries(stores),
    inner: inner.length === 0 ? undefined : Object.fromEntries(inner),
    batch: record?.batch,
    databases: Databases.idsFor(backend.context, tags),
    tags,
    took
  })
  return {
    json,
    copy,
    entry: { key, value, ttl: format.ttl(lifetime, staleFor) },
    tagKeys,
    shared: record?.shared,
    isLoaded,
    loadedAt,
    seen,
    expiresAt
  }
}

export type BatchRecord = Required<Pick<SeenVersions.Tagged, "batch" | "shared">>

/** Stores a batch's record ahead of its entries, which are misses without it. Gives undefined if it is too large. */
export const storeRecord = Effect.fnUntraced(function* <A, R>(
  { format, name: store }: Entries<A, R>,
  keys: ReadonlyArray<string>,
  dependencies: Dependencies,
  lifetime: number
): Effect.fn.Return<BatchRecord | undefined> {
  const { backend, lifetimes, parts, states } = dependencies
  const now = yield* Clock.currentTimeMillis
  const shared = { ...dependencies.recordOf(parts.innerKeys, now), tagKeys: parts.innerKeys }
  const { entry, name } = BatchRecords.make(keys, format.version?.() ?? "", shared, lifetime)
  const [answer] = yield* backend.put([entry], { fill: "load" })
  if (answer?._tag === "Success" && answer.success === "TOO_LARGE")
    return yield* Effect.as(Warnings.tooLarge(backend.context, store.text, keys[0] ?? ""), undefined)
  lifetimes.add(entry.key, { tagKeys: shared.tagKeys, states, until: now + lifetime })
  return { batch: name, shared }
})
