/**
 * Works out how a store would treat the JSON under a key: as fresh, stale or a miss. It needs no definition of the
 * store, which the command does not have, and it writes no entry.
 *
 * An entry depends on its tags, on its store if that is clearable, and on the other stores and keys that its load has
 * read. Each such **dependency** has a **version**, a small entry that an expiry, a clear or a write changes. The entry
 * records what it has `seen` of each version, and ends when one of them differs.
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

/** A tag whose expiry, a store whose clearing, or a key whose write has ended an entry or made it stale. */
export type EndedBy = Dependency["name"] & {
  /**
   * When the tag was expired or the store was cleared, in epoch milliseconds. It is null if a server may have lost the
   * version that it keeps for the tag or store, which counts as an expiry too.
   */
  readonly at: number | null
  readonly keepsStale: boolean
}

export interface Explained {
  /** The version of the store's schema. A key may hold one entry for each. */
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
  schemaVersion: string | null,
  { loadedAt, seen, tags }: EntryFormat.StoredEntry
) {
  // The list `seen` has an item for each tag, and then one for a clearable store.
  const seenOfStore = seen[tags.length]
  // COMPAT(0.2.0, data): An entry of that release may belong to a clearable store without such an item. It can be that
  // old only if it has no items at all, and no schema version.
  const mayBeClearable = seenOfStore !== undefined || (seen.length === 0 && schemaVersion === null)
  if (!Number.isFinite(loadedAt) || !mayBeClearable) return undefined
  const prefixes = Array.from({ length: Math.min(key.length, longestPrefix) }, (_, at) => key.slice(0, at + 1))
  const states = yield* TagVersions.read(backend, prefixes.map(ReservedKeys.prefix), /* fresh */ true)
  const longest = (fits: (version: TagState.Version) => boolean) =>
    prefixes.findLast((prefix) => {
      const state = states.get(ReservedKeys.prefix(prefix))
      return state?._tag === "Version" && fits(state)
    })
  // A version that no entry has used (`isUnrenewed`) is skipped, because `ghostdb clear` writes one even for a
  // store that is not clearable.
  if (seenOfStore === undefined) return longest((state) => state.at >= loadedAt && !TagUse.isUnrenewed(state))
  const later = longest(({ at }) => at >= loadedAt)
  const same = longest((state) => TagState.compare(seenOfStore, loadedAt, state) !== "invalid")
  // Prefer a version that agrees with what the entry has seen, then one from after its load. With neither, take the key
  // up to its last colon.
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
  versionKeys: ReadonlyArray<string>,
  entry: EntryFormat.StoredEntry
) {
  if (!entry.isLoaded) return false
  // Faults in which a server may have missed removals are numbered, and an entry records the number at its load.
  const faultEpochs = NodeKeeper.use(context)
  yield* Effect.timeoutOption(faultEpochs?.catchUp(yield* Clock.currentTimeMillis) ?? Effect.void, context.deadline)
  return faultEpochs?.mayHaveMissedRemoval(entry.faultEpoch ?? 0, () => [key, ...versionKeys]) === true
})

interface Dependency {
  readonly name: { readonly tag: string } | { readonly prefix: string } | { readonly key: string }
  readonly versionKey: string
  readonly seen: string | undefined
}

const shown = (text: string): string => ReservedKeys.outOfNamespace(text).text

const onTag = (tag: string, seen: string | undefined): Dependency => ({
  name: { tag: shown(tag) },
  versionKey: ReservedKeys.tag(tag),
  seen
})

const onStore = (prefix: string, seen: string | undefined): Dependency => ({
  name: { prefix: shown(prefix) },
  versionKey: ReservedKeys.prefix(prefix),
  seen
})

const onKey = (versionKey: string, seen: string | undefined): Dependency => ({
  name: { key: shown(KeyVersion.versionedKeyOf(versionKey)) },
  versionKey,
  seen
})

/**
 * Lists an entry's dependencies. `prefixes` are those of its own store. The entries of a large batch keep the keys that
 * their load has read in one shared entry. If that is lost, the result is undefined, and they are misses.
 */
