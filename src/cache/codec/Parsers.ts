/**
 * Parsers for values that fit their schema, made of closures. Effect's parser allocates a result and a list of issues
 * for each part of a value; these parsers return the part itself. They never say why a value does not fit, and they
 * leave the kinds of schema that they do not know to Effect's parser.
 *
 * They never write to their input, because Effect's parser may start over with it, and callers may share it.
 */

import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as ParseResult from "effect/ParseResult"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { isRecord } from "../../core/model/JsonCodec.js"
import { maxDepth, unstorable } from "../../core/model/JsonLosses.js"
import { parseOptions } from "../../core/runtime/EffectInternals.js"
import * as SafeDecode from "./SafeDecode.js"
import * as UnionTags from "./UnionTags.js"

/** The result for a part that does not fit. A union then tries its next member. */
export const unfit: unique symbol = Symbol("unfit")

/**
 * Thrown when only Effect's parser can judge a value, as when a part is nested too deeply, has a member `__proto__`, or
 * cannot be stored as JSON.
 */
export const handOver: unique symbol = Symbol("handOver")

/** Thrown when a function of the schema returns an effect that has to be run. */
export const needsFiber: unique symbol = Symbol("needsFiber")

/** Parses one part of a value, and returns the result or `unfit`. `depth` is how deeply the part is nested. */
export type Parser = (part: unknown, depth: number) => unknown

/**
 * `"read"` decodes stored JSON, which is untrusted, and `"write"` encodes to JSON, which must be storable. `"decode"`
 * and `"encode"` are for the decoded side of a transformation, whose values are not stored.
 */
export type Mode = "read" | "write" | "decode" | "encode"

const isDecoding = (mode: Mode): boolean => mode === "read" || mode === "decode"

const options = /* @__PURE__ */ parseOptions()

const giveUp = (): never => {
  throw handOver
}

const valueOf = (result: unknown): unknown => {
  if (!Either.isEither(result)) throw needsFiber
  return result._tag === "Right" ? result.right : unfit
}

const made: Readonly<Record<Mode, WeakMap<SchemaAST.AST, Parser>>> = {
  read: new WeakMap(),
  write: new WeakMap(),
  decode: new WeakMap(),
  encode: new WeakMap()
}

/** The parser of a schema, which is made once. */
export const of = (ast: SchemaAST.AST, mode: Mode): Parser => {
  const parser = made[mode].get(ast) ?? (hasOptions(ast) ? undefined : own(ast, mode)) ?? byEffect(ast, mode)
  made[mode].set(ast, parser)
  return parser
}

const hasOptions = ({ annotations }: SchemaAST.AST): boolean =>
  SchemaAST.ParseOptionsAnnotationId in annotations || SchemaAST.DecodingFallbackAnnotationId in annotations

/** Makes the fast parser of a schema, or gives undefined for the kinds that are left to Effect. */
const own = (ast: SchemaAST.AST, mode: Mode): Parser | undefined => {
  switch (ast._tag) {
    case "StringKeyword":
      return mode === "write" ? storableString : anyString
    case "NumberKeyword":
      return mode === "write" ? storableNumber : anyNumber
    case "BooleanKeyword":
      return anyBoolean
    case "UndefinedKeyword":
      return exactly(undefined)
    case "Literal":
      return unstorable(ast.literal) === undefined ? exactly(ast.literal) : undefined
    case "TypeLiteral":
      return ast.indexSignatures.length === 0 ? struct(ast, mode) : record(ast, mode)
    case "TupleType":
      return list(ast, mode)
    case "Union":
      return union(ast, mode)
    case "Refinement":
      return refinement(ast, mode)
    case "Transformation":
      return transformation(ast, mode)
    case "Declaration": {
      const parse = (isDecoding(mode) ? ast.decodeUnknown : ast.encodeUnknown)(...ast.typeParameters)
      return opaque((part) => valueOf(parse(ownCopy(part, mode), options, ast)), mode)
    }
    case "Suspend":
      return suspended(ast, mode)
    default:
      return undefined
  }
}

const byEffect = (ast: SchemaAST.AST, mode: Mode): Parser => {
  const parse = (isDecoding(mode) ? ParseResult.decodeUnknown : ParseResult.encodeUnknown)(Schema.make(ast))
  return opaque((part) => valueOf(parse(isPassedOn(ast) ? part : ownCopy(part, mode))), mode)
}

