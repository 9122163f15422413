/**
 * Schemas that also decode what Effect 3 has encoded.
 *
 * COMPAT(0.12.0, data): That release also ran on Effect 3, whose schemas give a few types other JSON.
 *
 * Each node of such a type gets a step that rewrites its own JSON before the node parses it. So Effect's parser finds
 * the parts, wherever they are nested. The steps cost time, and a reader tries them only after its schema has failed.
 */
import * as Base64 from "effect/encoding/Base64"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as AsJson from "./AsJson.ts"
import { accepts, changed, mapped, memoized, withParts } from "./SchemaNodes.ts"

/** Turns Effect 3's JSON of a type into that of Effect 4, and leaves any other JSON as it is. */
type Rewrite = (json: unknown) => unknown

const memberOf = (json: unknown, name: string): unknown => (Predicate.isObject(json) ? json[name] : undefined)

const tagged =
  (rewrites: Readonly<Record<string, (json: Readonly<Record<string, unknown>>) => unknown>>): Rewrite =>
  (json) => {
    if (!Predicate.isObject(json)) return json
    const { _tag } = json
    return typeof _tag === "string" && Object.hasOwn(rewrites, _tag) ? rewrites[_tag]?.(json) : json
  }

const duration = tagged({
  Millis: ({ _tag, millis }) => ({ _tag, value: millis }),
  Nanos: ({ _tag, nanos }) => ({ _tag, value: nanos })
})

const either = tagged({
  Right: ({ right }) => ({ _tag: "Success", success: right }),
  Left: ({ left }) => ({ _tag: "Failure", failure: left })
})

/** Effect 3's cause is a tree, and that of Effect 4 is the list of its leaves. */
const cause: Rewrite = tagged({
  Empty: () => [],
  Fail: (reason) => [reason],
  Die: (reason) => [reason],
  Interrupt: ({ _tag, fiberId }) => [{ _tag, fiberId: memberOf(fiberId, "id") ?? null }],
  Parallel: ({ left, right }) => [left, right].flatMap(cause),
  Sequential: ({ left, right }) => [left, right].flatMap(cause)
})

const isByte = (item: unknown): item is number => typeof item === "number" && item === (item & 255)

const bytes: Rewrite = (json) =>
  Array.isArray(json) && json.every(isByte) ? Base64.encode(Uint8Array.from(json)) : json

/** `Schema.Symbol` gave the description, and `Schema.PropertyKey` an object with it. */
const symbol: Rewrite = (json) => {
  const description = memberOf(json, "_tag") === "symbol" ? memberOf(json, "key") : json
  return typeof description === "string" ? `Symbol(${description})` : json
}

const ofDeclared: ReadonlyMap<unknown, Rewrite> = new Map([
  ["effect/schema/Duration", duration],
  ["effect/schema/Result", either],
  ["effect/schema/Cause", cause]
])

/** The rewrite for a node whose values are decoded by this link. */
const rewriteOf = (ast: SchemaAST.AST, { transformation }: SchemaAST.Link): Rewrite | undefined => {
  if (ast._tag === "Symbol" || ast._tag === "UniqueSymbol") return symbol
  if (ast._tag === "Undefined" || ast._tag === "Void") return (json) => json ?? null
  if (transformation === SchemaTransformation.uint8ArrayFromBase64String) return bytes
  return ofDeclared.get(memberOf(ast.annotations?.representation, "id"))
}

const mayBeUndefined = (ast: SchemaAST.AST): boolean => {
  if (["Undefined", "Void", "Unknown", "Any"].includes(ast._tag)) return true
  if (ast.encoding !== undefined) return ast.encoding.some(({ to }) => mayBeUndefined(to))
  // A suspended schema may not be declared yet. A wrong yes is harmless: it then refuses the added `undefined`.
  return ast._tag === "Union" ? ast.types.some(mayBeUndefined) : ast._tag === "Suspend"
}

const isOptional = ({ type }: SchemaAST.PropertySignature) => SchemaAST.isOptional(SchemaAST.toEncoded(type))

/** Effect 3 left out a member that was `undefined`, even if its struct required it. */
const withUndefined = ({ propertySignatures }: SchemaAST.Objects): Rewrite | undefined => {
  const members = propertySignatures.filter((member) => !isOptional(member) && mayBeUndefined(member.type))
  const absent = Object.fromEntries(members.map(({ name }) => [name, undefined]))
  return members.length === 0 ? undefined : (json) => (Predicate.isObject(json) ? { ...absent, ...json } : json)
}

/**
 * Adds a step to a node's encoding, at the index `at`. Decoding takes the steps from the last to the first. So at 0,
 * the rewrite runs just before the node parses, and at 1, before the node's own link, such as the one from Base64.
 */
const withStep = (ast: SchemaAST.AST, at: number, rewrite: Rewrite | undefined): SchemaAST.AST => {
  if (rewrite === undefined) return ast
  // The outermost step says whether a member is optional.
  const { context } = ast.encoding?.[at - 1]?.to ?? ast
  const link = new SchemaAST.Link(
    new SchemaAST.Unknown(undefined, undefined, undefined, context),
    SchemaTransformation.transform({ decode: rewrite, encode: (json) => json })
  )
  const [first = link, ...others] = (ast.encoding ?? []).toSpliced(at, 0, link)
  return changed<SchemaAST.AST>(ast, { encoding: [first, ...others] })
}

// Adds the steps to a node and all nodes in it, and gives the same node if none is needed. It is memoized so that a
// recursive schema leads back to the same node: Effect compiles a parser for each node.
const convert: (ast: SchemaAST.AST) => SchemaAST.AST = memoized((ast) => {
  const encoding = ast.encoding && mapped(ast.encoding, (link) => changed(link, { to: convert(link.to) }))
  // `AsJson.withUndefined` removes this package's check by which an `Unknown` or `Any` refuses `undefined`.
  const converted = changed<SchemaAST.AST>(AsJson.withUndefined(withParts(ast, convert)), { encoding })
  if (ast._tag === "Objects") return withStep(converted, 0, withUndefined(ast))
  const link = ast.encoding?.[0]
  const rewrite = link && rewriteOf(ast, link)
  if (link === undefined || rewrite === undefined) return converted
  // JSON that the link takes as it is has today's form, or one that the user has chosen.
  const form = SchemaAST.toEncoded(link.to)
  return withStep(converted, 1, (json) => (accepts(form, json) ? json : rewrite(json)))
})

/** Lets a schema of JSON decode Effect 3's forms too. */
export const tolerant = <S extends Schema.Top>(schema: S): S => Schema.make<S>(convert(schema.ast))

/** Whether Effect 3 may have given a part of a schema's values another form. */
export const differs = ({ ast }: Schema.Top): boolean => convert(ast) !== ast
