/**
 * The door between a client and the cache layer: all that either knows of the other besides the commands.
 *
 * The two may be of different copies of the package, as in a workspace with two releases or after a hot reload. So
 * what stands here keeps its name and meaning, and so do `Intent` and `Fence`, which pass through; what is added is
 * optional. Any other change takes the next {@link version}. A copy that finds no door of its version treats
 * the client as one written by hand, and is to the other copies as another process.
 */

import type * as Effect from "effect/Effect"
import type * as Either from "effect/Either"
import type * as Fiber from "effect/Fiber"
import type * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { Fence } from "../model/Fence.js"
import type { Fault, KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { DeleteResult, StoreResult } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import type { Ttl } from "../model/Ttl.js"
import type { Reply } from "../model/Wire.js"
import type { Registry } from "../runtime/Registry.js"
import type { CacheEvent } from "../telemetry/CacheEvents.js"

export const version = "Door/1"

/** The door of one service of a client. */
export interface Door {
  readonly shared: Shared
  /** Whether this service answers in an outage instead of failing. */
  readonly failsOpen: boolean
  /** Whether this service has a near cache. */
  readonly isNear: boolean
}

/** What all services of a client have in common, decorated or not. */
export interface Shared {
  /** Where background work runs. A service written by hand has none, and tells no guest of its writes. */
  readonly scope: Scope.Scope | undefined
  /** Starts a write in the background, which closing the client waits for. Clients of earlier releases lack it. */
  readonly forkWrite?: ((write: Effect.Effect<void>) => Effect.Effect<void>) | undefined
  /** How long a command takes at most, in milliseconds. */
  readonly deadline: number
  /** Whether work can vanish when the request that started it ends: see `Transport.Connections`. */
  readonly isolatesCallers: boolean
  readonly isTraced: (fiber: Fiber.RuntimeFiber<unknown, unknown>) => boolean
  readonly registry: Registry
  /** The cache layers that use the client: one for each copy of the package. */
  readonly guests: Array<Guest>
  /** Those who listen to `GhostDB.cacheEvents`. */
  readonly listeners: Set<(event: CacheEvent) => void>
  /**
   * Asks for the fences of keys that are about to be loaded: in one operation, in the order of the keys. Undefined for
   * a key whose server has none or does not answer. `isExact`: the entries say themselves when they end, so that a
   * server may keep an old one until the load is over.
   */
  fences?:
    | ((keys: ReadonlyArray<string>, isExact: boolean) => Effect.Effect<ReadonlyArray<Fence | undefined>>)
    | undefined
  /** The server of a key, and for how many milliseconds it keeps the entry, if it has one and says so. */
  locate?:
    | ((key: string) => Effect.Effect<{ readonly server: string; readonly keptFor: number | undefined }>)
    | undefined
  /** Opens other connections to the nodes, for requests that are held: commands must not wait behind those. */
  connect?:
    | ((limits: { attemptTimeout: number; maxReplyBytes: number }) => Effect.Effect<Line, never, Scope.Scope>)
    | undefined
}

/** Part of `Transport.Connections`. */
export interface Line {
  readonly post: (node: string, command: string, body: string, deadline: number) => Effect.Effect<Reply, Fault>
  readonly release: (node: string) => Effect.Effect<void>
  /** Whether the nodes are those of a test, which cannot fall silent unnoticed, and whose clock may stand still. */
  readonly isInProcess?: boolean | undefined
}

/** A cache layer, as the client and other copies see it. */
export interface Guest {
  /** Hears of a write, and runs it when it cannot be overtaken by an older value. */
  writing<A, E, R>(keys: ReadonlyArray<string>, write: Write<A, E, R>, how?: WriteOptions): Effect.Effect<A, E, R>
  /** Hears of a `flush`. */
  flushing(): void
  /** Joins a run: if it loads the key, it says so and calls `onEnd` afterwards. The value is then in the cache. */
  follow(key: string, onEnd: () => void): boolean
}

export type Write<A, E, R> = (how?: WriteOptions) => Effect.Effect<A, E, R>

/** How a client runs a write. */
export interface WriteOptions {
  /** When its deadline begins, in milliseconds of the monotonic clock. */
  readonly startedAt?: number | undefined
  /** The fences of loaded values, by key. */
  readonly fences?: ReadonlyMap<string, Fence | undefined> | undefined
}

/**
 * The result for one key.
 *
 * @category models
 * @since 0.1.0
 */
export type KeyResult<A> = Either.Either<A, NoMoreServers | KeyError>

/** An entry to store. Its value has been checked to be JSON. */
export interface Entry {
  readonly key: string
  readonly value: unknown
  readonly ttl: Ttl
  /** Of a loaded value: it is stored only if the key was not written since. */
  readonly fence?: Fence | undefined
}

/**
 * The commands on many keys. Each gives the results in the order of the keys, and never fails as a whole. The caller
 * may modify the array.
 */
export interface ManyKeys {
  /** Whether they are made of a service that was written by hand. It may read other keys and servers than it writes. */
  readonly isByHand?: true | undefined
  /** `onResult` is called with results that arrive before those of all other keys. */
  readonly get: (
    keys: ReadonlyArray<string>,
    onResult?: (index: number, result: KeyResult<Option.Option<Json>>) => void
  ) => Effect.Effect<Array<KeyResult<Option.Option<Json>>>>
  readonly put: (entries: ReadonlyArray<Entry>) => Effect.Effect<Array<KeyResult<StoreResult>>>
  readonly add: (entries: ReadonlyArray<Entry>) => Effect.Effect<Array<KeyResult<StoreResult>>>
  readonly delete: (keys: ReadonlyArray<string>) => Effect.Effect<Array<KeyResult<DeleteResult>>>
  /** A `put` of loaded values, which no guest hears of. Only a client itself has it: decorators must see each write. */
  readonly putLoaded?: ManyKeys["put"] | undefined
}
