/**
 * A near cache: a bounded cache in this process, in front of `get`. A **channel** reports other processes' writes to
 * it. A consistent one answers a read only after a **confirmation**: a round trip which shows that all earlier writes
 * have been reported. It also holds tag **versions**, the small entries that show whether a tag has been expired, and
 * **local values**: the results of queries with `local: true`, which no server stores, and which end when a write of
 * one of their tags is reported.
 */

import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as PendingRemovals from "../cache/flight/PendingRemovals.ts"
import * as LocalPath from "../cache/load/LocalPath.ts"
import { HeldVersion } from "../cache/tags/TagState.ts"
import * as TagVersions from "../cache/tags/TagVersions.ts"
import type { Backend } from "../core/backend/Backend.ts"
import type { Invalidation, Invalidations, Timed } from "../core/backend/Channel.ts"
import * as ClientContext from "../core/backend/ClientContext.ts"
import { withMiddleware } from "../core/backend/Middleware.ts"
import * as ReadGroups from "../core/backend/ReadGroups.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as Service from "../core/backend/Service.ts"
import * as Subscribers from "../core/backend/Subscribers.ts"
import { Hit, Miss } from "../core/model/Answer.ts"
import * as JsonValue from "../core/model/JsonValue.ts"
import { type ShortText, Ttl } from "../core/model/Ttl.ts"
import { evictedPrefix } from "../core/model/Wire.ts"
import * as KeyVersion from "../core/ring/KeyVersion.ts"
import * as BackgroundWrites from "../core/runtime/BackgroundWrites.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import * as ClientMetrics from "../core/telemetry/ClientMetrics.ts"
import { GhostDB } from "../GhostDB.ts"
import * as LocalValues from "./local/LocalValues.ts"
import { Admission } from "./NearAdmission.ts"
import * as NearCommands from "./NearCommands.ts"
import * as NearConfirmations from "./NearConfirmations.ts"
import * as NearEntries from "./NearEntries.ts"
import type { ConsistentNearCacheOptions, NearCacheLayerOptions } from "./NearOptions.ts"
import * as NearOptions from "./NearOptions.ts"
import { NearRequests } from "./NearRequests.ts"
import { SweepTimer } from "./SweepTimer.ts"
import type { Tier } from "./Tier.ts"

export type { ConsistentNearCacheOptions, NearCacheLayerOptions, NearCacheOptions } from "./NearOptions.ts"

/**
 * The statistics of a near cache.
 *
 * @category models
 * @since 0.1.0
 */
export interface NearCacheStats {
  /** Gets answered from this process. */
  readonly hits: number
  /** Gets that went to a node, or waited for one that did. */
  readonly misses: number
  /** The number of entries. It may include those that have expired in the last second. */
  readonly size: number
  /**
   * The round trips by which a `consistent` near cache has confirmed that it is up to date. If there is about one for
   * each read, the reads do not share them: see {@link NearCache.together}.
   *
   * @since 0.8.0
   */
  readonly confirmations?: number | undefined
}

/**
 * The near cache itself.
 *
 * @category models
 * @since 0.1.0
 */
export interface NearCacheService {
  /** The hits and misses since the layer was built, and the current number of entries. */
  readonly stats: Effect.Effect<NearCacheStats>
  /** The estimated size of all entries, in bytes: see `maxBytes`. */
  readonly bytes: Effect.Effect<number>
  /** Drops all values of this process; the nodes keep theirs. */
  readonly clear: Effect.Effect<void>
}

