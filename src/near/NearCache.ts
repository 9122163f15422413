/**
 * The layer of a near cache: a bounded cache in this process, in front of `get`. This file puts its state (`Tier.ts`)
 * and its commands together, and connects them to the **channel** that reports other processes' writes. A consistent
 * near cache answers a read only after a **confirmation**: a round trip which shows that all earlier writes have been
 * reported.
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
import type { Invalidation, Invalidations, Timed } from "../core/backend/Channel.ts"
import * as ClientContext from "../core/backend/ClientContext.ts"
import { withMiddleware } from "../core/backend/Middleware.ts"
import * as ReadGroups from "../core/backend/ReadGroups.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as Service from "../core/backend/Service.ts"
import * as Subscribers from "../core/backend/Subscribers.ts"
import * as BackgroundWrites from "../core/runtime/BackgroundWrites.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import { GhostDB } from "../GhostDB.ts"
import * as AboveWrapper from "./AboveWrapper.ts"
import * as NearCommands from "./NearCommands.ts"
import * as NearConfirmations from "./NearConfirmations.ts"
import type { ConsistentNearCacheOptions, NearCacheLayerOptions } from "./NearOptions.ts"
import * as NearOptions from "./NearOptions.ts"
import { Tier } from "./Tier.ts"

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
 * - An entry with tags takes a further place for each tag. If a full near cache would need several new places for such
 *   an entry, it holds the entry only once that has been read several times.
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
    return Layer.effectContext(make(options))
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

const serviceOf = (tier: Tier): NearCacheService => {
  const { confirmations, entries } = tier
  // The numbers follow a sweep of expired entries, since a test clock does not move the timer that sweeps.
  const sweep = Effect.sync(entries.sweep)
  return {
    stats: Effect.map(sweep, () => ({
      hits: tier.hits,
      misses: tier.misses,
      size: entries.size,
      ...(confirmations && { confirmations: confirmations.count() })
    })),
    bytes: Effect.map(sweep, () => entries.bytes),
    clear: Effect.sync(() => tier.dropAll())
  }
}

const make = Effect.fnUntraced(function* (options: NearOptions.AnyOptions) {
  const backend = Service.backendOf(yield* GhostDB)
  const clock = yield* Clock.Clock
  const settings = yield* NearOptions.resolve(options, backend)
  const { admin, context } = backend
  const confirm = settings.consistent ? settings.invalidations?.confirm : undefined
  const tier = new Tier(context, clock, settings, confirm && (yield* NearConfirmations.make(context, confirm)))
  yield* Effect.addFinalizer(() => Effect.sync(() => tier.close()))
  const forkWrite = yield* BackgroundWrites.make((write) => ClientContext.fork(context, write))
  const publisher = yield* connect(settings.invalidations, forkWrite, tier)

  const flush = Effect.onExit(admin.flush, (exit) => {
    tier.flushed(Exit.isSuccess(exit) && exit.value === "FLUSHED")
    return publisher.all
  })
  const makeCommands = backend.wrapper === undefined ? NearCommands.make : AboveWrapper.make
  const near = withMiddleware(backend, {
    ...makeCommands(backend, tier, publisher.keys),
    admin: { ...admin, flush },
    isNear: true,
    sharesValues: settings.shareValues,
    // A user's wrapper such as `{ ...client, get }` names `client` in `spreads`, so that others may expect the same
    // answers from both. That does not hold for a near cache above the wrapper, which therefore names it in `beneath`.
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
  return Context.make(GhostDB, Service.make(near)).pipe(Context.add(NearCache, serviceOf(tier)))
})

/** Tells other processes of this process's writes. */
interface Publisher {
  readonly keys: (keys: ReadonlyArray<string>) => Effect.Effect<void>
  readonly all: Effect.Effect<void>
}

/** Listens to the channel while the scope is open, and drops the keys that other processes have written. */
const connect = (
  invalidations: Invalidations | undefined,
  forkWrite: BackgroundWrites.ForkWrite,
  tier: Tier
): Effect.Effect<Publisher, never, Scope.Scope> => {
  const { confirmations } = tier
  if (invalidations === undefined) return Effect.succeed({ keys: () => Effect.void, all: Effect.void })
  const from = crypto.randomUUID()
  const receive = (invalidation: Timed) => {
    // `until` limits how long memory may answer without news. A consistent near cache confirms each read instead.
    if (invalidation.until !== undefined && confirmations === undefined) tier.entries.answerUntil(invalidation.until)
    if (invalidation.from === from) return
    switch (invalidation._tag) {
      case "Keys":
        return invalidation.keys.forEach(tier.reported)
      case "Tags":
        return invalidation.tags.map(ReservedKeys.tag).forEach(tier.drop)
      case "All":
        return tier.setNotified(invalidation.silent !== true, invalidation.isPartial)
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
        tier.setNotified(false)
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
