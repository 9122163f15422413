/** What a store would make of the JSON under a key, for operators, who do not have the store. Writes nothing. */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as ReservedKeys from "../backend/ReservedKeys.js"
import { plain } from "../cache/entry/Entries.js"
import * as EntryFormat from "../cache/entry/EntryFormat.js"
import * as Freshness from "../cache/entry/Freshness.js"
import * as Marks from "../cache/tags/SeenVersions.js"
import * as Stamps from "../cache/tags/TagVersions.js"
import { fromEither } from "../model/fromEither.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"

/** A stamp that has ended an entry, or made it stale. */
export type EndedBy = ({ readonly tag: string } | { readonly prefix: string }) & {
  /** In milliseconds since the epoch; null if a server may have lost the stamp, which counts the same. */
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

/** An entry does not name its store: the prefix of the key whose stamp fits it best, if the store can be cleared. */
const guessPrefix = Effect.fnUntraced(function* (
  db: GhostDBService,
  key: string,
  { loadedAt, seen, tags }: EntryFormat.StoredEntry
) {
  const before = seen[tags.length]
  if (!Number.isFinite(loadedAt) || (before === undefined && seen.length > 0)) return undefined
  const prefixes = Array.from({ length: Math.min(key.length, longestPrefix) }, (_, at) => key.slice(0, at + 1))
  const stamps = yield* Stamps.readMany(db, prefixes.map(ReservedKeys.prefix), true)
  const longest = (fits: (stamp: Stamps.Stamp) => boolean) =>
    prefixes.findLast((prefix) => {
      const read = stamps.get(ReservedKeys.prefix(prefix))
      return read !== undefined && Either.isRight(read) && fits(read.right)
    })
  const later = longest(({ at, id }) => !Stamps.isLack(id) && at >= loadedAt)
  if (before === undefined) return later
  const same = longest(
    ({ id }) => Stamps.hardOf(id) === Stamps.hardOf(before) && Stamps.isLack(id) === Stamps.isLack(before)
  )
  // Many prefixes lack a stamp in the same way, but an id belongs to one.
  return (Stamps.isLack(before) ? (later ?? same) : (same ?? later)) ?? key.replace(/(?<=:)[^:]*$/, "")
})

const judge = Effect.fnUntraced(function* (
  db: GhostDBService,
  entry: EntryFormat.StoredEntry,
  prefix: string | undefined
) {
  const stamps = [
    ...entry.tags.map((tag) => ({ of: { tag }, key: ReservedKeys.tag(tag) })),
    ...(prefix === undefined ? [] : [{ of: { prefix }, key: ReservedKeys.prefix(prefix) }])
  ]
  // The entry with all its stamps, and then as if it had only one.
  const marks = [
    { ...entry, stamps: stamps.map(({ key }) => key) },
    ...stamps.map(({ key }, at) => ({ ...entry, seen: entry.seen.slice(at, at + 1), stamps: [key] }))
  ]
  const [all = { isEnded: false, staleSince: Infinity }, ...each] = yield* fromEither(
    Either.all(yield* Marks.judge(db, marks))
  )
  const endedBy = stamps.flatMap(({ key, of }, place): ReadonlyArray<EndedBy> => {
    const { isEnded, known, staleSince } = each[place] ?? all
    const read = known?.get(key)
    const at = read !== undefined && Either.isRight(read) && !Stamps.isLack(read.right.id) ? read.right.at : null
    return isEnded || Number.isFinite(staleSince) ? [{ ...of, at, keepsStale: !isEnded }] : []
  })
  const found = { ...all, json: null, entry: Either.right(entry) }
  const patient = { refreshAhead: 0, staleFor: Infinity }
  const { _tag } = Freshness.judge(found, yield* Clock.currentTimeMillis, patient, 1)
  return { state: _tag === "Over" ? "ended" : _tag === "Stale" ? "stale" : "fresh", endedBy } as const
})

/** The entry and its versions. `prefix` is that of the key's store, if that can be cleared. */
export const explain = Effect.fnUntraced(function* (
  db: GhostDBService,
  key: string,
  json: Json,
  prefix: string | undefined
) {
  const format = Either.isRight(EntryFormat.exact.read(json)) ? EntryFormat.exact : plain
  const { isExact } = format
  const versions = isExact ? Object.entries(EntryFormat.versionsIn(json)) : []
  const all: Array<Explained> = []
  for (const [version, part] of [[null, json] as const, ...versions]) {
    const entry = Either.getOrUndefined(format.read(part))
    if (entry === undefined || (entry._tag === "Failure" && entry.expiresAt === EntryFormat.nothing.expiresAt)) continue
    const own = isExact ? (prefix ?? (yield* guessPrefix(db, key, entry))) : undefined
    all.push({ version, isExact, entry, ...(yield* judge(db, entry, own)) })
  }
  return all
})