const dependenciesOf = Effect.fnUntraced(function* (
  backend: Backend,
  entry: EntryFormat.StoredEntry,
  prefixes: ReadonlyArray<string>
) {
  const [ofBatch] = yield* BatchRecords.read(backend, [entry])
  const shared = ofBatch && (yield* Effect.fromResult(ofBatch))
  if (ofBatch !== undefined && shared === undefined) return undefined
  return [
    ...entry.tags.map((tag, at) => onTag(tag, entry.seen[at])),
    ...prefixes.map((prefix, at) => onStore(prefix, entry.seen[entry.tags.length + at])),
    ...Object.entries(entry.stores ?? {}).map(([prefix, seen]) => onStore(prefix, seen)),
    ...Object.entries(entry.inner ?? {}).map(([key, seen]) => onKey(KeyVersion.of(key), seen)),
    ...(shared?.tagKeys.map((versionKey, at) => onKey(versionKey, shared.seen[at])) ?? [])
  ]
})

/** Checks all dependencies together, for the entry's validity, and each one alone, to find those that have ended it. */
const check = Effect.fnUntraced(function* (
  backend: Backend,
  { isLoaded, loadedAt }: EntryFormat.StoredEntry,
  dependencies: ReadonlyArray<Dependency>
) {
  const checks = [dependencies, ...dependencies.map((one) => [one])].map((some) => ({
    isLoaded,
    loadedAt,
    seen: some.map(({ seen }) => seen),
    tagKeys: some.map(({ versionKey }) => versionKey)
  }))
  const [validity = { isInvalidated: false, staleSince: Infinity }, ...each] = yield* Effect.fromResult(
    Result.all(yield* SeenVersions.check(backend, checks))
  )
  const endedBy = dependencies.flatMap(({ name, versionKey }, index): ReadonlyArray<EndedBy> => {
    const { isInvalidated, compared, staleSince } = each[index] ?? validity
    const state = compared?.states.get(versionKey)
    const at = state?._tag === "Version" && TagState.isExpiry(state) ? state.at : null
    return isInvalidated || Number.isFinite(staleSince) ? [{ ...name, at, keepsStale: !isInvalidated }] : []
  })
  return { validity, endedBy }
})

const stateOf = Effect.fnUntraced(function* (
  backend: Backend,
  key: string,
  entry: EntryFormat.StoredEntry,
  prefixes: ReadonlyArray<string>
) {
  const dependencies = yield* dependenciesOf(backend, entry, prefixes)
  if (dependencies === undefined) return { state: "ended", endedBy: [] } as const
  const { endedBy, validity } = yield* check(backend, entry, dependencies)
  const found = { ...validity, _tag: "Found" as const, key, json: null, entry: Result.succeed(entry) }
  const anyStaleness = { refreshAhead: 0, staleFor: Infinity }
  const { _tag } = Freshness.of(found, yield* Clock.currentTimeMillis, anyStaleness)
  if (_tag === "Expired") return { state: "ended", endedBy } as const
  const versionKeys = dependencies.map(({ versionKey }) => versionKey)
  if (yield* mayHaveMissedRemoval(backend, key, versionKeys, entry)) return { state: "distrusted", endedBy } as const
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
  const bySchema = isExact ? Object.entries(EntryFormat.versionsIn(json)) : []
  const all: Array<Explained> = []
  for (const [schemaVersion, part] of [[null, json] as const, ...bySchema]) {
    const entry = Result.getOrUndefined(format.read(part))
    // `nothing` is a placeholder, a failure that has long expired, and so is no entry to show.
    if (entry === undefined || (entry._tag === "Failure" && entry.expiresAt === EntryFormat.nothing.expiresAt)) continue
    const storePrefix = isExact ? (prefix ?? (yield* guessPrefix(backend, key, schemaVersion, entry))) : undefined
    // A tenant's entry records two versions for its store: the one for all tenants, and the one in its namespace.
    const prefixes = Owners.recorded(owner, storePrefix === undefined ? [] : [storePrefix])
    const state = yield* stateOf(backend, keyOf(owner, key), entry, prefixes)
    all.push({ version: schemaVersion, isExact, entry, ...state })
  }
  return all
})

/** The server of a key on Redis, and how long that server keeps the key. */
export const locateOnRedis = (db: GhostDBService, key: string): Effect.Effect<Located> =>
  Service.backendOf(db).locate?.(key) ?? Effect.succeed({})