/**
 * A near cache. Its layer takes a `GhostDB` and gives one whose `get` answers from this process where it can:
 *
 * - A value is held after a `get` found it. Concurrent gets of a key share one request, with `consistent` only
 *   once they are confirmed. Values are frozen because callers share them.
 * - While it is full, a read that lacks several keys, a tag among them, is held only if it comes often.
 * - This process's `put`, `add`, `delete` and `flush` drop the entries that they change, and a `get` in flight does not
 *   restore them. If a write fails or is interrupted, a node may still carry it out, so its keys are not held for
 *   twice the client's `deadline`. That includes a write that `failOpen` drops. After a flush that is not confirmed,
 *   no key is held for that time.
 * - Writes of other processes are seen as soon as they have returned. With `consistent: false`, they are seen when the
 *   `ttl` ends, or through `invalidations`.
 * - Reads inside a load, locks, and the lookups of callers that wait for a lock bypass the near cache.
 * - Hits and misses are counted in `stats` and in `ghostdb.client.near_cache.hits` and `.misses`.
 *
 * @example
 * import { Layer } from "effect"
 * import { GhostDBLive, NearCache } from "effect-ghostdb"
 *
 * const layer = NearCache.layer({ capacity: 100_000, maxBytes: 16_000_000 }).pipe(
 *   Layer.provide(GhostDBLive("gdb.conf"))
 * )
 *
 * @category layers
 * @since 0.1.0
 */
export class NearCache extends Context.Service<NearCache, NearCacheService>()("effect-ghostdb/NearCache") {
  /**
   * Makes the layer that puts a consistent near cache in front of the provided `GhostDB`. If that client cannot
   * confirm, a warning is logged, and every read goes to the client. Invalid options are a defect.
   *
   * @since 0.8.0
   */
  static layer(options: ConsistentNearCacheOptions): Layer.Layer<GhostDB | NearCache, never, GhostDB>
  /** Makes the layer of a near cache with a `ttl`, which may set `consistent: false`. Invalid options are a defect. */
  static layer(options: NearCacheLayerOptions): Layer.Layer<GhostDB | NearCache, never, GhostDB>
  static layer(options: NearOptions.AnyOptions): Layer.Layer<GhostDB | NearCache, never, GhostDB> {
    return Layer.effectContext(
      Effect.gen(function* () {
        const backend = Service.backendOf(yield* GhostDB)
        const { near, nearCache } = yield* make(
          backend,
          yield* Clock.Clock,
          yield* NearOptions.resolve(options, backend)
        )
        return Context.make(GhostDB, Service.make(near)).pipe(Context.add(NearCache, nearCache))
      })
    )
  }

  /**
   * Lets the reads of one request share a confirmation of a `consistent` near cache, so that they take one round trip.
   * They see every write that had returned when the effect began, and the effect's own writes. After the effect has
   * waited for anything else, such as a query or another service, its next read asks again. Its forks, such as
   * concurrent steps and whatever has a timeout, ask for themselves. As middleware of an HTTP server, it ends when the
   * response begins.
   *
   * @example
   * import { Effect } from "effect"
   * import { GhostDB, NearCache } from "effect-ghostdb"
   *
   * const handler = NearCache.together(Effect.all([GhostDB.get("flags"), GhostDB.get("prices")]))
   *
   * @since 0.7.0
   */
  static together<A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return ReadGroups.run(self)
  }
}

