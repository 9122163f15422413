/**
 * Turns a schema into a schema that encodes JSON. A schema of Effect 3 says itself how it is encoded, but the model of a
 * row encodes to what the driver takes. So each `Date`, bigint, `Uint8Array` and `undefined` of the encoded side gets a
 * JSON form, and the compiler refuses whatever else JSON lacks.
 */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type { Json, ToJson } from "../../core/model/Json.js"
import * as SchemaMessages from "../../core/telemetry/SchemaMessages.js"
import * as SchemaParts from "../../core/telemetry/SchemaParts.js"
import * as AmbiguousJson from "./AmbiguousJson.js"
import * as JsonForms from "./JsonForms.js"
import { changed, isObject, mapped, memoized } from "./SchemaNodes.js"
import type { Stored } from "./Stored.js"
import * as UnionTags from "./UnionTags.js"

type AST = SchemaAST.AST

/** The encoded types that a store accepts. `ToJson` comes last, since it cannot follow a list that contains itself. */
export type Accepted<I> = [Stored<I>] extends [Json] ? I : ToJson<I>

/**
 * Where a node stands. An `"item"` is in a list, or is the whole value. A `"member"` of an object is left out if it is
 * `undefined`. The text of a `"key"` can hold bigints and `undefined` anywhere.
 */
type Place = "item" | "member" | "key"

/** The form of a node that takes only one of the kinds that JSON lacks. */
const formOf = (ast: AST, place: Place): JsonForms.Form | undefined => {
  if (ast._tag === "BigIntKeyword" || (ast._tag === "Literal" && typeof ast.literal === "bigint"))
    return place === "key" ? JsonForms.bigintInKey : JsonForms.bigint
  if (ast._tag === "UndefinedKeyword") return place === "item" ? JsonForms.undefinedAsNull : undefined
  // An annotated copy of a declaration has the same parser.
  const is = ({ ast: known }: Schema.Schema.Any) =>
    ast._tag === "Declaration" && known._tag === "Declaration" && ast.decodeUnknown === known.decodeUnknown
  if (is(Schema.DateFromSelf)) return JsonForms.date
  return is(Schema.Uint8ArrayFromSelf) ? JsonForms.bytes : undefined
}

/** Whether a node is a type guard, such as `Schema.instanceOf(Date)`, which does not show what it takes. */
const isOpaque = (ast: AST): boolean =>
  ast._tag === "Declaration" && ast.typeParameters.length === 0 && formOf(ast, "item") === undefined

const allForms = (place: Place): ReadonlyArray<JsonForms.Form> =>
  [Schema.DateFromSelf, Schema.BigIntFromSelf, Schema.Uint8ArrayFromSelf, Schema.Undefined].flatMap(
    ({ ast }) => formOf(ast, place) ?? []
  )

/** Whether `test` holds for a node that `partsOf` leads to. It may if a suspended schema is not declared yet. */
const mayHave = (ast: AST, partsOf: typeof encodedParts, test: (node: AST) => boolean): boolean => {
  try {
    return SchemaMessages.nodesOf(ast, partsOf).some(test)
  } catch {
    return true
  }
}

/** The nodes that describe the same encoded value as a node, and not its members or items. */
const alternatives = (ast: AST) => (ast._tag === "TypeLiteral" || ast._tag === "TupleType" ? [] : encodedParts(ast))

const isNull = (ast: AST): boolean => ast._tag === "Literal" && ast.literal === null

/** A node with a fallback decodes any JSON. */
const hasFallback = (ast: AST): boolean => SchemaAST.DecodingFallbackAnnotationId in ast.annotations

const mayEncodeToUndefined = (ast: AST): boolean =>
  mayHave(ast, alternatives, (node) => node._tag === "UndefinedKeyword" || isOpaque(node))

const mayDecodeNull = (ast: AST): boolean =>
  mayHave(
    ast,
    alternatives,
    (node) => isNull(node) || isOpaque(node) || hasFallback(node) || /^(Any|Unknown|Void)Keyword$/.test(node._tag)
  )

/** Whether JSON always tells a union's members apart: besides null and undefined it has only one, or each has a tag. */
const isUnambiguous = (union: SchemaAST.Union, place: Place): boolean => {
  if (place === "item" && mayEncodeToUndefined(union) && mayDecodeNull(union)) return false
  const others = union.types.filter((type) => type._tag !== "UndefinedKeyword" && !isNull(type))
  const areTagged = (isDecoding: boolean) => UnionTags.sort(others, isDecoding)?.untagged.length === 0
  return others.length < 2 || (areTagged(true) && areTagged(false))
}

