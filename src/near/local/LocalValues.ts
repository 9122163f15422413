/**
 * Cached values that only this process has, those of a query with `local: true`. They live in a consistent near cache,
 * whose **channel** reports the keys that are written on the servers. Expiring a tag writes such a key, its **tag
 * version**. A value is valid while no version of its tags has been reported since its load began, and the channel has
 * not broken. So no server stores it.
 *
 * A store's read calls `enter`, which waits for the servers to **confirm** that they have reported all earlier writes,
 * and then `find`. On a miss, it calls `watch`, runs the load, and calls `keep` if the watch has seen no write of the
 * value's tags. Each call names the store and its client in a `Use`.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Owners from "../../cache/context/Owners.ts"
import type { Found } from "../../cache/entry/EntryFormat.ts"
import type { Prepared } from "../../cache/entry/Prepare.ts"
import * as PendingRemovals from "../../cache/flight/PendingRemovals.ts"
import * as SingleFlight from "../../cache/flight/SingleFlight.ts"
import type { LocalPath, Use } from "../../cache/load/LocalPath.ts"
import { noStates } from "../../cache/tags/Prefetched.ts"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import * as TagState from "../../cache/tags/TagState.ts"
import type { Decoded, Memory } from "../../core/backend/Backend.ts"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { Hit, miss } from "../../core/model/Answer.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { Ttl } from "../../core/model/Ttl.ts"
import type { NearEntries } from "../NearEntries.ts"
import { FlushMarker } from "./FlushMarker.ts"
import { type IndexedTags, TagIndex } from "./TagIndex.ts"
import { TagWatches } from "./TagWatches.ts"

/** The near cache's means to add and drop values. Stores read them through its other interface, `Memory`. */
export interface Host extends Pick<NearEntries, "drop" | "holdLocal"> {
  readonly context: ClientContext
  readonly now: Memory["now"]
  /** Makes the place in which an entry keeps its decoded value. It is undefined without the option `shareValues`. */
  readonly slotFor: NearEntries["slotFor"] | undefined
  /** False while the channel may miss another process's write on any server, even on one that counts as dead. */
  readonly isLossless: () => boolean
  readonly missed: (count: number) => void
}

export interface LocalValues {
  /** What a store calls in place of the servers, to find and keep such values in this memory. */
  readonly pathOn: (memory: Memory) => LocalPath
  /** Takes each key that is reported, or that this process has written itself (`isOwn`). */
  readonly written: (key: string, isOwn?: boolean) => void
  /** Ends all values, and keeps running loads from storing theirs, as after a flush. */
  readonly allWritten: () => void
}

/** What a local value has in `kept`, the member of a near cache's entry that is reserved for a store's own data. */
class Local {
  readonly found: Found
  readonly tags: IndexedTags

  constructor(found: Found, tags: IndexedTags) {
    this.found = found
    this.tags = tags
  }
}

/** The bytes of the objects around a value, without its key, its JSON and its tags. */
const bytesOfLocal = 1200

/** A local value records no tag versions (`seen`), since reports end it, and not a comparison of versions. */
const noRecords: ReadonlyArray<string> = []

/** A value's key in memory. It borrows the outbox's prefix, since a near cache holds no server's entry under that. */
const memoryKeyOf = <A, R>({ entries }: Use<A, R>, key: string) =>
  ReservedKeys.ofOutbox(`${entries.format.version?.()}\0${key}`)

/** The result of a lookup that has found a valid entry. A value is held in this form, so that a hit builds nothing. */
const foundOf = <A, R>(use: Use<A, R>, prepared: Prepared, tags: IndexedTags, decoded: Decoded | undefined): Found => {
  const { json, loadedAt } = prepared
  const { key, value } = prepared.entry
  // These are copied from the entry as a server would hold it: its expiry, its load's duration (`took`), whether it is
  // made from a stale value (`isKept`), and the number of the last server fault before its load (`faultEpoch`).
  const entry = Result.map(use.entries.format.read(value), ({ _tag, faultEpoch, expiresAt, isKept, took }) => ({
    _tag,
    faultEpoch,
    expiresAt,
    isKept,
    isLoaded: true,
    json,
    loadedAt,
    took,
    seen: noRecords,
    tags: tags.names
  }))
  // This tells the next load the tags. No version has been read (`states`), and none makes it stale (`staleSince`).
  const compared = { entry: { loadedAt, seen: noRecords, tagKeys: tags.keys }, states: noStates }
  return { _tag: "Found", key, json, entry, decoded, compared, isInvalidated: false, staleSince: Infinity }
}

/** An ended value as an invalidated entry, so that statistics can tell why. Tags in doubt get an unknown version. */
const ended = ({ found }: Local, tagsInDoubt: Iterable<string> | undefined): Found => {
  const states = new Map(Array.from(tagsInDoubt ?? [], (tagKey) => [tagKey, TagState.unknown]))
  return { ...found, isInvalidated: true, compared: { ...found.compared, states } }
}

/**
 * The values of tenants, or those of no tenant. `index` applies reports to the values that are held, and `watches` to
 * the loads that are still running. `inDoubt` gives those of some tags whose failed expiry waits for a retry.
 */
