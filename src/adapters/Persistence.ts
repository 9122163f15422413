/** The `Persistence` of `@effect/experimental` on a GhostDB cluster, for `PersistedCache` and persisted resolvers. */

import * as Persistence from "@effect/experimental/Persistence"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as ReservedKeys from "../core/backend/ReservedKeys.js"
import { GhostDB } from "../GhostDB.js"
import * as ClearableEntries from "./ClearableEntries.js"

/**
 * The options of a `Persistence` on GhostDB.
 *
 * @category options
 * @since 0.1.0
 */
export interface PersistenceOptions {
  /** Separates stores with the same `storeId`. Default: nothing. */
  readonly prefix?: string | undefined
}

/**
 * A persistence whose stores are in the cluster, shared by all processes that use their `storeId`. It is a cache: nodes
 * drop values when they are full or restart.
 *
 * - TTLs are exact, by the `Clock`.
 * - `clear` removes all values of one store, for all processes, and nothing else.
 * - A value that is too large, or that JSON cannot hold, is not stored: `set` removes the old value, logs why, and
 *   succeeds, so that a loaded value reaches its caller.
 * - An outage is a `PersistenceBackingError`. If the client fails open, it counts as a miss instead, and a `set` is
 *   dropped. `getMany` and `setMany` fail as a whole; values that a failed `setMany` has already stored remain.
 *
 * A value is stored as `{ "generation", "value", "expiresAt" }`, under keys that no other store has. The generation is
 * the store's current id, which `clear` changes. So every command also reads that id from its node, and a `set` during
 * a `clear` is lost with the other values.
 *
 * A value that a fiber sets after a miss may be a loaded one, as with `PersistedCache`, or a new one. If another
 * process has written a different value since the miss, either value may be the older, so the key is left without one.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = ({
  prefix = ""
}: PersistenceOptions = {}): Effect.Effect<Persistence.BackingPersistence, never, GhostDB> =>
  Effect.map(GhostDB, (db) =>
    Persistence.BackingPersistence.of({
      [Persistence.BackingPersistenceTypeId]: Persistence.BackingPersistenceTypeId,
      make: (storeId) =>
        Effect.sync(() => {
          const namespace = ClearableEntries.make(db, ReservedKeys.space("Persistence", prefix, storeId), {
            isRefilled: true
          })
          return {
            get: (key) => Effect.mapError(namespace.get(key), backingError("get")),
            getMany: (keys) => Effect.mapError(namespace.getMany(keys), backingError("getMany")),
            set: (key, value, ttl) =>
              Effect.mapError(namespace.setMany([[key, value, millis(ttl)]]), backingError("set")),
            setMany: (entries) =>
              Effect.mapError(
                namespace.setMany(entries.map(([key, value, ttl]) => [key, value, millis(ttl)])),
                backingError("setMany")
              ),
            remove: (key) => Effect.mapError(namespace.remove(key), backingError("remove")),
            clear: Effect.mapError(namespace.clear, backingError("clear"))
          }
        })
    })
  )

/**
 * The `BackingPersistence` of `PersistedCache` and the like in a GhostDB: {@link make} as a layer.
 *
 * @example
 * import { Persistence } from "@effect/experimental"
 * import { Layer } from "effect"
 * import { GhostDBLive } from "effect-ghostdb"
 * import * as GhostDBPersistence from "effect-ghostdb/Persistence"
 *
 * const layer: Layer.Layer<Persistence.BackingPersistence, unknown> = GhostDBPersistence.layer().pipe(
 *   Layer.provide(GhostDBLive("gdb.conf"))
 * )
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options?: PersistenceOptions): Layer.Layer<Persistence.BackingPersistence, never, GhostDB> =>
  Layer.effect(Persistence.BackingPersistence, make(options))

/**
 * What `PersistedCache` and `RequestResolver.persisted` require, built on {@link layer}.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerResult = (options?: PersistenceOptions): Layer.Layer<Persistence.ResultPersistence, never, GhostDB> =>
  // Effect builds a constant layer once in a program. Without `Layer.fresh`, all persistences would get the first one's
  // storage, also those of Effect's own layers.
  Layer.provide(Layer.fresh(Persistence.layerResult), layer(options))

const millis = Option.match({ onNone: () => Infinity, onSome: Duration.toMillis })

const backingError = (method: string) => (cause: unknown) => Persistence.PersistenceBackingError.make(method, cause)
