/** The options of a near cache, with their defaults and checks. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Backend } from "../core/backend/Backend.ts"
import type { Invalidations } from "../core/backend/Channel.ts"
import { unknownOptions } from "../core/model/GhostDBConfig.ts"
import { logWarnings } from "../core/model/misuse.ts"
import { illegal, shown } from "../core/model/shown.ts"
import { type ShortText, Ttl } from "../core/model/Ttl.ts"
import type { GhostDB } from "../GhostDB.ts"
import * as ClientChannel from "./ClientChannel.ts"

/**
 * The capacity of a `NearCache`, and how long it holds values.
 *
 * @category options
 * @since 0.1.0
 */
export interface NearCacheOptions {
  /** The maximum number of entries and tags; one more evicts the least recently used. 1 or more. */
  readonly capacity: number
  /**
   * The maximum size of all entries in bytes, estimated: 2 for each character, 8 for a number, and 64 for each entry. A
   * value that exceeds it alone is not held. Default: no limit but `capacity`.
   */
  readonly maxBytes?: number | undefined
  /**
   * How long a value is held, and so how old it may be with `consistent: false` and no channel. A Duration is
   * not rounded. An entry is not held beyond its own expiry, if that is known: from the server, from the entry
   * (`expiry: "exact"`), from this process's `put`, or from the `ttl` of the store that reads it.
   */
  readonly ttl: Ttl | ShortText
  /** How long the absence of a value is held. Default: not at all. */
  readonly absenceTtl?: Ttl | ShortText | undefined
  /**
   * Whether a store decodes a held entry once, and gives the same frozen value to all its callers. That saves the
   * schema's time on each hit. Callers must not change the value, as by `sort` or `push`. Such an entry counts about
   * twice towards `maxBytes`. Default: each caller gets a copy.
   *
   * @since 0.2.0
   */
  readonly shareValues?: boolean | undefined
  /**
   * Whether memory answers only after the servers have confirmed that they have reported every earlier write, so that
   * no read gets an old value. That takes an empty round trip, which the reads in `NearCache.together` share.
   * With `false`, a hit takes no round trip, and may be old. Default: true.
   *
   * @since 0.7.0
   */
  readonly consistent?: boolean | undefined
  /** Exchanges writes with other processes. A consistent near cache needs none. */
  readonly invalidations?: Invalidations | undefined
}

/**
 * {@link NearCacheOptions}, whose channel the layer may make itself.
 *
 * @category options
 * @since 0.1.0
 */
export interface NearCacheLayerOptions extends Omit<NearCacheOptions, "invalidations"> {
  /**
   * Tells of the writes of other processes: `Invalidations.throughNodes`, `Redis.invalidations(…)`, or a channel of
   * your own. A consistent near cache only publishes to one of your own, and listens to the client's. Default: the
   * client's channel, or none with `consistent: false`, where their writes are seen when the `ttl` ends.
   */
  readonly invalidations?: Invalidations | Effect.Effect<Invalidations, never, GhostDB | Scope.Scope> | undefined
}

/**
 * The options of a near cache that is never old. It needs neither `invalidations` nor a `ttl`.
 *
 * @category options
 * @since 0.8.0
 */
export interface ConsistentNearCacheOptions extends Omit<NearCacheLayerOptions, "consistent" | "ttl"> {
  /** Memory answers only after the servers have confirmed that they have reported every earlier write. */
  readonly consistent?: true | undefined
  /**
   * How long a value is held before it is read from its server again. A server does not see reads from memory, so with
   * a long time a full one evicts the keys that are read most. Default: 1 minute.
   */
  readonly ttl?: Ttl | ShortText | undefined
}

export type AnyOptions = NearCacheLayerOptions | ConsistentNearCacheOptions

const known: { readonly [Name in keyof NearCacheOptions]-?: true } = {
  capacity: true,
  maxBytes: true,
  ttl: true,
  absenceTtl: true,
  shareValues: true,
  consistent: true,
  invalidations: true
}

const isMade = (channel: AnyOptions["invalidations"]): channel is Invalidations | undefined => !Effect.isEffect(channel)

/** The options but the channel, with times in milliseconds. Throws on an invalid option. */
const checked = (options: AnyOptions) => {
  const { absenceTtl, capacity, consistent = true, maxBytes = Infinity, shareValues = false } = options
  if (!Number.isSafeInteger(capacity) || capacity < 1) {
    throw illegal(`capacity must be a whole number, 1 or more, not ${capacity}`)
  }
  if (!(maxBytes > 0)) throw illegal(`maxBytes must be more than 0, not ${maxBytes}`)
  if (typeof shareValues !== "boolean") throw illegal(`shareValues must be true or false, not ${shown(shareValues)}`)
  if (typeof consistent !== "boolean") throw illegal(`consistent must be true or false, not ${shown(consistent)}`)
  if (options.ttl === undefined && !consistent) throw illegal("a near cache with consistent: false needs a ttl")
  const { ttl = "1 minute" } = options
  return {
    capacity,
    maxBytes,
    consistent,
    shareValues,
    lifetime: Ttl.toMillis(ttl),
    absenceLifetime: absenceTtl === undefined ? 0 : Ttl.toMillis(absenceTtl)
  }
}

export type Settings = ReturnType<typeof checked> & Pick<NearCacheOptions, "invalidations">

/** Checks the options of a near cache in front of `backend`, and opens its channel. Invalid options are a defect. */
export const resolve = Effect.fnUntraced(function* (
  options: AnyOptions,
  backend: Backend
): Effect.fn.Return<Settings, never, GhostDB | Scope.Scope> {
  const settings = checked(options)
  yield* logWarnings(unknownOptions(options, (name) => Object.hasOwn(known, name), "capacity: 10_000"))
  const ofUser = isMade(options.invalidations) ? options.invalidations : yield* options.invalidations
  // A consistent near cache needs a channel that can `confirm` that all earlier writes have been reported. If the
  // user's cannot, it listens to the client's channel, on which the servers themselves report written keys.
  if (!settings.consistent || ofUser?.confirm !== undefined) return { ...settings, invalidations: ofUser }
  const ofClient = yield* ClientChannel.make(backend)
  return { ...settings, invalidations: ofUser === undefined ? ofClient : alsoPublishing(ofClient, ofUser) }
})

/**
 * Listens to the client's channel, and also publishes to the user's, where other processes' near caches with
 * `consistent: false` may listen. The user's `publish` may wait or fail, so it must run in the background, and not as
 * part of the write (`isImmediate`).
 */
const alsoPublishing = (ofClient: Invalidations, ofUser: Invalidations): Invalidations => ({
  ...ofClient,
  isImmediate: false,
  publish: (invalidation) => Effect.andThen(ofClient.publish(invalidation), () => ofUser.publish(invalidation))
})