const makeSide = (inDoubt: PendingRemovals.PendingRemovals["among"]) => ({
  inDoubt,
  index: new TagIndex(),
  watches: new TagWatches((tagKeys) => inDoubt(tagKeys) !== undefined)
})

export const make = (host: Host): LocalValues => {
  const { context } = host
  const pendingRemovals = PendingRemovals.of(context)
  // A tenant's expiry also ends the values of no tenant, but not those of other tenants.
  const ofTenants = makeSide((tagKeys) => pendingRemovals.among(tagKeys))
  const ofNobody = makeSide((tagKeys) => pendingRemovals.among(tagKeys) ?? pendingRemovals.amongOfTenants(tagKeys))
  const sides = [ofTenants, ofNobody]
  const sideOf = <A, R>({ entries }: Use<A, R>) => (entries.owner === Owners.nobody ? ofNobody : ofTenants)
  // On Redis, a flush is noticed by the loss of a marker entry, so values are kept only while that entry is known to
  // exist. A GhostDB node reports a flush as such, and needs no marker.
  const isOnRedis = context.channel !== undefined
  const marker = isOnRedis ? new FlushMarker(host.now) : undefined

  let resets = 0
  const allWritten = () => {
    resets++
    marker?.reported()
    for (const { index, watches } of sides) {
      index.allWritten()
      watches.allWritten()
    }
  }
  const written = (key: string, isOwn = false) => {
    // A report of the marker may mean a flush. This process's own attempts to create it do not count: many callers may
    // try at once, and the channel reports the one write that succeeds.
    if (key === ReservedKeys.localMarker && !isOwn) return allWritten()
    if (!ReservedKeys.isTagVersion(key)) return
    for (const { index, watches } of sides) {
      index.written(key)
      watches.written(key, isOwn)
    }
    // The tags of database tables are expired outside all namespaces. So a report of such a tag in a tenant's namespace
    // is no expiry: it only shows that the tenant's load has written the tag's version.
    const plainKey = ReservedKeys.stripNamespace(key)
    if (plainKey === undefined || TableTagPrefix.isKey(plainKey)) return
    ofNobody.index.written(plainKey)
    ofNobody.watches.written(plainKey, isOwn)
  }

  /**
   * Waits for a confirmation, and asks once more if a reported flush has failed it. A flush fails all waiting callers,
   * who would otherwise not share one load of their value.
   */
  const confirmOn = (memory: Memory, readTimeout: number) => {
    const before = resets
    return Effect.flatMap(memory.confirm(readTimeout), (isConfirmed) =>
      !isConfirmed && resets > before && host.isLossless() ? memory.confirm(readTimeout) : Effect.succeed(isConfirmed)
    )
  }

  const pathOn = (memory: Memory): LocalPath => ({
    // Gives false if the read must use the servers' entries instead.
    enter: ({ backend, entries }, fiber) => {
      // Memory may answer this fiber at once ("open"), after a confirmation, or not at all ("closed"), as in a load.
      const access = memory.accessOf(fiber)
      if (access === "closed" || !host.isLossless()) return Effect.succeed(false)
      const confirm = () => confirmOn(memory, entries.settings.readTimeout)
      const ensureMarker = () => marker?.ensure(backend, confirm) ?? Effect.succeed(true)
      if (access === "open") return ensureMarker()
      // A miss waits too, since the late report of an earlier write would end the value that it is about to load.
      return Effect.flatMap(confirm(), (isConfirmed) => (isConfirmed ? ensureMarker() : Effect.succeed(false)))
    },

    find: (use, key) => {
      const held = memory.find(memoryKeyOf(use, key), memory.now())
      const local = held?._tag === "Hit" && held.kept instanceof Local ? held.kept : undefined
      const inDoubt = local && sideOf(use).inDoubt(local.tags.keys)
      if (local !== undefined && inDoubt === undefined && !local.tags.isWritten()) {
        memory.served(1)
        return local.found
      }
      host.missed(1)
      return local === undefined ? miss : ended(local, inDoubt)
    },

    // If this process expires one of the load's tags, `retire` stops further callers from joining the load.
    watch: (use, tagsSoFar, load) =>
      sideOf(use).watches.start(tagsSoFar, host.isLossless() && marker?.isThere !== false, () =>
        SingleFlight.of(context).retire(load)
      ),

    // Gives the reason if the value is not kept.
    keep: (use, prepared) => {
      const { entry, json, tagKeys } = prepared
      const [memoryKey, tags] = [memoryKeyOf(use, entry.key), sideOf(use).index.add(tagKeys)]
      JsonValue.freeze(json)
      const decoded = host.slotFor?.(memoryKey)
      const held = Object.assign(new Hit(json), {
        decoded,
        kept: new Local(foundOf(use, prepared, tags, decoded), tags)
      })
      const extras = { bytes: bytesOfLocal + tags.bytes, onLeave: () => tags.release() }
      return host.holdLocal(memoryKey, held, Ttl.toMillis(entry.ttl), extras) ? undefined : "too_large"
    },

    remove: (use, key) => host.drop(memoryKeyOf(use, key))
  })

  return { pathOn, written, allWritten }
}
