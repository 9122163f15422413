/** A store as its users see it. `Store` makes one. */

import type * as Effect from "effect/Effect"
import type * as Either from "effect/Either"
import type * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import type * as Types from "effect/Types"
import type { KeyError, NoMoreServers } from "../../model/GhostDBError.js"
import type { DeleteResult, StoreResult } from "../../model/GhostDBService.js"
import type { DurationLike, ShortText, Ttl } from "../../model/Ttl.js"
import type { LookupResult } from "../load/LookupResult.js"
import type {
  CallDecodeError,
  ExpireOptions,
  Expiry,
  GetOrElseOptions,
  Instance,
  OnDecodeError,
  OnOutage,
  OutageError,
  PutOptions,
  TimeoutError,
  Written
} from "../options/StoreOptions.js"

/**
 * A command of a {@link StoreOf} that writes one value.
 *
 * @category types
 * @since 0.1.0
 */
export type StoreWrite<A, R, W extends Written, K = string, O = never> = [W] extends ["instances"]
  ? <V extends A>(key: K, value: V & Instance<A, V, W>, ttl?: Ttl | ShortText | O) => R
  : (key: K, value: A, ttl?: Ttl | ShortText | O) => R

/**
 * A command of a {@link StoreOf} that writes many values.
 *
 * @category types
 * @since 0.1.0
 */
export type StoreWriteMany<A, R, W extends Written, K = string, O = never> = [W] extends ["instances"]
  ? <V extends A>(
      entries: Iterable<readonly [key: K, value: V]> & Instance<A, V, W>,
      options?: { readonly ttl?: Ttl | ShortText | undefined } | O
    ) => R
  : (entries: Iterable<readonly [key: K, value: A]>, options?: { readonly ttl?: Ttl | ShortText | undefined } | O) => R

/**
 * Loads the values of many keys, in any order, and leaves out keys that have none. It returns pairs, a `Map`, or a
 * record by key; or it is `{ rows, key }`: a function that returns the values alone, and one that tells the key of
 * each.
 *
 * @category models
 * @since 0.1.0
 */
export type Loader<K, A, E = never, R = never> =
  | ((
      keys: ReadonlyArray<K>
    ) => Effect.Effect<Iterable<readonly [key: K, value: A]> | { readonly [key: string]: A }, E, R>)
  | {
      readonly rows: (keys: ReadonlyArray<K>) => Effect.Effect<Iterable<A>, E, R>
      readonly key: (row: A) => K
    }

/**
 * The values of one schema in the cache. `E` is the error type of decoding, `R` the requirements of the schema, and `G`
 * the errors that the store's options add to `getOrElse`. `K` is the type of its keys, and `KE` the error of a wrong
 * one, whose key includes the store's prefix. `OE` is the error of a `get` in an outage.
 * `Self` is `GhostDB`, or `never` if the store is {@link StoreOf.bound}.
 *
 * @category models
 * @since 0.1.0
 */
export interface StoreOf<
  Self,
  A,
  E extends ParseError = ParseError,
  R = never,
  X extends Expiry = "server",
  G = never,
  W extends Written = Written,
  K = string,
  KE = KeyError,
  OE = NoMoreServers
