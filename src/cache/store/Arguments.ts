/**
 * How the option `args` of a cached function turns the arguments of a call into a key. `Schema.Number` describes one
 * argument, and `Schema.Tuple([Schema.Number, Schema.String])` a list of two.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as misuse from "../../core/model/misuse.ts"
import { refuseOldSchema } from "../../core/model/oldSchema.ts"
import { illegal } from "../../core/model/shown.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as SchemaNodes from "../codec/SchemaNodes.ts"
import type { List, Shape } from "../codec/SchemaShape.ts"
import * as ArgumentOrder from "../keys/ArgumentOrder.ts"
import * as KeyEncoding from "../keys/KeyEncoding.ts"
import * as FurtherArguments from "./FurtherArguments.ts"

export type Args = ReadonlyArray<unknown>

export interface Arguments {
  /** The number of arguments that `args` describes, which may be `Infinity`. */
  readonly arity: number
  /** Whether the key is the list of the arguments. Otherwise it is the only one. */
  readonly isList: boolean
  readonly encode: (args: Args) => KeyEncoding.Encoded<Args>
  /** Gives the {@link Variant.order} of arguments. */
  readonly orderOf: (args: Args) => string
}

/** The cast is safe, because the signatures of cached functions let the schema need no services. */
const encoderOf = (list: unknown) => {
  const schema = list as Schema.Codec<Args, unknown>
  return { encode: KeyEncoding.make(schema), orderOf: ArgumentOrder.make(() => SchemaNodes.declaredNames(schema.ast)) }
}

const schemaOf = (args: unknown) => {
  refuseOldSchema(args)
  if (Schema.isSchema(args)) return args
  throw illegal("args is the Schema of its argument, or a Schema.Tuple of several")
}

const single = (args: unknown): Arguments => ({
  arity: 1,
  isList: false,
  ...encoderOf(Schema.Tuple([schemaOf(args)]))
})

/** The arguments of a schema that is itself a tuple or an array; otherwise undefined. */
const spread = (args: unknown): Arguments | undefined => {
  refuseOldSchema(args)
  const [elements, rest] = ["elements", "rest"].map((name) => Schema.isSchema(args) && Reflect.get(args.ast, name))
  if (!Array.isArray(elements) || !Array.isArray(rest)) return undefined
  return { arity: rest.length > 0 ? Infinity : elements.length, isList: true, ...encoderOf(args) }
}

/** Whether a node's values are arrays: it is a list, or a declared type around one, such as that of `Schema.Data`. */
const hasArrays = (ast: SchemaAST.AST): boolean => {
  const shape = SchemaNodes.shape(ast)
  if (shape._tag !== "Declared" || shape.parameters.length === 0) return shape._tag === "List"
  // Only a trial tells such a type from an `Option` of an array. One like `Schema.Data` also demands an equality.
  const sample = Object.assign([], { [Equal.symbol]: () => false })
  return shape.parameters.every(hasArrays) && SchemaNodes.isOfDeclared(shape, sample)
}

/** The arguments of `GhostDB.memoize`, for which any tuple or array is a list. Throws if `args` is invalid. */
export const ofMemoize = (args: unknown): Arguments => {
  const list = spread(args)
  if (list !== undefined) return list
  // Say that `args` is a union of two tuples. The types of `memoize` would allow several arguments, as for any array,
  // but the key would have only the first.
  if (SchemaNodes.members(schemaOf(args).ast).every(hasArrays))
    throw illegal("args wraps an array, and may mean one argument or several: for one, put it into a Schema.Tuple")
  return single(args)
}

const isTuple = (shape: Shape): shape is List => shape._tag === "List" && shape.rest.length === 0

/** The arguments of `Outbox.query`, for which only a tuple without a rest is a list. Throws if `args` is invalid. */
export const ofQuery = (args: unknown): Arguments => {
  const shape = SchemaNodes.shape(schemaOf(args).ast)
  // The type of `Schema.Data` around a tuple is that tuple, so the compiler would let several arguments pass.
  if (shape._tag === "Declared" && shape.parameters.map(SchemaNodes.shape).some(isTuple))
    throw illegal("args wraps a tuple, and may mean one argument or several: for one, put it into a Schema.Tuple")
  return isTuple(shape) ? { arity: shape.elements.length, isList: true, ...encoderOf(args) } : single(args)
}

const isObject = (arg: unknown) => typeof arg === "object"

/**
 * What the key of a call does not say, although its result may depend on it. `f({ a, b })` and `f({ b, a })` have one
 * key, but `f` may sort by the first member. So calls of different variants must not share a result.
 */
export interface Variant {
  /** Whether the function gets more arguments than `args` describes. */
  readonly hasFurther: boolean
  /** Names the order of the properties and items within the arguments. It is empty for the usual order. */
  readonly order: string
}

export const usual: Variant = { hasFurther: false, order: "" }

const further: Variant = { hasFurther: true, order: "" }

/**
 * Wraps the user's function `f`: `withKeyAndLoad(f, args)(use)` is a function with the same parameters, which calls
 * `use` with the key of its arguments and the effect that runs `f`. `declared` is the user's own function, if `f` wraps
 * it.
 */
export const withKeyAndLoad = <A, E, R>(
  f: (...args: Args) => Effect.Effect<A, E, R>,
  { arity, encode, isList, orderOf }: Arguments,
  declared: (...args: never) => unknown = f
) => {
  const maxSeen = FurtherArguments.seenBy(declared)
  /** A copy of the arguments, with their variant. If they cannot be encoded, the store finds that out, and decides. */
  const snapshot = (args: Args): readonly [Args, Variant] => {
    try {
      if (!args.some(isObject)) return [args, usual]
      const { copy } = encode(args)
      const order = orderOf(copy.slice(0, maxSeen))
      return [copy, order === "" ? usual : { ...usual, order }]
    } catch {
      return [args, usual]
    }
  }
  return <B>(use: (key: unknown, result: Effect.Effect<A, E, R>, variant: Variant) => B) =>
    (...passed: Args): B => {
      // The arguments are copied, since the caller may change its objects as soon as this returns, and the function may
      // change those that it gets.
      const [args, variant] = snapshot(passed.slice(0, arity))
      const hasFurther = passed.length > arity && passed.slice(arity, maxSeen).some((arg) => arg !== undefined)
      const result = Effect.suspend(() => {
        const [own] = snapshot(args)
        return misuse.effect(
          "a cached function returns an effect",
          f(...own, ...(hasFurther ? passed.slice(arity) : []))
        )
      })
      return use(isList ? args : args[0], result, hasFurther ? further : variant)
    }
}

/** A function keeps the stores of at most this many variants. Making one again takes microseconds. */
const maxVariants = 16

/** Memoizes `make` by variant. `ofUsual` is its result for the variant of most calls. */
export const byVariant = <S>(ofUsual: S, make: (variant: Variant) => S): ((variant: Variant) => S) => {
  const made = new Lru<string, S>(maxVariants)
  return (variant) => {
    if (variant === usual) return ofUsual
    // `further` is the only other variant with an empty `order`, so that suffices as a key.
    const one = made.use(variant.order) ?? make(variant)
    made.set(variant.order, one)
    return one
  }
}
