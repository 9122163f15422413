/** A function whose results are cached by its arguments: a store whose keys are those arguments. */

import * as Effect from "effect/Effect"
import type { NoMoreServers } from "../../core/model/GhostDBError.ts"
import type { DeleteResult } from "../../core/model/GhostDBService.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import type { Written } from "../options/StoreOptions.ts"
import type { Args } from "./Arguments.ts"
import * as Arguments from "./Arguments.ts"
import * as Internals from "./Internals.ts"
import type { Invalidating, StoreOf } from "./StoreOf.ts"

/**
 * A function with a cache in front: see `GhostDB.memoize`. `E` and `R` are those of the function, `G` the errors
 * that the options add, and `Self` is `GhostDB` unless it is {@link CachedFunction.bound}.
 *
 * @category models
 * @since 0.1.0
 */
export interface CachedFunction<Self, P extends ReadonlyArray<unknown>, A, E = never, R = never, G = never> {
  /**
   * The cached result for these arguments; if there is none, the function runs, once for all callers.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * let runs = 0
   * const render = GhostDB.memoize("page", (path: string) => Effect.sync(() => `${path}, run ${++runs}`), {
   *   args: Schema.Tuple([Schema.String]),
   *   schema: Schema.String,
   *   ttl: "1 hour"
   * })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* render("/home")) // /home, run 1
   *   console.log(yield* render("/home")) // /home, run 1
   *   console.log(yield* render("/shop")) // /shop, run 2
   * })
   */
  (...args: P): Effect.Effect<A, E | G, Self | R>
  /**
   * Removes the result for these arguments after a write to your database: see {@link StoreOf.invalidating}.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * let title = "Welcome"
   * const render = GhostDB.memoize("page", (path: string) => Effect.sync(() => `${path}: ${title}`), {
   *   args: Schema.Tuple([Schema.String]),
   *   schema: Schema.String,
   *   ttl: "1 hour"
   * })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* render("/home")) // /home: Welcome
   *   yield* Effect.sync(() => (title = "Hello")).pipe(render.invalidating("/home"))
   *   console.log(yield* render("/home")) // /home: Hello
   * })
   *
   * @since 0.5.0
   */
  readonly invalidating: (...args: P) => Invalidating<Self>
  /**
   * Removes the result for these arguments.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * let runs = 0
   * const render = GhostDB.memoize("page", (path: string) => Effect.sync(() => `${path}, run ${++runs}`), {
   *   args: Schema.Tuple([Schema.String]),
   *   schema: Schema.String,
   *   ttl: "1 hour"
   * })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* render("/home")) // /home, run 1
   *   console.log(yield* render.delete("/home")) // REMOVED
   *   console.log(yield* render("/home")) // /home, run 2
   * })
   */
  readonly delete: (...args: P) => Effect.Effect<DeleteResult, NoMoreServers, Self>
  /**
   * Runs the function for these arguments and replaces the result: see {@link StoreOf.refresh}.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * let runs = 0
   * const render = GhostDB.memoize("page", (path: string) => Effect.sync(() => `${path}, run ${++runs}`), {
   *   args: Schema.Tuple([Schema.String]),
   *   schema: Schema.String,
   *   ttl: "1 hour"
   * })
   *
   * const program = Effect.gen(function* () {
   *   console.log(yield* render("/home")) // /home, run 1
   *   console.log(yield* render.refresh("/home")) // /home, run 2
   *   console.log(yield* render("/home")) // /home, run 2
   * })
   */
  readonly refresh: (...args: P) => Effect.Effect<A, E | NoMoreServers, Self | R>
  /**
   * The function with its client: see {@link StoreOf.bound}.
   *
   * @example
   * import { Effect, Schema } from "effect"
   * import { GhostDB } from "effect-ghostdb"
   *
   * const render = GhostDB.memoize("page", (path: string) => Effect.succeed(`<h1>${path}</h1>`), {
   *   args: Schema.Tuple([Schema.String]),
   *   schema: Schema.String,
   *   ttl: "1 hour"
   * })
   *
   * const program = Effect.gen(function* () {
   *   // This function does not require GhostDB, so a service can offer it.
   *   const bound: (path: string) => Effect.Effect<string> = yield* render.bound
   *   console.log(yield* bound("/home")) // <h1>/home</h1>
   * })
   */
  readonly bound: Effect.Effect<CachedFunction<never, P, A, E, R, G>, never, Self>
}

// These three types serve the signature of `GhostDB.memoize`, which infers `K` and `P` from its option `args`. `K` is
// that schema's type, and `P` is the same if that is an array. Where `Parameters` or `ReturnType` looks at the
// signature, nothing is inferred, and `K` and `AtCall` are `unknown`.

/**
 * The function's parameters: `[number, string]` for a `Schema.Tuple` of those, and `[number]` for `Schema.Number`. `K`
 * and `P` are compared inside `Array`, because the compiler decides that also for a generic `P`.
 */
export type MemoizedArguments<K, P extends Args> = Array<K> extends Array<P> ? P : unknown extends K ? P : readonly [K]

/** The function's key: `[number, string]` in the first case, and `number` in the second. */
export type MemoizedKey<K, P extends Args> = Array<K> extends Array<P> ? P : unknown extends K ? P : K

/** Infers the type parameters in `T` from an argument, without demanding `T` of it. In a call, `AtCall` is `object`. */
export type Inferring<T, AtCall> = unknown extends AtCall ? T : unknown

/** Throws if untyped code gives a wrong function or prefix. */
export const check = (f: unknown, prefix: unknown): void => {
  if (typeof f !== "function") throw illegal(`it takes a function and its options, not ${shown(f)}`)
  if (typeof prefix !== "string" || prefix === "") throw illegal('each function needs a prefix of its own, as "rate:"')
}

export const make = <Self, A, E, R, G>(
  store: StoreOf<Self, A, never, R, "exact", G, Written, unknown, never>,
  f: (...args: never) => Effect.Effect<A, E, R>,
  args: Arguments.Arguments
): CachedFunction<Self, Args, A, E, R, G> => {
  // The signatures of cached functions have checked the arguments against the function.
  const byKey = Arguments.withKeyAndLoad(f as () => Effect.Effect<A, E, R>, args)
  const storeOf = Internals.byVariant(store)
  // Each `Arguments.Variant` has a store of its own. That for calls with further arguments bypasses the cache.
  const call = byKey((key, result, variant) => storeOf(variant).getOrElse(key, result))
  return Object.assign(Internals.attachThoseOf(store, call, !args.isList), {
    invalidating: byKey((key) => store.invalidating(key)),
    delete: byKey((key) => store.delete(key)),
    refresh: byKey((key, result, variant) => {
      if (!variant.hasFurther) return storeOf(variant).refresh(key, result)
      // A result that may depend on extra arguments must not be stored under the key, so the old entry is only removed.
      // The cast is safe: this `getOrElse` skips the cache, so it has only the function's errors, and none of `G`.
      const loaded = storeOf(variant).getOrElse(key, result) as Effect.Effect<A, E, Self | R>
      return Effect.tap(loaded, () => store.delete(key))
    }),
    bound: Effect.map(store.bound, (store) => make(store, f, args))
  })
}