/** The entries of this process, the requests that load them, and the counters. */
const makeTier = (
  context: ClientContext.ClientContext,
  clock: Clock.Clock,
  settings: NearOptions.Settings,
  confirmations: NearConfirmations.Confirmations | undefined
) => {
  const now = () => Fibers.now(clock)
  const entries = NearEntries.make(settings, now)
  // The timer frees expired entries. With `isolatesCallers`, as on Cloudflare Workers, a timer would end with one
  // request, so they are freed only when another entry is held.
  const timer = context.isolatesCallers ? undefined : new SweepTimer(entries)
  const holdEntry: typeof entries.hold = (key, read, lifetime) => {
    entries.hold(key, read, lifetime)
    timer?.start()
  }
  const { deadline, registry } = context
  let hits = 0
  let misses = 0
  /** False while the channel may miss the writes of other processes. */
  let isNotified = true
  /** Like `isNotified`, but also false while the channel skips some server. Local values need all servers' reports. */
  let isLossless = true

  // A consistent near cache can hold a miss only if its channel reports the creation of a key.
  const holdsMisses = !settings.consistent || settings.invalidations?.missesNewKeys !== true

  /** The reads in flight. `write` and `writeAll` detach them: no later read joins them, and their replies go unheld. */
  const requests = new NearRequests(context)
  /**
   * Keeps in memory what a read, sent at `sentAt`, has found. A hit is held until the earliest of its expiry on the
   * server, the expiry inside the value (`expiryOf`), and the end of its store's TTL (`holdFor`).
   */
  const hold: Tier["hold"] = (key, read, { expiryOf, holdFor = Infinity }, sentAt, wasHeld) => {
    if (!isNotified) return
    if (read._tag === "Miss") {
      // Some misses say nothing about the key: no server has answered, or the read did not wait for it (`isUnread`).
      if (read.isOutage === true || read.isUnread === true || !holdsMisses) return
      // A miss is held without its fence (the token that guards a load's write), which would be too old for a later
      // load. The miss of a tag's version keeps its fence, which also says since when the node has lost no version.
      if (ReservedKeys.isTagVersion(key)) holdEntry(key, { ...read, isHeld: true }, settings.lifetime)
      else if (holdFor > 0) holdEntry(key, new Miss(), settings.absenceLifetime)
      return
    }
    // A tag version that is already in memory (`wasHeld`) may be read again without asking for its TTL. If it is
    // unchanged, it keeps its expiry. A changed version cannot be held without a TTL.
    if (wasHeld) {
      const before = entries.find(key, now())
      if (before?._tag === "Hit" && JsonValue.isSame(before.value, read.value)) return entries.renew(key)
      if (read.timeLeft === undefined) return entries.drop(key)
    }
    JsonValue.freeze(read.value)
    const leftOnServer = sentAt + (read.timeLeft ?? Infinity) - now()
    const leftByEntry = (expiryOf?.(read.value) ?? Infinity) - clock.currentTimeMillisUnsafe()
    // Stores fill two slots of the held hit later: `decoded` with the decoded value, if callers share that
    // (`shareValues`), and `kept` with their verdict on the entry.
    const decoded = slotFor?.(key)
    const held = Object.assign(new Hit(read.value), { decoded, kept: undefined, isHeld: true as const })
    holdEntry(key, held, Math.min(holdFor, leftOnServer, leftByEntry))
  }
  const served = (keys: number) => {
    hits += keys
    ClientMetrics.nearCacheHits.updateUnsafe(keys, registry)
  }
  const missed = (count: number) => {
    // While writes go unreported, a read must not join an earlier request, whose reply may be from before a write.
    if (!isNotified) requests.writeAll()
    misses += count
    ClientMetrics.nearCacheMisses.updateUnsafe(count, registry)
  }
  const holdLocal: typeof entries.holdLocal = (...parts) => {
    const fits = entries.holdLocal(...parts)
    timer?.start()
    return fits
  }
  const slotFor = settings.shareValues ? entries.slotFor : undefined
  // The tags of a local value need not exist on a server, so the channel must report the first write of a key.
  const local =
    settings.consistent && holdsMisses
      ? LocalValues.make({ context, now, drop: entries.drop, holdLocal, slotFor, missed, isLossless: () => isLossless })
      : undefined
  const drop = (key: string, isOwnWrite = false) => {
    requests.write(key)
    entries.drop(key)
    local?.written(String(key), isOwnWrite)
  }
  /**
   * Drops the key's own version, a small entry that values computed from the key depend on. A write of the key removes
   * it on the server, but not all channels report that.
   */
  const dropVersion = (key: string) => {
    const version = KeyVersion.of(key)
    requests.write(version)
    entries.drop(version)
  }
  /** Drops a key that the channel has reported as written. */
  const reported = (key: string) => {
    drop(key)
    if (!settings.consistent) dropVersion(key)
    // A channel of untyped code may report a key that is no string.
    if (!String(key).startsWith(evictedPrefix)) return
    // A node reports an evicted tag version under this prefix. The entries in memory stay valid under it, but no load
    // may use it, since other clients would reject the new entry.
    const tagKey = key.slice(evictedPrefix.length)
    const held = entries.peek(tagKey, now())
    const version = held && TagVersions.stateOfRead(tagKey, held)
    if (version instanceof HeldVersion) version.isEvicted = true
  }
  const dropAll = () => {
    requests.writeAll()
    entries.clear()
    local?.allWritten()
  }
  /** While the near cache is not notified of other processes' writes, it holds nothing. */
  const setNotified = (notified: boolean, isPartial = false) => {
    isNotified = notified
    isLossless = notified && !isPartial
    dropAll()
  }
  // The numbers follow a sweep, since a test clock does not move the timer.
  const sweep = Effect.sync(entries.sweep)
  const nearCache: NearCacheService = {
    stats: Effect.map(sweep, () => ({
      hits,
      misses,
      size: entries.size,
      ...(confirmations && { confirmations: confirmations.count() })
    })),
    bytes: Effect.map(sweep, () => entries.bytes),
    clear: Effect.sync(dropAll)
  }
  return {
    nearCache,
    close: Effect.sync(() => timer?.close()),
    confirmations,
    requests,
    hold,
    memory: { find: entries.find, watch: entries.watch, keep: entries.keep, now, served },
    drop: (key: string) => drop(key),
    reported,
    setNotified,
    answerUntil: entries.answerUntil,
    peek: entries.peek,
    isYoung: entries.isYoung,
    admission: new Admission(entries, settings.capacity),
    find: (key: string, withTimeLeft: boolean) => {
      const found = entries.find(key, now())
      if (found !== undefined) served(1)
      if (!withTimeLeft || found?._tag !== "Hit") return found
      // The hit carries its remaining time, so that a near cache above this one does not hold it any longer.
      return new Hit(found.value, entries.timeLeft(key))
    },
    missed,
    local,
    /**
     * Drops a key after this process has written it. Without a `result`, the write has failed or was interrupted, and a
     * node may still carry it out, so the key is not held for a while.
     */
    written: (key: string, result: string | undefined, ttl: Ttl | undefined) => {
      drop(key, true)
      dropVersion(key)
      if (result === undefined) entries.block(key, 2 * deadline)
      // `willLive` records the new TTL, so that no later read holds the entry beyond it. A write that was not stored
      // leaves the existing entry and its expiry unchanged.
      else if (["STORED", "REMOVED", "NOT_FOUND"].includes(result)) entries.willLive(key, millisOf(ttl))
    },
    /** Drops all keys after a flush has ended. Unless all nodes have confirmed it, one may still carry it out. */
    flushed: (isConfirmed: boolean) => {
      dropAll()
      if (!isConfirmed) entries.blockAll(2 * deadline)
    }
  }
}

