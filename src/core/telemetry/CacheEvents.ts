/** The events that a client's stores emit for lookups and loads, and the stream that delivers them. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"

/**
 * The outcome of a `getOrElse` lookup, or of the work behind it.
 *
 * - `Hit`: a value that has not expired. `Stale`: an expired value, served while it is refreshed. `NegativeHit`: a
 *   cached failure or absence. `Miss`: no usable value, so the effect runs or is awaited. `Shared`: the caller waited
 *   for another caller's work.
 * - `Stored`: the effect's value was stored. `NotStored`: it was not stored, because its `ttl` is 0, the key was
 *   written meanwhile, or it is too large.
 * - `Refreshed` and `RefreshFailed`: a background refresh ended.
 * - `TimedOut`: a caller stopped waiting for the effect because of its `timeout`.
 * - `Outage`: no node served a command, and the caller continued without the cache.
 *
 * @category models
 * @since 0.1.0
 */
export interface CacheEvent {
  /** What happened: see above. */
  readonly type:
    | "Hit"
    | "Stale"
    | "NegativeHit"
    | "Miss"
    | "Shared"
    | "Stored"
    | "NotStored"
    | "Refreshed"
    | "RefreshFailed"
    | "TimedOut"
    | "Outage"
  /** The key, with the store's prefix. */
  readonly key: string
  /** The store's `name`. */
  readonly store: string
  /** When it happened, in milliseconds since the epoch. */
  readonly at: number
  /** Set for `Hit`, `Stale` and `NegativeHit`: the mean time of this store's recent loads, in milliseconds. */
  readonly saved?: number | undefined
  /** Set for `Stored` and `NotStored`: the milliseconds that the load took, for all its keys together. */
  readonly took?: number | undefined
  /** Set for `Stored`, if a value was replaced because of its age: whether the new value equals the old one. */
  readonly isUnchanged?: boolean | undefined
}

/** All events from now on. A slow consumer loses the oldest ones. */
export const stream = (listeners: Set<(event: CacheEvent) => void>): Stream.Stream<CacheEvent> =>
  Stream.unwrap(
    Effect.gen(function* () {
      const queue = yield* Queue.sliding<CacheEvent>(4096)
      const listener = (event: CacheEvent) => {
        Queue.offerUnsafe(queue, event)
      }
      yield* Effect.acquireRelease(
        Effect.sync(() => listeners.add(listener)),
        () => Effect.sync(() => listeners.delete(listener))
      )
      return Stream.fromQueue(queue)
    })
  )
