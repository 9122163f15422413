/**
 * Recognizes, reads and makes tag versions among a node's entries. A **tag version** is a small entry for each tag.
 * Cached values record the versions of their tags, and expiring a tag replaces its version, which ends those values.
 * Clients normally write versions, but a node must know them to evict wisely and to recover from an outage.
 */

import type { Dialect } from "../../core/model/Dialect.ts"
import { isRecord, parse, stringOf } from "../../core/model/JsonCodec.ts"
import { serverSlack } from "../../core/model/Ttl.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import type { Keyspace, Write } from "./Keyspace.ts"

/** Matches the keys of tag versions, which `core/backend/ReservedKeys.ts` makes. */
const versionKey = /^\u0001(?:tag|prefix|\w+-generation):/

export const isTagVersion = (key: string): boolean => key.charCodeAt(0) === 1 && versionKey.test(key)

/** Parsed JSON takes up to fifty times the memory of its text, so a longer value is not parsed. */
const maxVersionLength = 1024

/** The members of a version: `id`, the time `at` which it was made, and the time `until` which it is kept. */
const membersOf = (json: JsonText | undefined): Readonly<Record<string, unknown>> => {
  if (json === undefined || json.length > maxVersionLength) return {}
  let version: unknown = parse(stringOf(json))
  // In v1, a value is a document inside a string.
  if (typeof version === "string") version = parse(version)
  return isRecord(version) ? version : {}
}

const timeIn = ({ at }: Readonly<Record<string, unknown>>): number | undefined =>
  typeof at === "number" ? at : undefined

export const madeAt = (key: string, json: JsonText | undefined): number | undefined =>
  isTagVersion(key) ? timeIn(membersOf(json)) : undefined

/**
 * The time at which a tag was expired, read from its version. It is undefined for a version that a load has made since
 * the tag had none: that version invalidates nothing, and so may be lost without harm. Its id begins with `?`. An
 * expiry replaces the id, or with `keepStale` appends `~` and a random text.
 */
export const expiredAt = (key: string, json: JsonText): number | undefined => {
  const version = isTagVersion(key) ? membersOf(json) : {}
  return typeof version.id === "string" && /^\?[^~]*$/.test(version.id) ? undefined : timeIn(version)
}

/**
 * Whether the key holds the version of a user's tag, or that of a cache key, which the values computed from that key
 * record. These can be numerous, as with a tag for each database row, unlike the versions by which a whole store or
 * adapter (another library's cache on this package) is cleared.
 */
export const isOfTag = (key: string): boolean => key.startsWith("\u0001tag:") || KeyVersion.is(key)

/**
 * Whether a tag version has the flag `put`, by which a client asks that a full node not evict it early. The version was
 * then made for a value that is put or that is already in use, and must stay as long as that value.
 */
export const isForPut = (json: JsonText): boolean => membersOf(json).put === true

/**
 * Whether the key holds an adapter's generation, the version by which all its entries are cleared. Unlike a tag's
 * version, its lifetime is never extended when entries are stored.
 */
export const isGeneration = (key: string): boolean => isTagVersion(key) && !/^\u0001(?:tag|prefix):/.test(key)

/**
 * Makes the write of a new tag version, for when two versions compete and their order is unknown. The new version
 * invalidates whatever either of them did. It records its own expiry, so that a load whose entry would outlive the
 * version can renew the version.
 */
export const nextVersion = (
  dialect: Dialect,
  entries: Keyspace,
  key: string,
  now: number,
  expiresAt: number
): Write => {
  const at = Math.max(now, (timeIn(membersOf(entries.use(key, now, /* isPeek */ true)?.value)) ?? 0) + 1)
  // A node keeps an entry for `serverSlack` (a minute) longer than clients use it, since their clocks differ.
  const until = Number.isFinite(expiresAt) ? expiresAt - serverSlack : undefined
  const version = JSON.stringify({ at, id: crypto.randomUUID(), until })
  const value = dialect === "v1" ? JSON.stringify(version) : version
  // With `isSuccessor`, a full node evicts the new version as readily as the one that it replaces.
  return { _tag: "Put", key, entry: { value, expiresAt }, isSuccessor: isOfTag(key) }
}
