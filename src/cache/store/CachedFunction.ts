/** A function whose results are cached by its arguments: a store whose keys are those arguments. */

import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { NoMoreServers } from "../../core/model/GhostDBError.js"
import type { DeleteResult } from "../../core/model/GhostDBService.js"
import * as misuse from "../../core/model/misuse.js"
import { refuseOldSchema } from "../../core/model/oldSchema.js"
import { illegal, shown } from "../../core/model/shown.js"
import type { Encoded } from "../keys/KeyEncoding.js"
import type { Written } from "../options/StoreOptions.js"
import * as Internals from "./Internals.js"
import type { Invalidating, StoreOf } from "./StoreOf.js"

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
   *   args: Schema.Tuple(Schema.String),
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
   *   args: Schema.Tuple(Schema.String),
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
   *   args: Schema.Tuple(Schema.String),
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
   *   args: Schema.Tuple(Schema.String),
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
   *   args: Schema.Tuple(Schema.String),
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

/**
 * The number of arguments that the schema `args` describes. Throws if untyped code gives a wrong function, schema or
 * prefix.
 */
export const arityOf = (f: unknown, args: unknown, prefix: unknown): number => {
  const refuse = (problem: string) => illegal(problem)
  if (typeof f !== "function") throw refuse(`it takes a function and its options, not ${shown(f)}`)
  if (typeof prefix !== "string" || prefix === "") throw refuse('each function needs a prefix of its own, as "rate:"')
  refuseOldSchema(args)
  const [elements, rest] = ["elements", "rest"].map((name) => Schema.isSchema(args) && Reflect.get(args.ast, name))
  if (!Array.isArray(elements) || !Array.isArray(rest)) throw refuse("args is a Schema.Tuple of the arguments")
  return rest.length > 0 ? Infinity : elements.length
}

/** Turns a use of a key and its load into a function of the arguments. */
export const takingArguments = <P extends ReadonlyArray<unknown>, A, E, R>(
  f: (...args: P) => Effect.Effect<A, E, R>,
  arity: number,
  encode: (args: P) => Encoded<P>
) => {
  const copyOf = (args: P): P => {
    try {
      return args.some((arg) => typeof arg === "object") ? encode(args).copy : args
    } catch {
      // The store encodes the arguments too, and decides what follows if they do not fit.
      return args
    }
  }
  return <B>(use: (key: P, result: Effect.Effect<A, E, R>) => B) =>
    (...given: P): B => {
      // `Effect.forEach` also passes an index, which must not become part of the key.
      const args = given.slice(0, arity) as ReadonlyArray<unknown> as P
      // The arguments are copied, since the caller may change its objects as soon as this returns, and the function may
      // change the objects that it gets.
      const key = copyOf(args)
      const result = Effect.suspend(() => misuse.effect("a cached function returns an effect", f(...copyOf(key))))
      return use(key, result)
    }
}

export const make = <Self, P extends ReadonlyArray<unknown>, A, E, R, G>(
  store: StoreOf<Self, A, never, R, "exact", G, Written, P, never>,
  f: (...args: P) => Effect.Effect<A, E, R>,
  arity: number,
  encode: (args: P) => Encoded<P>
): CachedFunction<Self, P, A, E, R, G> => {
  const taking = takingArguments(f, arity, encode)
  return Object.assign(
    Internals.share(
      taking((key, result) => store.getOrElse(key, result)),
      store
    ),
    {
      invalidating: taking((key) => store.invalidating(key)),
      delete: taking((key) => store.delete(key)),
      refresh: taking((key, result) => store.refresh(key, result)),
      bound: Effect.map(store.bound, (store) => make(store, f, arity, encode))
    }
  )
}
