/** A store as its users see it. `Store` makes one. */

import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import type * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import type * as Types from "effect/Types"
import type { KeyError, NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { DeleteResult, StoreResult } from "../../core/model/GhostDBService.ts"
import type { DurationLike, ShortText, Ttl } from "../../core/model/Ttl.ts"
import type { LookupResult } from "../lookup/LookupResult.ts"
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
} from "../options/StoreOptions.ts"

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
 * Wraps a write to your database so that an invalidation follows it: see {@link StoreOf.invalidating}. It adds no
 * error.
 *
 * @category models
 * @since 0.5.0
 */
export type Invalidating<Self = never> = <A, E, R>(write: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R | Self>

/**
 * The values of one schema in the cache. `E` is the error type of decoding, `R` the requirements of the schema, and `G`
 * the errors that the store's options add to `getOrElse`. `X` is its option `expiry`, and `W` says whether writes take
 * only instances of a class. `K` is the type of its keys, and `KE` the error for an invalid key, which reports the key
 * with the store's prefix. `OE` is the error of a `get` in an outage. `Self` is `GhostDB`, or `never` if the store is
 * {@link StoreOf.bound}.
 *
 * @category models
 * @since 0.1.0
 */
export interface StoreOf<
  Self,
  A,
  E extends Schema.SchemaError = Schema.SchemaError,
  R = never,
  X extends Expiry = "server",
  G = never,
  W extends Written = Written,
  K = string,
  KE = KeyError,
  OE = NoMoreServers
> {
  /**
   * The value of a key. None if there is no value, it has expired, or it is a cached failure.
   *
   * @example
   * import { Effect, Option, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   console.log(Option.getOrNull(yield* prices.get("tea"))) // 3
   *   console.log(Option.getOrNull(yield* prices.get("milk"))) // null
   * })
   */
  readonly get: (key: K) => Effect.Effect<Option.Option<A>, OE | KE | E, Self | R>
  /**
   * Stores a value, replacing an existing one. A value that JSON cannot represent exactly, such as `NaN` or a lone
   * surrogate, fails with an error that names the key and the path.
   *
   * `NOT_STORED` if the value is too large, or if the store's `ttl` is a function and returns 0. The old value is then
   * removed.
   *
   * @param ttl a TTL, or `{ ttl, tags, extraTags }`. Default: the store's
   *
   * @example
   * import { Effect, Option, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* prices.put("tea", 3)) // STORED
   *
   *   // This value replaces the first one, and has a TTL of its own.
   *   yield* prices.put("tea", 2, "10 minutes")
   *   console.log(Option.getOrNull(yield* prices.get("tea"))) // 2
   * })
   */
  readonly put: StoreWrite<
    A,
    Effect.Effect<StoreResult, NoMoreServers | KE | Schema.SchemaError, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /**
   * Stores a value if the key has no entry.
   *
   * In a `GhostDB.store`, or with `expiry: "exact"`, it also replaces an expired entry or a cached failure. On
   * GhostDB's Go servers, two callers that do that at the same time can both get `STORED`, and the later value stays.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* prices.add("tea", 3)) // STORED
   *   console.log(yield* prices.add("tea", 4)) // NOT_STORED
   * })
   */
  readonly add: StoreWrite<
    A,
    Effect.Effect<StoreResult, NoMoreServers | KE | Schema.SchemaError, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /**
   * Removes a key after a write to your database, whether that succeeds, fails or is interrupted.
   *
   * - The write is uninterruptible. An interruption, as by `Effect.timeout`, waits for it and for the
   *   removal. So let the database limit a slow write, as by `statement_timeout`.
   * - Put it on the statement or its transaction, never around a handler, stream, race or fork.
   * - If the write fails, the removal is sent again five seconds later, in case the database still commits. That
   *   is not done for a store with `transactional: false`.
   * - A row with the key's members can stand for the key. Any other unfit key is a defect, and the write does not run.
   * - A read of the key inside the write loads it again, unless its value was put.
   * - An outage of the cache is no error. The removal is logged, and retried in the background.
   * - A client that closes stops a fiber that begins a write.
   * - Several `invalidating` calls in one pipeline remove their keys in order. In a transaction that is tracked by
   *   the `Transactions` module, the removals wait for its end.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const table = new Map([["tea", 3]])
   * const priceOfTea = prices.getOrElse("tea", Effect.sync(() => table.get("tea") ?? 0))
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* priceOfTea) // 3
   *   yield* Effect.sync(() => table.set("tea", 4)).pipe(prices.invalidating("tea"))
   *   console.log(yield* priceOfTea) // 4
   * })
   *
   * @since 0.5.0
   */
  readonly invalidating: (key: K) => Invalidating<Self>
  /**
   * {@link StoreOf.invalidating} for many keys, which are removed in one operation.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const raiseAll = Effect.void // stands for your UPDATE
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.putMany([["tea", 3], ["milk", 2]])
   *   yield* raiseAll.pipe(prices.invalidatingMany(["tea", "milk"]))
   *   console.log(yield* prices.getSomes(["tea", "milk"])) // Map(0) {}
   * })
   *
   * @since 0.5.0
   */
  readonly invalidatingMany: (keys: Iterable<K>) => Invalidating<Self>
  /**
   * {@link StoreOf.invalidating} for the entries that have one of the tags, in all stores, as
   * `GhostDB.invalidatingTags`. After a write that fails, the tags are expired again five seconds later, unless this
   * store has `transactional: false`.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const raiseDrinks = Effect.void // stands for your UPDATE
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3, { tags: ["drinks"] })
   *   yield* prices.put("bread", 2, { tags: ["food"] })
   *   yield* raiseDrinks.pipe(prices.invalidatingTags(["drinks"]))
   *   console.log(yield* prices.getSomes(["tea", "bread"])) // Map(1) { 'bread' => 2 }
   * })
   *
   * @since 0.5.0
   */
  readonly invalidatingTags: (tags: Iterable<string>) => Invalidating<Self>
  /**
   * Removes a key. `NOT_FOUND` if it had no entry. After a write to your database, use {@link StoreOf.invalidating}.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   console.log(yield* prices.delete("tea")) // REMOVED
   *   console.log(yield* prices.delete("tea")) // NOT_FOUND
   * })
   */
  readonly delete: (key: K) => Effect.Effect<DeleteResult, NoMoreServers | KE, Self>
  /**
   * {@link StoreOf.get} for many keys, as one operation: each key's result, or its error, in the order of the keys.
   *
   * @example
   * import { Effect, Result, Option, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   const results = yield* prices.getMany(["tea", "milk"])
   *   const shown = [...results.values()].map(Result.match({ onFailure: () => "failed", onSuccess: Option.getOrNull }))
   *   console.log(shown) // [ 3, null ]
   * })
   */
  readonly getMany: (
    keys: Iterable<K>
  ) => Effect.Effect<ReadonlyMap<K, Result.Result<Option.Option<A>, OE | KE | E>>, never, Self | R>
  /**
   * {@link StoreOf.getMany}, but only the keys that have a value. Fails as a whole with the first key's error.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   console.log(yield* prices.getSomes(["tea", "milk"])) // Map(1) { 'tea' => 3 }
   * })
   */
  readonly getSomes: (keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, A>, OE | KE | E, Self | R>
  /**
   * {@link StoreOf.put} for many keys, as one operation: each key's result, or its error. The last of several entries
   * for a key is stored.
   *
   * @example
   * import { Effect, Result, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   const results = yield* prices.putMany([["tea", 3], ["milk", 2]], { ttl: "10 minutes" })
   *   console.log([...results.values()].map(Result.getOrNull)) // [ 'STORED', 'STORED' ]
   * })
   */
  readonly putMany: StoreWriteMany<
    A,
    Effect.Effect<ReadonlyMap<K, Result.Result<StoreResult, NoMoreServers | KE | Schema.SchemaError>>, never, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /**
   * {@link StoreOf.add} for many keys, as one operation: each key's result, or its error. Of several entries for a key,
   * the first is added.
   *
   * @example
   * import { Effect, Result, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   const results = yield* prices.addMany([["tea", 4], ["milk", 2]])
   *   console.log([...results.values()].map(Result.getOrNull)) // [ 'NOT_STORED', 'STORED' ]
   * })
   */
  readonly addMany: StoreWriteMany<
    A,
    Effect.Effect<ReadonlyMap<K, Result.Result<StoreResult, NoMoreServers | KE | Schema.SchemaError>>, never, Self | R>,
    W,
    K,
    PutOptions<A, X, K>
  >
  /**
   * {@link StoreOf.delete} for many keys, as one operation: each key's result, or its error.
   *
   * @example
   * import { Effect, Result, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   const results = yield* prices.deleteMany(["tea", "milk"])
   *   console.log([...results.values()].map(Result.getOrNull)) // [ 'REMOVED', 'NOT_FOUND' ]
   * })
   */
  readonly deleteMany: (
    keys: Iterable<K>
  ) => Effect.Effect<ReadonlyMap<K, Result.Result<DeleteResult, NoMoreServers | KE>>, never, Self>
  /**
   * Cache-aside: returns the cached value of a key, or runs the effect and stores its value.
   *
   * - Callers of a key in this process share one lookup and one run of the effect. The first caller's effect runs, in
   *   its context; if that caller is interrupted, the next caller's effect runs instead. So callers of one key must
   *   pass equivalent effects. The others get copies of the value.
   * - A write of the key takes precedence over a run in flight: the run's value is not stored, and later callers do not
   *   get it. On GhostDB's Go servers this holds for writes of this process.
   * - A function instead of an effect gets the previous value as an `Option`, not the key. Only if that argument is
   *   converted to a string or a number does it give the key.
   * - A failure of the effect is not cached, unless `failure` says so; then it is the answer until its TTL ends.
   * - In an outage of the cache, the effect runs without it, unless `onOutage` is `"fail"`.
   * - A value that cannot be encoded, or is too large, is returned and not stored. The log says why.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* prices.getOrElse("tea", Effect.succeed(3))) // 3
   *
   *   // The value is cached now, so this effect does not run.
   *   console.log(yield* prices.getOrElse("tea", Effect.succeed(4))) // 3
   * })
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
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   const first = yield* prices.lookup("tea", Effect.succeed(3))
   *   console.log(first.outcome, first.value) // miss 3
   *
   *   const second = yield* prices.lookup("tea", Effect.succeed(3))
   *   console.log(second.outcome, second.value) // hit 3
   * })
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
   * `failure` says, only if the loader was asked for one key: with several keys, it is unknown which one failed. A
   * failure that `getOrElse` has cached is a miss here.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const load = (names: ReadonlyArray<string>) => Effect.succeed(new Map(names.map((name) => [name, 2])))
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *
   *   // The loader is asked only for "milk".
   *   console.log(yield* prices.getOrElseMany(["tea", "milk"], load)) // Map(2) { 'tea' => 3, 'milk' => 2 }
   * })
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
   * Runs the effect at once, and stores its value in place of the cached one. Readers get the old value until then. If
   * the effect fails, the old value stays. If the key is written meanwhile, it is unknown which value is newer, so the
   * entry is removed, unless both values are the same.
   *
   * @example
   * import { Effect, Option, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   console.log(yield* prices.refresh("tea", Effect.succeed(4))) // 4
   *   console.log(Option.getOrNull(yield* prices.get("tea"))) // 4
   * })
   */
  readonly refresh: <E2, R2, V extends A = A>(
    key: K,
    effect: Effect.Effect<V, E2, R2> & Instance<A, V, W>,
    options?: PutOptions<A, X, K>
  ) => Effect.Effect<A, E2 | NoMoreServers | KE, Self | R | R2>
  /**
   * Invalidates a key, as {@link StoreOf.delete} does. With `keepStale`, its value becomes stale instead.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", staleFor: "1 minute" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   yield* prices.expire("tea", { keepStale: true })
   *
   *   // The old value is served while the new one loads in the background.
   *   console.log(yield* prices.getOrElse("tea", Effect.succeed(4))) // 3
   * })
   */
  readonly expire: (key: K, options?: ExpireOptions<X>) => Effect.Effect<void, NoMoreServers | KE, Self>
  /**
   * Invalidates the entries that have one of the tags, in all stores, as `GhostDB.expireTags` does.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3, { tags: ["drinks"] })
   *   yield* prices.put("bread", 2, { tags: ["food"] })
   *   yield* prices.expireTags(["drinks"])
   *   console.log(yield* prices.getSomes(["tea", "bread"])) // Map(1) { 'bread' => 2 }
   * })
   */
  readonly expireTags: (tags: Iterable<string>, options?: ExpireOptions) => Effect.Effect<void, NoMoreServers, Self>
  /**
   * Invalidates all entries of a `clearable` store. With `keepStale`, their values become stale instead.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", staleFor: "1 minute", clearable: true })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *   yield* prices.expireAll({ keepStale: true })
   *
   *   // Each old value is served while its new one loads in the background.
   *   console.log(yield* prices.getOrElse("tea", Effect.succeed(4))) // 3
   * })
   */
  readonly expireAll: (options?: ExpireOptions<X>) => Effect.Effect<void, NoMoreServers, Self>
  /**
   * The store bound to the current client, so that its methods need no `GhostDB`. Use it in services of your own. To
   * bind it to a client that fails open, write `GhostDB.failOpen(store.bound)`.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   const bound = yield* prices.bound
   *
   *   // This function does not require GhostDB, so a service can offer it.
   *   const priceOf = (name: string): Effect.Effect<number> => bound.getOrElse(name, Effect.succeed(3))
   *   console.log(yield* priceOf("tea")) // 3
   * })
   */
  readonly bound: Effect.Effect<StoreOf<never, A, E, R, X, G, W, K, KE, OE>, never, Self>
  /**
   * Invalidates all entries of the store, for all processes, by one write. A defect unless the store is `clearable`.
   * See `GhostDB.expireTags` for its precision.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", clearable: true })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.putMany([["tea", 3], ["milk", 2]])
   *   yield* prices.clear
   *   console.log(yield* prices.getSomes(["tea", "milk"])) // Map(0) {}
   * })
   */
  readonly clear: Effect.Effect<void, NoMoreServers | KE, Self>
  /**
   * {@link StoreOf.get} as a request that Effect can batch, as in `Effect.forEach` or `Effect.all`. The requests of a
   * batch are sent together, without duplicate keys.
   *
   * @example
   * import { Effect, Option, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
   *
   * const program = Effect.gen(function* () {
   *   yield* prices.put("tea", 3)
   *
   *   // Both keys are read in one batch.
   *   const found = yield* Effect.forEach(["tea", "milk"], (name) => prices.request(name), { concurrency: "unbounded" })
   *   console.log(found.map(Option.getOrNull)) // [ 3, null ]
   * })
   */
  readonly request: (key: K) => Effect.Effect<Option.Option<A>, OE | KE | E, Self | R>
}