/** Whether a schema returns its input unchanged, so that decoding gives the stored JSON object itself. */
const isPassedOn = ({ _tag }: SchemaAST.AST): boolean =>
  _tag === "UnknownKeyword" || _tag === "AnyKeyword" || _tag === "ObjectKeyword"

/**
 * Copies stored JSON before Effect's parser gets it. That parser passes some JSON on as it is, as for a struct without
 * members, and may then write to it.
 */
const ownCopy = (part: unknown, mode: Mode): unknown => (mode === "read" ? SafeDecode.copy(part) : part)

/**
 * Wraps the parser of a part that these fast parsers do not look into, and checks that the part's JSON is safe to read
 * or to store. The other parsers need no such check, since they copy only the members that a schema names.
 */
const opaque = (parse: (part: unknown) => unknown, mode: Mode): Parser => {
  if (mode === "read") return (part, depth) => (SafeDecode.isPlain(part, maxDepth - depth) ? parse(part) : giveUp())
  if (mode !== "write") return parse
  return (part, depth) => {
    const json = parse(part)
    // A struct may have a member that is undefined, so the parser around this part decides whether undefined is
    // allowed.
    return json === unfit || json === undefined || unstorable(json, depth) === undefined ? json : giveUp()
  }
}

const anyString: Parser = (part) => (typeof part === "string" ? part : unfit)

const anyNumber: Parser = (part) => (typeof part === "number" ? part : unfit)

const anyBoolean: Parser = (part) => (typeof part === "boolean" ? part : unfit)

const storableString: Parser = (part) => (typeof part !== "string" ? unfit : part.isWellFormed() ? part : giveUp())

const storableNumber: Parser = (part) => (typeof part !== "number" ? unfit : Number.isFinite(part) ? part : giveUp())

const exactly =
  (literal: unknown): Parser =>
  (part) =>
    part === literal ? part : unfit

/**
 * Whether the fast parser can handle a member of this name. An assignment to `__proto__` sets no member, and a server
 * would change a name with a lone surrogate.
 */
const isOrdinaryName = (name: PropertyKey): name is string =>
  typeof name === "string" && name !== "__proto__" && name.isWellFormed()

const struct = ({ propertySignatures }: SchemaAST.TypeLiteral, mode: Mode): Parser | undefined => {
  const members = propertySignatures.flatMap(({ isOptional, name, type }) =>
    isOrdinaryName(name) ? { name, isOptional, parse: of(type, mode) } : []
  )
  // A struct without members takes any value as it is.
  if (members.length === 0 || members.length < propertySignatures.length) return undefined
  return (part, depth) => {
    if (!isRecord(part)) return unfit
    const result: Record<string, unknown> = {}
    for (const { isOptional, name, parse } of members) {
      if (isOptional && !Object.hasOwn(part, name)) continue
      const member = parse(part[name], depth + 1)
      if (member === unfit) return unfit
      result[name] = member
    }
    return result
  }
}

const record = ({ indexSignatures, propertySignatures }: SchemaAST.TypeLiteral, mode: Mode): Parser | undefined => {
  const [only, ...others] = indexSignatures
  if (only?.parameter._tag !== "StringKeyword" || others.length > 0 || propertySignatures.length > 0) return undefined
  const parse = of(only.type, mode)
  return (part, depth) => {
    if (!isRecord(part)) return unfit
    const result: Record<string, unknown> = {}
    for (const name of Object.keys(part)) {
      if (!isOrdinaryName(name)) return giveUp()
      const member = parse(part[name], depth + 1)
      if (member === unfit) return unfit
      result[name] = member
    }
    return result
  }
}

/** Arrays and tuples, except those with elements after their rest. */
const list = ({ elements, rest }: SchemaAST.TupleType, mode: Mode): Parser | undefined => {
  if (rest.length > 1) return undefined
  const first = elements.map(({ type }) => of(type, mode))
  const [others] = rest.map(({ type }) => of(type, mode))
  const shortest = elements.filter(({ isOptional }) => !isOptional).length
  const longest = others === undefined ? elements.length : Infinity
  return (part, depth) => {
    if (!Array.isArray(part) || part.length < shortest || part.length > longest) return unfit
    const result: Array<unknown> = new Array(part.length)
    for (let at = 0; at < result.length; at++) {
      const item = (at < first.length ? first[at] : others)?.(part[at], depth + 1)
      if (item === unfit) return unfit
      if (item === undefined && mode === "write") return giveUp()
      result[at] = item
    }
    return result
  }
}

