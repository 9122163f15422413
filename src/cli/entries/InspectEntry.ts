/**
 * Works out how a store would treat the JSON under a key: as fresh, stale or a miss. It needs no definition of the
 * store, which the command does not have, and it writes no entry.
 *
 * Each tag and clearable store has a **tag version**, a small entry that an expiry or a clear replaces. So has each
 * **inner key**, a key that an entry's load has read from the cache. An entry records the versions that it has seen,
 * and ends when one of them changes. Its list `seen` has a record for each of its `tags`, and then one for its store if
 * that is clearable. `stores` and `inner` have the records for the other stores and the keys that its load has read.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Owners from "../../cache/context/Owners.ts"
import * as EntryFormat from "../../cache/entry/EntryFormat.ts"
import * as Freshness from "../../cache/entry/Freshness.ts"
import * as NodeKeeper from "../../cache/epochs/NodeKeeper.ts"
import * as BatchRecords from "../../cache/tags/BatchRecords.ts"
import * as SeenVersions from "../../cache/tags/SeenVersions.ts"
import * as TagState from "../../cache/tags/TagState.ts"
import * as TagUse from "../../cache/tags/TagUse.ts"
import * as TagVersions from "../../cache/tags/TagVersions.ts"
import type { Located } from "../../client/operator/Locate.ts"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Service from "../../core/backend/Service.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import type { Json } from "../../core/model/Json.ts"
import * as KeyVersion from "../../core/ring/KeyVersion.ts"
import { keyOf } from "../line/tenant.ts"

/** A tag whose expiry, a store whose clearing, or an inner key whose write has ended an entry or made it stale. */
export type EndedBy = ({ readonly tag: string } | { readonly prefix: string } | { readonly key: string }) & {
  /**
   * When the tag was expired or the store was cleared, in epoch milliseconds. It is null if a server may have lost the
   * version that it keeps for the tag or store, which counts as an expiry too.
   */
  readonly at: number | null
  readonly keepsStale: boolean
}

/** An entry and its state. A key may hold one entry for each `version` of its store's schema. */
export interface Explained {
  readonly version: string | null
  /** Whether the entry records its own expiry. */
  readonly isExact: boolean
  readonly entry: EntryFormat.StoredEntry
  /** A `stale` value is served while `staleFor` allows. The server of a `distrusted` one may have missed a removal. */
  readonly state: "fresh" | "stale" | "ended" | "distrusted"
  readonly endedBy: ReadonlyArray<EndedBy>
}

const longestPrefix = 200

/**
 * Guesses the key prefix of the clearable store that an entry belongs to, since entries do not record it. Such a store
 * has a version, as a tag does. So this reads the version for each prefix of `key`, and takes the prefix whose version
 * fits the entry best.
 */
const guessPrefix = Effect.fnUntraced(function* (
  backend: Backend,
  key: string,
  version: string | null,
  { loadedAt, seen, tags }: EntryFormat.StoredEntry
) {
  const record = seen[tags.length]
  // COMPAT(0.2.0, data): Only entries written by this release or an earlier one can belong to a clearable store without
  // recording that store's version.
  if (!Number.isFinite(loadedAt) || (record === undefined && (seen.length > 0 || version !== null))) return undefined
  const prefixes = Array.from({ length: Math.min(key.length, longestPrefix) }, (_, at) => key.slice(0, at + 1))
  const states = yield* TagVersions.read(backend, prefixes.map(ReservedKeys.prefix), /* fresh */ true)
  const longest = (fits: (version: TagState.Version) => boolean) =>
    prefixes.findLast((prefix) => {
      const state = states.get(ReservedKeys.prefix(prefix))
      return state?._tag === "Version" && fits(state)
    })
  // A version that no entry has used (`isUnrenewed`) is skipped, because `ghostdb clear` writes one even for a
  // store that is not clearable.
  if (record === undefined) return longest((state) => state.at >= loadedAt && !TagUse.isUnrenewed(state))
  const later = longest(({ at }) => at >= loadedAt)
  const same = longest((state) => TagState.compare(record, loadedAt, state) !== "invalid")
  // Prefer a version that agrees with the entry's record, then one from after its load. With neither, take the key up
  // to its last colon.
  return same ?? later ?? key.replace(/(?<=:)[^:]*$/, "")
})

/**
 * Whether a client would load an entry again, because its server may have missed a removal. The command never reports
 * unreachable nodes, as clients do: if it reported a node that only the operator cannot reach, all clients would lose
 * their hits.
 */
const mayHaveMissedRemoval = Effect.fnUntraced(function* (
  { context }: Backend,
  key: string,
  tagKeys: ReadonlyArray<string>,
  entry: EntryFormat.StoredEntry
) {
  if (!entry.isLoaded) return false
  // Faults in which a server may have missed removals are numbered, and an entry records the number at its load.
  const faultEpochs = NodeKeeper.use(context)
  yield* Effect.timeoutOption(faultEpochs?.catchUp(yield* Clock.currentTimeMillis) ?? Effect.void, context.deadline)
  return faultEpochs?.mayHaveMissedRemoval(entry.faultEpoch ?? 0, () => [key, ...tagKeys]) === true
})