/** Whether an encoded value has a part that needs a JSON form. */
const needsForm = (encoded: unknown, place: Place): boolean => {
  // The loop also visits what is added while it runs, and each object once, so that a cycle ends.
  const parts = new Set(place === "member" && encoded === undefined ? [] : [encoded])
  for (const part of parts) {
    if (Predicate.isDate(part) || Predicate.isUint8Array(part)) return true
    if (place !== "key" && (typeof part === "bigint" || part === undefined)) return true
    if (!isObject(part)) continue
    for (const inner of Object.values(part)) if (inner !== undefined || Array.isArray(part)) parts.add(inner)
  }
  return false
}

/** The node with its encoded parts converted, or the node itself if none of them changes. */
const withConvertedParts = (ast: AST, place: Place): AST => {
  const convert = converters[place]
  const all = <Part extends { readonly type: AST }>(parts: ReadonlyArray<Part>, inner: Place) =>
    mapped(parts, (part) => changed(part, { ...part, type: converters[place === "key" ? place : inner](part.type) }))
  switch (ast._tag) {
    case "Transformation":
    case "Refinement":
      return changed(ast, { from: convert(ast.from) })
    case "TypeLiteral":
      return changed(ast, {
        propertySignatures: all(ast.propertySignatures, "member"),
        indexSignatures: all(ast.indexSignatures, "member")
      })
    case "TupleType":
      return changed(ast, { elements: all(ast.elements, "item"), rest: all(ast.rest, "item") })
    case "Union":
      return changed(ast, { types: mapped(ast.types, convert) })
    case "Suspend":
      return new SchemaAST.Suspend(() => convert(ast.f()), ast.annotations)
    default:
      return formOf(ast, place)?.(ast) ?? ast
  }
}

const converter = (place: Place) =>
  memoized((ast): AST => {
    const ambiguous = (forms: ReadonlyArray<AST>) =>
      AmbiguousJson.make(ast, forms, (encoded) => needsForm(encoded, place))
    if (isOpaque(ast)) return ambiguous(allForms(place).map((form) => form(ast)))
    const converted = withConvertedParts(ast, place)
    if (converted === ast) return ast
    if (ast._tag !== "Union" || isUnambiguous(ast, place)) return hasFallback(ast) ? ambiguous([converted]) : converted
    // A value prefers a member that encodes JSON itself, so `Union(DateFromSelf, DateFromNumber)` stores a number in
    // either order. A key does not, since that number may be another key.
    const preferred = place === "key" ? [] : ast.types.filter((type) => converters[place](type) === type)
    return ambiguous([...preferred, converted])
  })

/** They remember their results, because Effect compiles a parser for each node that a recursive schema leads to. */
const converters: Readonly<Record<Place, (ast: AST) => AST>> = {
  item: /* @__PURE__ */ converter("item"),
  member: /* @__PURE__ */ converter("member"),
  key: /* @__PURE__ */ converter("key")
}

/** Whether a schema encodes JSON as it is. The converters cannot tell that of a recursive one, and would slow it. */
const encodesJson = /* @__PURE__ */ memoized((ast) => {
  const lacksJson = (node: AST) =>
    node._tag === "TupleType"
      ? encodedParts(node).some(mayEncodeToUndefined)
      : isOpaque(node) || formOf(node, "member") !== undefined
  return !mayEncodeToUndefined(ast) && !mayHave(ast, encodedParts, lacksJson)
})

/** The result claims the original encoded type, which is safe because callers check each encoded value. */
const convert = <A, I, R>(schema: Schema.Schema<A, I, R>, place: Place): Schema.Schema<A, I, R> =>
  encodesJson(schema.ast) ? schema : Schema.make(converters[place](schema.ast))

/** The schema by which values are stored. It runs the functions of `Schema.suspend`, so call it at the first use. */
export const ofValue = <A, I, R>(schema: Schema.Schema<A, I, R>): Schema.Schema<A, I, R> => convert(schema, "item")

/** The schema by which keys become text. Call it at the first use too. */
export const ofKey = <K, I>(schema: Schema.Schema<K, I>): Schema.Schema<K, I> => convert(schema, "key")

/** The nodes that describe the encoded form of a node. */
export const encodedParts = (ast: AST): ReadonlyArray<AST> =>
  ast._tag === "Transformation" ? [AmbiguousJson.isCheck(ast) ? ast.to : ast.from] : SchemaParts.childrenOf(ast)

/**
 * Whether a node is a `Schema.declare` type. Its values are stored as they are, so its type guard may refuse them when
 * they are read back from JSON.
 */
export const isGuarded = (ast: AST): boolean => ast._tag === "Declaration"