const union = ({ types }: SchemaAST.Union, mode: Mode): Parser | undefined => {
  const members = UnionTags.sort(types, isDecoding(mode))
  if (members === undefined) return undefined
  const untagged = members.untagged.map((type) => of(type, mode))
  const firstThatFits: Parser = (part, depth) => {
    for (const parse of untagged) {
      const result = parse(part, depth)
      if (result !== unfit) return result
    }
    return unfit
  }
  const { name } = members
  if (name === undefined) return firstThatFits
  const byTag = new Map(Array.from(members.tagged, ([tag, type]) => [tag, of(type, mode)]))
  return (part, depth) => {
    const hasTag = typeof part === "object" && part !== null && Object.hasOwn(part, name)
    const parse = hasTag ? byTag.get(textOfTag(Reflect.get(part, name))) : undefined
    const result = parse === undefined ? unfit : parse(part, depth)
    return result === unfit ? firstThatFits(part, depth) : result
  }
}

/**
 * The text by which the tag of a union's member is looked up. An object in the place of a tag is rare, and making a
 * text of it may throw or run a function of the user's.
 */
const textOfTag = (tag: unknown): string => (typeof tag === "object" && tag !== null ? giveUp() : String(tag))

const andThen =
  (first: Parser, second: Parser): Parser =>
  (part, depth) => {
    const between = first(part, depth)
    return between === unfit ? unfit : second(between, depth)
  }

const unrefined = (ast: SchemaAST.AST): SchemaAST.AST => (SchemaAST.isRefinement(ast) ? unrefined(ast.from) : ast)

const refinement = (ast: SchemaAST.Refinement, mode: Mode): Parser => {
  // Effect checks a value against the whole type before it encodes it.
  if (!isDecoding(mode)) return andThen(of(SchemaAST.typeAST(ast), "decode"), of(unrefined(ast.from), mode))
  const parse = of(ast.from, mode)
  return (part, depth) => {
    const value = parse(part, depth)
    return value === unfit || ast.filter(value, options, ast)._tag === "Some" ? unfit : value
  }
}

const transformation = (ast: SchemaAST.Transformation, mode: Mode): Parser => {
  const decodes = isDecoding(mode)
  const from = decodes ? of(ast.from, mode) : of(ast.to, "encode")
  const first = decodes && isPassedOn(ast.from) ? andThen(from, (part) => ownCopy(part, mode)) : from
  const last = decodes ? of(ast.to, "decode") : of(ast.from, mode)
  const kind = ast.transformation
  if (kind._tag === "ComposeTransformation") return andThen(first, last)
  if (kind._tag === "TypeLiteralTransformation") return andThen(andThen(first, ofMembers(kind, decodes)), last)
  const change = decodes ? kind.decode : kind.encode
  return (part, depth) => {
    const before = first(part, depth)
    if (before === unfit) return unfit
    const after = valueOf(change(before, options, ast, part))
    return after === unfit ? unfit : last(after, depth)
  }
}

/**
 * Renames members and gives them defaults. It changes the struct in place, as Effect does: the struct is a copy
 * already.
 */
const ofMembers = (kind: SchemaAST.TypeLiteralTransformation, decodes: boolean): Parser => {
  const steps = kind.propertySignatureTransformations.map(({ decode, encode, from, to }) =>
    decodes ? { from, to, change: decode } : { from: to, to: from, change: encode }
  )
  return (part) => {
    // The part comes from the parser of a struct.
    const members = part as Record<PropertyKey, unknown>
    for (const { change, from, to } of steps) {
      const member = change(Object.hasOwn(members, from) ? Option.some(members[from]) : Option.none())
      delete members[from]
      if (Option.isSome(member)) members[to] = member.value
    }
    return members
  }
}

/**
 * The parser of a `Schema.suspend`. Only a recursive schema lets a value come near `maxDepth`, so from half that depth
 * on, the value is handed to Effect's parser and its exact check.
 */
const suspended = (ast: SchemaAST.Suspend, mode: Mode): Parser => {
  let parse: Parser | undefined
  return (part, depth) => {
    parse ??= of(ast.f(), mode)
    return depth > maxDepth / 2 ? giveUp() : parse(part, depth)
  }
}
