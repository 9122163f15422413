/** The `Persistence` of `effect/persistence` on a GhostDB cluster, for `PersistedCache` and persisted resolvers. */
import * as Arr from "effect/Array"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Persistence from "effect/persistence/Persistence"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import { GhostDB } from "../GhostDB.ts"
import * as ClearableEntries from "./ClearableEntries.ts"
import * as PersistenceCompat from "./PersistenceCompat.ts"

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
 * A persistence whose stores are in the cluster, shared by all processes that use their `storeId`. TTLs are exact,
 * by the `Clock`; `clear` removes all values of one store, for all processes.
 * - A value that is too large, or that JSON cannot hold, is not stored: `set` removes the old value, logs why, and
 *   succeeds, so that a loaded value reaches its caller.
 * - An outage is a `PersistenceError`. If the client fails open, it counts as a miss instead, and a `set` is dropped.
 *   `getMany` and `setMany` fail as a whole; values that a failed `setMany` has already stored remain.
 * - A value that a fiber sets after a miss may be a loaded value or a new one. If another process has written a
 *   different value since the miss, either of the two may be the older, so the key is left without a value.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = ({
  prefix = ""
}: PersistenceOptions = {}): Effect.Effect<Persistence.BackingPersistence["Service"], never, GhostDB> =>
  Effect.map(GhostDB, (db) =>
    Persistence.BackingPersistence.of({
      make: (storeId) =>
        Effect.sync((): Persistence.BackingPersistenceStore => {
          // `isRefilled` turns on the rule above for a value that is set after a miss.
          const namespace = ClearableEntries.make(db, ReservedKeys.space("Persistence", prefix, storeId), {
            isRefilled: true
          })
          return {
            get: (key) => Effect.mapBoth(namespace.get(key), { onFailure: failed("get"), onSuccess: objectOf }),
            getMany: (keys) =>
              Effect.mapBoth(namespace.getMany(keys), {
                onFailure: failed("getMany"),
                // The result has one item per key.
                onSuccess: (found) => found.map(objectOf) as Arr.NonEmptyArray<object | undefined>
              }),
            set: (key, value, ttl) => Effect.mapError(namespace.setMany([[key, value, millis(ttl)]]), failed("set")),
            setMany: (entries) =>
              Effect.mapError(
                namespace.setMany(Arr.map(entries, ([key, value, ttl]) => [key, value, millis(ttl)] as const)),
                failed("setMany")
              ),
            remove: (key) => Effect.mapError(namespace.remove(key), failed("remove")),
            clear: Effect.mapError(namespace.clear, failed("clear"))
          }
        })
    })
  )

/**
 * {@link make} as a layer: only the `BackingPersistence`, like Effect's `layerBackingRedis`.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerBackingGhostDB = (
  options?: PersistenceOptions
): Layer.Layer<Persistence.BackingPersistence, never, GhostDB> =>
  Layer.effect(Persistence.BackingPersistence, make(options))

/**
 * The `Persistence` that `PersistedCache` and `RequestResolver.persisted` require, like Effect's `layerRedis`.
 *
 * @example
 * import { Effect, Layer, Schema } from "effect"
 * import { Persistable, PersistedCache } from "effect/persistence"
 * import { GhostDBLive } from "effect-ghostdb"
 * import * as GhostDBPersistence from "effect-ghostdb/Persistence"
 *
 * class NameOf extends Persistable.Class<{ payload: { readonly id: number } }>()("NameOf", {
 *   primaryKey: ({ id }) => String(id),
 *   success: Schema.String
 * }) {}
 *
 * const program = Effect.gen(function* () {
 *   const lookup = ({ id }: NameOf) => Effect.succeed(`user ${id}`)
 *   const names = yield* PersistedCache.make(lookup, { storeId: "names", timeToLive: () => "1 hour" })
 *   return yield* names.get(new NameOf({ id: 1 }))
 * })
 *
 * const layer = GhostDBPersistence.layerGhostDB().pipe(Layer.provide(GhostDBLive("gdb.conf")))
 *
 * @category layers
 * @since 0.1.0
 */
export const layerGhostDB = (options?: PersistenceOptions): Layer.Layer<Persistence.Persistence, never, GhostDB> =>
  Layer.effect(Persistence.Persistence, Effect.map(make(options), PersistenceCompat.make))

/**
 * A short name for {@link layerBackingGhostDB}.
 *
 * @example
 * import { Layer } from "effect"
 * import type { Persistence } from "effect/persistence"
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
export const layer: typeof layerBackingGhostDB = layerBackingGhostDB

/**
 * Another name for {@link layerGhostDB}.
 *
 * @category layers
 * @since 0.1.0
 */
export const layerResult: typeof layerGhostDB = layerGhostDB

const millis = (ttl: Duration.Duration | undefined) =>
  ttl === undefined ? Number.POSITIVE_INFINITY : Duration.toMillis(ttl)

const objectOf = (found: Option.Option<unknown>): object | undefined =>
  Option.isSome(found) && typeof found.value === "object" && found.value !== null ? found.value : undefined

const failed = (method: string) => (cause: unknown) =>
  new Persistence.PersistenceError({ message: `GhostDB: ${method} failed`, cause })
