/** What a store would make of the JSON under a key, for operators, who do not have the store. Writes nothing. */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Backend } from "../backend/Backend.js"
import * as ReservedKeys from "../backend/ReservedKeys.js"
import * as Service from "../backend/Service.js"
import * as EntryFormat from "../cache/entry/EntryFormat.js"
import * as Freshness from "../cache/entry/Freshness.js"
import * as SeenVersions from "../cache/tags/SeenVersions.js"
import * as TagState from "../cache/tags/TagState.js"
import * as TagVersions from "../cache/tags/TagVersions.js"
import { fromEither } from "../model/fromEither.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"

/** A version that has ended an entry, or made it stale. */
export type EndedBy = ({ readonly tag: string } | { readonly prefix: string }) & {
  /** In milliseconds since the epoch; null if a server may have lost the version, which counts the same. */
  readonly at: number | null
  readonly keepsStale: boolean
}

/** One of the entries under a key. */
export interface Explained {
  readonly version: string | null
  /** Whether it says itself when it ends. */
  readonly isExact: boolean
  readonly entry: EntryFormat.StoredEntry
  /** A `stale` value is served for as long as its store's `staleFor` allows. */
  readonly state: "fresh" | "stale" | "ended"
  readonly endedBy: ReadonlyArray<EndedBy>
}

const longestPrefix = 200

/** An entry does not name its store: the prefix of the key whose version fits it best, if the store can be cleared. */
const guessPrefix = Effect.fnUntraced(function* (
  backend: Backend,
  key: string,
  { loadedAt, seen, tags }: EntryFormat.StoredEntry
) {
  const text = seen[tags.length]
  const before = text === undefined ? undefined : TagState.parseSeen(text).state
  if (!Number.isFinite(loadedAt) || (before === undefined && seen.length > 0)) return undefined
  const prefixes = Array.from({ length: Math.min(key.length, longestPrefix) }, (_, at) => key.slice(0, at + 1))
  const versions = yield* TagVersions.read(backend, prefixes.map(ReservedKeys.prefix), true)
  const longest = (fits: (version: TagState.TagState) => boolean) =>
    prefixes.findLast((prefix) => {
      const read = versions.get(ReservedKeys.prefix(prefix))
      return read !== undefined && Either.isRight(read) && fits(read.right)
    })
  const later = longest(({ _tag, at }) => _tag !== "Missing" && at >= loadedAt)
  if (before === undefined) return later
  const same = longest(
    (state) =>
      TagState.baseOf(state) === TagState.baseOf(before) && (state._tag === "Missing") === (before._tag === "Missing")
  )
  // Many prefixes lack a version in the same way, but an id belongs to one.
  return (before._tag === "Missing" ? (later ?? same) : (same ?? later)) ?? key.replace(/(?<=:)[^:]*$/, "")
})

const stateOf = Effect.fnUntraced(function* (
  backend: Backend,
  key: string,
  entry: EntryFormat.StoredEntry,
  prefix: string | undefined
) {
  const versions = [
    ...entry.tags.map((tag) => ({ of: { tag }, key: ReservedKeys.tag(tag) })),
    ...(prefix === undefined ? [] : [{ of: { prefix }, key: ReservedKeys.prefix(prefix) }])
  ]
  // The entry with all its versions, and then as if it had only one.
  const records = [
    { ...entry, tagKeys: versions.map(({ key }) => key) },
    ...versions.map(({ key }, at) => ({ ...entry, seen: entry.seen.slice(at, at + 1), tagKeys: [key] }))
  ]
  const [all = { isInvalidated: false, staleSince: Infinity }, ...each] = yield* fromEither(
    Either.all(yield* SeenVersions.check(backend, records))
  )
  const endedBy = versions.flatMap(({ key, of }, place): ReadonlyArray<EndedBy> => {
    const { isInvalidated, compared, staleSince } = each[place] ?? all
    const read = compared?.states.get(key)
    const at = read !== undefined && Either.isRight(read) && read.right._tag !== "Missing" ? read.right.at : null
    return isInvalidated || Number.isFinite(staleSince) ? [{ ...of, at, keepsStale: !isInvalidated }] : []
  })
  const found = { ...all, _tag: "Found" as const, key, json: null, entry: Either.right(entry) }
  const patient = { refreshAhead: 0, staleFor: Infinity }
  const { _tag } = Freshness.of(found, yield* Clock.currentTimeMillis, patient)
  return { state: _tag === "Expired" ? "ended" : _tag === "Stale" ? "stale" : "fresh", endedBy } as const
})

/** The entry and its versions. `prefix` is that of the key's store, if that can be cleared. */
export const explain = Effect.fnUntraced(function* (
  db: GhostDBService,
  key: string,
  json: Json,
  prefix: string | undefined
) {
  const backend = Service.backendOf(db)
  const format = Either.isRight(EntryFormat.exact.read(json)) ? EntryFormat.exact : EntryFormat.plain
  const { isExact } = format
  const versions = isExact ? Object.entries(EntryFormat.versionsIn(json)) : []
  const all: Array<Explained> = []
  for (const [version, part] of [[null, json] as const, ...versions]) {
    const entry = Either.getOrUndefined(format.read(part))
    if (entry === undefined || (entry._tag === "Failure" && entry.expiresAt === EntryFormat.nothing.expiresAt)) continue
    const own = isExact ? (prefix ?? (yield* guessPrefix(backend, key, entry))) : undefined
    all.push({ version, isExact, entry, ...(yield* stateOf(backend, key, entry, own)) })
  }
  return all
})
