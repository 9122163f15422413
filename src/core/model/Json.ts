/** The values that JSON can represent, as types that the compiler checks with readable messages. */
import type * as Effect from "effect/Effect"

/**
 * A value that was read from JSON.
 *
 * @category models
 * @since 0.1.0
 */
export type Json = null | string | number | boolean | ReadonlyArray<Json> | { readonly [key: string]: Json }

/**
 * The type of an argument for a value of type `A` that is stored: `A` itself if JSON can represent it, interfaces
 * included, although they have no index signature and so are not assignable to {@link Json}. Otherwise a type to which
 * `A` is not assignable, with the reason in a sentence.
 *
 * @category types
 * @since 0.1.0
 */
export type Storable<A> = [A] extends [Json | ToJson<A>]
  ? A
  : unknown extends A
    ? Json
    : // Includes Json, so that a function that is generic in a JSON type can pass its value on.
      Json | NotJson<NotJsonReason<A, "value">>

/**
 * `A` with a message type in place of each member that JSON cannot represent. As with `JSON.stringify`, optional
 * members may be absent or undefined, and members under a symbol are ignored.
 *
 * @category types
 * @since 0.1.0
 */
export type ToJson<A> = [A] extends [Json]
  ? A
  : unknown extends A
    ? Json
    : A extends string | number | boolean | null
      ? A
      : A extends undefined | bigint | symbol | AnyFunction
        ? NotJson
        : A extends object
          ? [keyof A] extends [never]
            ? Json // nothing is known of `object` and of an empty class
            : {
                readonly [K in keyof A]: K extends symbol
                  ? A[K] extends AnyFunction
                    ? NotJson
                    : A[K]
                  : IsOptional<A, K> extends true
                    ? ToJson<Exclude<A[K], undefined>> | undefined
                    : ToJson<A[K]>
              }
          : NotJson

/**
 * Whether `K` is an optional member of `A`. An index signature does not count, although its keys can be absent. Nor
 * does an element of a tuple, since JSON turns an undefined element into null.
 */
type IsOptional<A, K extends keyof A> =
  A extends ReadonlyArray<unknown>
    ? false
    : string extends K
      ? false
      : number extends K
        ? false
        : Record<never, never> extends Pick<A, K>
          ? true
          : false

type AnyFunction = ((...args: never) => unknown) | (abstract new (...args: never) => unknown)

/**
 * The type of a value that JSON cannot represent, such as `undefined`, functions, bigints and dates; `Why` describes
 * it.
 *
 * @category types
 * @since 0.1.0
 */
export interface NotJson<Why extends string = string> {
  readonly "JSON cannot hold the value": Why
}

/**
 * The parts of a type that JSON cannot represent, as sentences that begin with the part's path. The depth is limited to
 * keep sentences readable; a deeper part is reported at its outermost member.
 *
 * @category types
 * @since 0.1.0
 */
export type NotJsonReason<A, Path extends string, Depth extends ReadonlyArray<0> = []> = [A] extends [Json | ToJson<A>]
  ? never
  : A extends undefined
    ? `${Path} can be undefined, which JSON cannot hold`
    : A extends void
      ? `${Path} is void, which JSON cannot hold${VoidAdvice<Path>}`
      : A extends bigint
        ? `${Path} is a bigint, which JSON cannot hold`
        : A extends symbol
          ? `${Path} is a symbol, which JSON cannot hold`
          : A extends AnyFunction
            ? `${Path} is a function, which JSON cannot hold`
            : unknown extends A
              ? `${Path} is of an unknown type`
              : A extends object
                ? ReasonOfObject<A, Path, Depth>
                : never

type ReasonOfObject<A extends object, Path extends string, Depth extends ReadonlyArray<0>> = A extends Date
  ? `${Path} is a Date, which JSON cannot hold: ${Advice<Path>}`
  : A extends ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
    ? `${Path} is a Map or Set, which JSON cannot hold: ${Advice<Path>}`
    : A extends ArrayBufferView | ArrayBuffer
      ? `${Path} is bytes, which JSON cannot hold: ${Advice<Path>}`
      : A extends { readonly toJSON: () => unknown }
        ? `${Path} has a toJSON method and would not be read back as it is: ${Advice<Path>}`
        : A extends Effect.Effect<unknown, unknown, unknown> | PromiseLike<unknown>
          ? `${Path} must be run first: it is not a value yet`
          : [keyof A] extends [never]
            ? `${Path} is an object of an unknown type`
            : Depth["length"] extends 4
              ? `${Path} has a member that JSON cannot hold`
              : A extends ReadonlyArray<infer Item>
                ? NotJsonReason<Item, `${Path}[]`, [...Depth, 0]>
                : {
                    [K in keyof A & string]-?: NotJsonReason<
                      IsOptional<A, K> extends true ? Exclude<A[K], undefined> : A[K],
                      `${Path}.${K}`,
                      [...Depth, 0]
                    >
                  }[keyof A & string]

type VoidAdvice<Path extends string> = Path extends `encoded${string}`
  ? ": for an error such as HttpApiError.NotFound, use your own Schema.TaggedError, and for a value Schema.Undefined"
  : ""

type Advice<Path extends string> = Path extends `encoded${string}`
  ? "let the schema encode it, as Schema.Date does"
  : "GhostDB.store encodes it"