/** The near cache is middleware: it answers reads where it can, and drops what is written through it. */
const make = Effect.fnUntraced(function* (backend: Backend, clock: Clock.Clock, settings: NearOptions.Settings) {
  const { admin, context } = backend
  const confirm = settings.consistent ? settings.invalidations?.confirm : undefined
  const tier = makeTier(context, clock, settings, confirm && (yield* NearConfirmations.make(context, confirm)))
  yield* Effect.addFinalizer(() => tier.close)
  const forkWrite = yield* BackgroundWrites.make((write) => ClientContext.fork(context, write))
  const invalidations = yield* connect(settings.invalidations, forkWrite, tier)

  const flush = Effect.onExit(admin.flush, (exit) => {
    tier.flushed(Exit.isSuccess(exit) && exit.value === "FLUSHED")
    return invalidations.all
  })
  const near = withMiddleware(backend, {
    ...NearCommands.make(backend, { ...tier, publish: invalidations.keys }),
    admin: { ...admin, flush },
    isNear: true,
    sharesValues: settings.shareValues,
    // If the back end is a user's own service, such as `{ ...client, get }`, `spreads` names the copied `client`, which
    // others may then expect to give the same answers. A near cache's answers may differ, so it names that client as
    // `beneath` instead.
    wrapper: backend.wrapper && { spreads: undefined, beneath: backend.wrapper.spreads ?? backend.wrapper.beneath }
  })
  const [{ local }, memory] = [tier, near.memory]
  if (local !== undefined && memory !== undefined) {
    // Registers the functions by which a store finds and keeps local values in this memory, in place of a server.
    LocalPath.provide(memory, local.pathOn(memory))
    // A failed expiry of a tag is retried in the background. Once no retry is needed any more, the tag's local values
    // are dropped: another process may have expired the tag, and the channel may not have reported that yet.
    yield* PendingRemovals.onRelease(context, local.written)
  }
  return { near, nearCache: tier.nearCache }
})

