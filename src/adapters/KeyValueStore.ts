/** The `KeyValueStore` of `effect/persistence` on a GhostDB cluster. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import { shown } from "../core/model/shown.ts"
import { type ShortText, Ttl } from "../core/model/Ttl.ts"
import { GhostDB } from "../GhostDB.ts"
import * as ClearableEntries from "./ClearableEntries.ts"

/**
 * The options of a `KeyValueStore` on GhostDB.
 *
 * @category options
 * @since 0.1.0
 */
export interface KeyValueStoreOptions {
  /** The name of the store. Stores with the same name share their values, across processes. */
  readonly prefix: string
  /** How long a value is kept, to the millisecond by the `Clock`. Default -1: forever, within the limits of a cache. */
  readonly ttl?: Ttl | ShortText | undefined
}

/**
 * A store under a prefix of the cluster. It is a cache: nodes drop values when they are full or restart.
 * - `get` of bytes returns their base64, `getUint8Array` of a string its UTF-8.
 * - `clear` removes all values of this prefix, for all processes.
 * - `size`, `isEmpty`, `keys`, and `clearPrefix` with a prefix that is not empty, fail: GhostDB cannot list keys.
 * - `modify` is a `get` and a `set`, and not atomic.
 * - A `set` of a value that is too large, or of a string that is not well-formed Unicode, removes the old value and fails.
 * - Failures are a `KeyValueStoreError` with its `method`, `key` and `cause`: a `NoMoreServers`, a `KeyError`, or none
 *   if the cluster does not store a value because it is over `maxRequestBytes`. If the client fails open, an outage
 *   counts as a miss, and a `set` is dropped.
 *
 * @example
 * import { Effect, Layer } from "effect"
 * import { KeyValueStore } from "effect/persistence"
 * import { GhostDBLive } from "effect-ghostdb"
 * import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
 *
 * const program = Effect.gen(function* () {
 *   const store = yield* KeyValueStore.KeyValueStore
 *   yield* store.set("greeting", "hello")
 *   return yield* store.get("greeting")
 * })
 *
 * const layer = GhostDBKeyValueStore.layer({ prefix: "greetings" }).pipe(Layer.provide(GhostDBLive("gdb.conf")))
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = ({
  prefix,
  ttl = -1
}: KeyValueStoreOptions): Effect.Effect<KeyValueStore.KeyValueStore, never, GhostDB> =>
  Effect.map(GhostDB, (db) => {
    const namespace = ClearableEntries.make(db, ReservedKeys.space("KeyValueStore", prefix))
    const lifetime = Ttl.toMillis(ttl)

    const get = <A>(method: string, key: string, read: (value: typeof Stored.Type) => A | undefined) =>
      Effect.flatMap(Effect.mapError(namespace.get(key), failedWith(method, key)), (found) => {
        if (Option.isNone(found)) return Effect.undefined
        const value = Option.getOrUndefined(Option.map(decode(found.value), read))
        return value === undefined
          ? Effect.fail(failure(method, "the stored value is neither a string nor base64", key))
          : Effect.succeed(value)
      })
    const unlisted = (method: string) => Effect.fail(failure(method, "GhostDB does not list the keys of a prefix"))
    const clear = Effect.mapError(namespace.clear, failedWith("clear"))

    return KeyValueStore.make({
      get: (key) => get("get", key, (value) => (typeof value === "string" ? value : value.base64)),
      getUint8Array: (key) =>
        get("getUint8Array", key, (value) =>
          typeof value === "string"
            ? encoder.encode(value)
            : Result.getOrElse(Base64.decode(value.base64), () => undefined)
        ),
      set: (key, value) =>
        Effect.suspend(() => namespace.set(key, toStored(value), lifetime)).pipe(
          Effect.mapError(failedWith("set", key)),
          // Untyped code has passed neither a string nor bytes.
          Effect.catchDefect((defect) =>
            Cause.isIllegalArgumentError(defect) ? Effect.fail(failedWith("set", key)(defect)) : Effect.die(defect)
          ),
          Effect.flatMap((unstored) => {
            if (unstored === undefined) return Effect.void
            const { error, isJson } = unstored
            return Effect.fail(failure("set", error.message, key, isJson ? undefined : error))
          })
        ),
      remove: (key) => Effect.mapError(namespace.remove(key), failedWith("remove", key)),
      clear,
      clearPrefix: (part) => (part === "" ? clear : unlisted("clearPrefix")),
      size: unlisted("size"),
      keys: unlisted("keys"),
      isEmpty: unlisted("isEmpty")
    })
  })

/**
 * {@link make} as a layer.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: KeyValueStoreOptions): Layer.Layer<KeyValueStore.KeyValueStore, never, GhostDB> =>
  Layer.effect(KeyValueStore.KeyValueStore, make(options))

/** Throws if untyped code passes neither a string nor bytes, since such a value could not be read back. */
const toStored = (value: string | Uint8Array): typeof Stored.Type => {
  if (typeof value === "string") return value
  if (ArrayBuffer.isView(value)) return { base64: Base64.encode(value) }
  throw new Cause.IllegalArgumentError(`a value is a string or a Uint8Array, not ${shown(value)}`)
}

const Stored = Schema.Union([Schema.String, Schema.Struct({ base64: Schema.String })])
const decode = Schema.decodeUnknownOption(Stored)
const encoder = new TextEncoder()

const failure = (method: string, message: string, key?: string, cause?: Error) => {
  const where = key === undefined ? {} : { key }
  return new KeyValueStore.KeyValueStoreError({ method, message, ...where, ...(cause === undefined ? {} : { cause }) })
}

const failedWith = (method: string, key?: string) => (cause: Error) => failure(method, cause.message, key, cause)