> {
  /** The value of a key. None if there is no value, it has expired, or it is a cached failure. */
  readonly get: (key: K) => Effect.Effect<Option.Option<A>, OE | KE | E, Self | R>
  /**
   * Stores a value, replacing an existing one. A value that JSON cannot represent exactly, such as `NaN` or a lone
   * surrogate, is a `ParseError` that names the key and the path. @see GhostDBService.put
   *
   * `NOT_STORED` if the value is too large, or if the store's `ttl` is a function and returns 0. The old value is then
   * removed.
   *
   * @param ttl a TTL, or `{ ttl, tags, extraTags }`. Default: the store's
   */
  readonly put: StoreWrite<
    A,
    Effect.Effect<StoreResult, NoMoreServers | KE | ParseError, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /**
   * Stores a value if the key has no entry. @see GhostDBService.add
   *
   * With exact expiry, an entry that has expired or is a cached failure is replaced: two callers that do that at the
   * same time can both get `STORED`, and the later value stays.
   */
  readonly add: StoreWrite<
    A,
    Effect.Effect<StoreResult, NoMoreServers | KE | ParseError, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /** Removes a key. `NOT_FOUND` if it had no entry. */
  readonly delete: (key: K) => Effect.Effect<DeleteResult, NoMoreServers | KE, Self>
  /** {@link StoreOf.get} for many keys, as one operation: each key's result, or its error, in the order of the keys. */
  readonly getMany: (
    keys: Iterable<K>
  ) => Effect.Effect<ReadonlyMap<K, Either.Either<Option.Option<A>, OE | KE | E>>, never, Self | R>
  /** {@link StoreOf.getMany}, but only the keys that have a value. Fails as a whole with the first key's error. */
  readonly getSomes: (keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, A>, OE | KE | E, Self | R>
  /**
   * {@link StoreOf.put} for many keys, as one operation: each key's result, or its error. The last of several entries
   * for a key is stored.
   */
  readonly putMany: StoreWriteMany<
    A,
    Effect.Effect<ReadonlyMap<K, Either.Either<StoreResult, NoMoreServers | KE | ParseError>>, never, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /** {@link StoreOf.add} for many keys, as one operation: each key's result, or its error. */
  readonly addMany: StoreWriteMany<
    A,
    Effect.Effect<ReadonlyMap<K, Either.Either<StoreResult, NoMoreServers | KE | ParseError>>, never, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /** {@link StoreOf.delete} for many keys, as one operation: each key's result, or its error. */
  readonly deleteMany: (
    keys: Iterable<K>
  ) => Effect.Effect<ReadonlyMap<K, Either.Either<DeleteResult, NoMoreServers | KE>>, never, Self>
  /**
   * Cache-aside: returns the cached value of a key, or runs the effect and stores its value.
   *
   * - Callers of a key in this process share one lookup and one run of the effect. The first caller's effect runs, in
   *   its context; if that caller is interrupted, the next caller's effect runs instead. So callers of one key must
   *   pass equivalent effects. The others get copies of the value; parts that the schema passes through unchanged are
   *   frozen.
   * - A write of the key takes precedence over a run in flight: the run's value is not stored, and later callers do not
   *   get it. On GhostDB's own servers this holds for writes of this process.
   * - A function instead of an effect gets the previous value as an `Option`, not the key. Only where a text or a
   *   number is made of that argument does it stand for the key.
   * - A failure of the effect is not cached, unless `failure` says so; then it is the answer until its TTL ends.
   * - In an outage of the cache, the effect runs without it, unless `onOutage` is `"fail"`.
   * - A value that cannot be encoded, or is too large, is returned and not stored. The log says why.
   */
  readonly getOrElse: <
    E2,
    R2,
    D extends OnDecodeError | undefined = undefined,
    O extends OnOutage | undefined = undefined,
    H extends DurationLike | ShortText | undefined = undefined,
    F = never,
    FI = never,
    FR = never,
    V extends A = A
  >(
    key: K,
    effect: (Effect.Effect<V, E2, R2> | ((previous: Option.Option<A>) => Effect.Effect<V, E2, R2>)) & Instance<A, V, W>,
    options?: GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>
  ) => Effect.Effect<
    A,
    E2 | Types.NoInfer<F> | G | CallDecodeError<E, D> | KE | OutageError<O> | TimeoutError<H>,
    Self | R | R2 | Types.NoInfer<FR>
  >
  /**
   * {@link StoreOf.getOrElse} that also says where the value came from and how old it is, as for the headers `X-Cache`
   * and `Age`.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const pages = GhostDB.store("page", Schema.String, { ttl: "1 minute" })
   *
   * const response = Effect.map(pages.lookup("/", Effect.succeed("<h1>Home</h1>")), ({ outcome, value }) => ({
   *   body: value,
   *   headers: { "X-Cache": outcome }
   * }))
   *
   * @since 0.4.0
   */
  readonly lookup: <
    E2,
    R2,
    D extends OnDecodeError | undefined = undefined,
    O extends OnOutage | undefined = undefined,
    H extends DurationLike | ShortText | undefined = undefined,
    F = never,
    FI = never,
    FR = never,
    V extends A = A
  >(
    key: K,
    effect: (Effect.Effect<V, E2, R2> | ((previous: Option.Option<A>) => Effect.Effect<V, E2, R2>)) & Instance<A, V, W>,
    options?: GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>
  ) => Effect.Effect<
    LookupResult<A>,
    E2 | Types.NoInfer<F> | G | CallDecodeError<E, D> | KE | OutageError<O> | TimeoutError<H>,
    Self | R | R2 | Types.NoInfer<FR>
  >
  /**
   * {@link StoreOf.getOrElse} for many keys with one loader. The loader gets the missing keys and returns the values
   * that it has: see {@link Loader}. Keys without a value are left out, and remembered for `absenceTtl`. The result has
   * the values by key, in the order of the keys. Concurrent callers of the same keys share lookups and runs, including
   * those of `getOrElse`. Fails as a whole with the first key's error. A failure of the loader is cached, as the option
   * `failure` says, if it was asked for one key: of several, any may have failed.
   */
  readonly getOrElseMany: <
    E2,
    R2,
    D extends OnDecodeError | undefined = undefined,
    O extends OnOutage | undefined = undefined,
    H extends DurationLike | ShortText | undefined = undefined,
    F = never,
    FI = never,
    FR = never,
    V extends A = A
  >(
    keys: Iterable<K>,
    loader: Loader<K, V, E2, R2> & Instance<A, V, W>,
    options?: GetOrElseOptions<A, X, D, O, H, F, FI, FR, K>
  ) => Effect.Effect<
    ReadonlyMap<K, A>,
    E2 | Types.NoInfer<F> | G | CallDecodeError<E, D> | KE | OutageError<O> | TimeoutError<H>,
    Self | R | R2 | Types.NoInfer<FR>
  >
  /**
   * Runs the effect at once, and stores its value in place of the cached one, which readers get until then. If the
   * effect fails, the old value stays. If the key is written meanwhile, nobody knows which is newer: the
   * entry is removed, unless it has the same value.
   */
  readonly refresh: <E2, R2, V extends A = A>(
    key: K,
    effect: Effect.Effect<V, E2, R2> & Instance<A, V, W>,
    options?: PutOptions<A, X, K>
  ) => Effect.Effect<A, E2 | NoMoreServers | KE, Self | R | R2>
  /** Ends the entry of a key, as {@link StoreOf.delete} does; with `keepStale`, only its TTL. */
  readonly expire: (key: K, options?: ExpireOptions<X>) => Effect.Effect<void, NoMoreServers | KE, Self>
  /** `GhostDB.expireTags` by this store's client: it ends entries of all stores. */
  readonly expireTags: (tags: Iterable<string>, options?: ExpireOptions) => Effect.Effect<void, NoMoreServers, Self>
  /** Ends all entries of the store, as {@link StoreOf.clear} does; with `keepStale`, only their TTLs. */
  readonly expireAll: (options?: ExpireOptions<X>) => Effect.Effect<void, NoMoreServers, Self>
  /**
   * The store with its client, so that its methods need no `GhostDB`: for services of your own. It keeps the client
   * that it finds; for one that fails open, write `GhostDB.failOpen(store.bound)`.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const makeNames = Effect.gen(function* () {
   *   const names = yield* GhostDB.forSchema(Schema.String, { prefix: "name:", key: Schema.Number, ttl: 60 }).bound
   *   return { nameOf: (id: number) => names.getOrElse(id, Effect.succeed(`user ${id}`)) }
   * })
   */
  readonly bound: Effect.Effect<StoreOf<never, A, E, R, X, G, W, K, KE, OE>, never, Self>
  /**
   * Invalidates all entries of the store, for all processes, by one write. A defect unless the store is `clearable`.
   * See `GhostDB.expireTags` for its precision.
   */
  readonly clear: Effect.Effect<void, NoMoreServers | KE, Self>
  /**
   * {@link StoreOf.get} as a request: the requests of one `Effect.forEach` or `Effect.all` with `batching` are sent to
   * the cluster together, without duplicate keys.
   */
  readonly request: (key: K) => Effect.Effect<Option.Option<A>, OE | KE | E, Self | R>
}