/** A TTL in milliseconds, or `Infinity` for an invalid one, which the client will reject. */
const millisOf = (ttl: Ttl | ShortText | undefined): number => {
  try {
    return Ttl.toMillis(ttl ?? Ttl.forever)
  } catch {
    return Infinity
  }
}

/** Drops the keys that other processes have written, and publishes this process's writes. */
const connect = (
  invalidations: Invalidations | undefined,
  forkWrite: BackgroundWrites.ForkWrite,
  { answerUntil, confirmations, drop, reported, setNotified }: ReturnType<typeof makeTier>
): Effect.Effect<
  { readonly keys: (keys: ReadonlyArray<string>) => Effect.Effect<void>; readonly all: Effect.Effect<void> },
  never,
  Scope.Scope
> => {
  if (invalidations === undefined) return Effect.succeed({ keys: () => Effect.void, all: Effect.void })
  const from = crypto.randomUUID()
  const receive = (invalidation: Timed) => {
    // `until` limits how long memory may answer without news. A consistent near cache confirms each read instead.
    if (invalidation.until !== undefined && confirmations === undefined) answerUntil(invalidation.until)
    if (invalidation.from === from) return
    switch (invalidation._tag) {
      case "Keys":
        return invalidation.keys.forEach(reported)
      case "Tags":
        return invalidation.tags.map(ReservedKeys.tag).forEach(drop)
      case "All":
        // All entries are dropped. Until the next `All`, a `silent` channel reports no writes, and one with `isPartial`
        // does not listen to some server.
        return setNotified(invalidation.silent !== true, invalidation.isPartial)
    }
  }
  const publish = (invalidation: Invalidation): Effect.Effect<void> => {
    const published = invalidations.publish({ ...invalidation, from })
    // A `publish` that neither waits nor fails runs as part of the write, and any other in the background.
    if (invalidations.isImmediate === true) return published
    return forkWrite(Effect.ignore(Effect.sandbox(published), { log: true }))
  }
  return Effect.as(
    Subscribers.consume(invalidations, confirmations !== undefined, (invalidation) => {
      receive(invalidation)
      confirmations?.receive(invalidation)
    }).pipe(
      Effect.ensuring(Effect.sync(() => confirmations?.end())),
      Effect.tapCause((cause) => {
        if (Cause.hasInterruptsOnly(cause)) return Effect.void
        setNotified(false)
        return Effect.logWarning(
          "GhostDB: a near cache holds nothing, since its invalidations have ended in a defect",
          cause
        )
      }),
      Fibers.forkScoped
    ),
    {
      keys: (written: ReadonlyArray<string>) => {
        // No near cache holds volatile keys, such as locks, so their writes are not published.
        const shared = written.filter((key) => !ReservedKeys.isVolatile(key))
        const tags = shared.flatMap((key) => ReservedKeys.tagOf(key) ?? [])
        const keys = shared.filter((key) => ReservedKeys.tagOf(key) === undefined)
        return Effect.andThen(
          keys.length === 0 ? Effect.void : publish({ _tag: "Keys", keys }),
          tags.length === 0 ? Effect.void : publish({ _tag: "Tags", tags })
        )
      },
      all: publish({ _tag: "All" })
    }
  )
}