const stateOf = Effect.fnUntraced(function* (
  backend: Backend,
  key: string,
  entry: EntryFormat.StoredEntry,
  prefixes: ReadonlyArray<string>
) {
  const ofStore = (prefix: string, record: string | undefined) => ({
    of: { prefix: ReservedKeys.outOfNamespace(prefix).text },
    key: ReservedKeys.prefix(prefix),
    record
  })
  const ofKey = (version: string, record: string | undefined) => ({
    of: { key: ReservedKeys.outOfNamespace(KeyVersion.versionedKeyOf(version)).text },
    key: version,
    record
  })
  // The entries of a large batch share one stored record of their inner keys. If it is lost, they are misses.
  const [ofBatch] = yield* BatchRecords.read(backend, [entry])
  const shared = ofBatch && (yield* Effect.fromResult(ofBatch))
  if (ofBatch !== undefined && shared === undefined) return { state: "ended", endedBy: [] } as const
  const versions = [
    ...entry.tags.map((tag, at) => ({
      of: { tag: ReservedKeys.outOfNamespace(tag).text },
      key: ReservedKeys.tag(tag),
      record: entry.seen[at]
    })),
    ...prefixes.map((prefix, at) => ofStore(prefix, entry.seen[entry.tags.length + at])),
    ...Object.entries(entry.stores ?? {}).map(([prefix, record]) => ofStore(prefix, record)),
    ...Object.entries(entry.inner ?? {}).map(([key, record]) => ofKey(KeyVersion.of(key), record)),
    ...(shared?.tagKeys.map((version, at) => ofKey(version, shared.seen[at])) ?? [])
  ]
  // The first item of `records` checks all the entry's tag versions together. Each further item checks one of them, to
  // find out which tag or store has invalidated the entry.
  const records = [versions, ...versions.map((one) => [one])].map((some) => ({
    isLoaded: entry.isLoaded,
    loadedAt: entry.loadedAt,
    seen: some.map(({ record }) => record),
    tagKeys: some.map(({ key }) => key)
  }))
  const [all = { isInvalidated: false, staleSince: Infinity }, ...each] = yield* Effect.fromResult(
    Result.all(yield* SeenVersions.check(backend, records))
  )
  const endedBy = versions.flatMap(({ key, of }, index): ReadonlyArray<EndedBy> => {
    const { isInvalidated, compared, staleSince } = each[index] ?? all
    const state = compared?.states.get(key)
    const at = state?._tag === "Version" && TagState.isExpiry(state) ? state.at : null
    return isInvalidated || Number.isFinite(staleSince) ? [{ ...of, at, keepsStale: !isInvalidated }] : []
  })
  const found = { ...all, _tag: "Found" as const, key, json: null, entry: Result.succeed(entry) }
  const anyStaleness = { refreshAhead: 0, staleFor: Infinity }
  const { _tag } = Freshness.of(found, yield* Clock.currentTimeMillis, anyStaleness)
  if (_tag === "Expired") return { state: "ended", endedBy } as const
  if (yield* mayHaveMissedRemoval(backend, key, records[0]?.tagKeys ?? [], entry))
    return { state: "distrusted", endedBy } as const
  return { state: _tag === "Stale" ? "stale" : "fresh", endedBy } as const
})

/**
 * Explains each entry under a key: there may be one for each version of the store's schema. `owner` names the tenant's
 * namespace, if any. `prefix` is the prefix of the key's store, if that store can be cleared.
 */
export const explain = Effect.fnUntraced(function* (
  db: GhostDBService,
  owner: Owners.Owner,
  key: string,
  json: Json,
  prefix: string | undefined
) {
  const backend = Service.backendOf(db)
  const format = Result.isSuccess(EntryFormat.exact.read(json)) ? EntryFormat.exact : EntryFormat.plain
  const { hasEnvelope: isExact } = format
  const versions = isExact ? Object.entries(EntryFormat.versionsIn(json)) : []
  const all: Array<Explained> = []
  for (const [version, part] of [[null, json] as const, ...versions]) {
    const entry = Result.getOrUndefined(format.read(part))
    // `nothing` is a placeholder, a failure that has long expired, and so is no entry to show.
    if (entry === undefined || (entry._tag === "Failure" && entry.expiresAt === EntryFormat.nothing.expiresAt)) continue
    const storePrefix = isExact ? (prefix ?? (yield* guessPrefix(backend, key, version, entry))) : undefined
    // A tenant's entry records two versions for its store: the one for all tenants, and the one in its namespace.
    const prefixes = Owners.recorded(owner, storePrefix === undefined ? [] : [storePrefix])
    all.push({ version, isExact, entry, ...(yield* stateOf(backend, keyOf(owner, key), entry, prefixes)) })
  }
  return all
})

/** The server of a key on Redis, and how long that server keeps the key. */
export const locateOnRedis = (db: GhostDBService, key: string): Effect.Effect<Located> =>
  Service.backendOf(db).locate?.(key) ?? Effect.succeed({})
