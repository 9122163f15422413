/**
 * Tells from a schema alone whether its values may change on their way through JSON. A union takes the first member
 * that accepts a value, so in `Union(User, Admin)` an admin comes back as a user. A transformation may round, and
 * `Unknown` forgets classes. `RoundTripChanges.ts` then compares the values of such schemas.
 */

import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as SchemaMessages from "../../core/telemetry/SchemaMessages.ts"
import * as SchemaNodes from "./SchemaNodes.ts"

/** Whether a node is a union whose members may be taken for each other. Discriminants rule out such a mistake. */
export const isAmbiguousUnion = SchemaNodes.memoized((ast) => {
  const all = SchemaNodes.members(ast)
  if (all.length < 2) return false
  // JSON has `null` for both.
  if (SchemaNodes.accepts(ast, undefined) && SchemaNodes.accepts(ast, null)) return true
  const literals = all.map(SchemaNodes.shape).flatMap((shape) => (shape._tag === "Literal" ? [shape.literal] : []))
  const others = all.filter((member) => SchemaNodes.shape(member)._tag !== "Literal")
  // A bigint is stored as a text, as a type without described parts may be, such as a date. That may equal a literal.
  const texts = [literals.some(Predicate.isString), literals.some(Predicate.isBigInt), others.some(SchemaNodes.isWhole)]
  if (texts.filter(Boolean).length > 1) return true
  if (others.length < 2) return false
  const tags = others.map(SchemaNodes.structOrFields).map((struct) => struct && SchemaNodes.discriminants(struct))
  const tellsApart = (name: PropertyKey) =>
    tags.every((own) => own?.has(name)) && new Set(tags.map((own) => own?.get(name))).size === tags.length
  return ![...(tags[0]?.keys() ?? [])].some(tellsApart)
})

/** The declared types whose JSON is known to keep all of a value. */
const lossless: ReadonlySet<unknown> = new Set(
  ["Date", "Uint8Array", "Option", "ReadonlyMap", "ReadonlySet"].map((name) => `effect/schema/${name}`)
)

/** The transformations whose text is known to keep all of a value. */
const exactTexts: ReadonlySet<unknown> = new Set([
  SchemaTransformation.bigintFromString,
  SchemaTransformation.dateFromString,
  SchemaTransformation.numberFromString
])

/** Whether a node may itself change a value, whatever its parts do. */
const isLossy = (ast: SchemaAST.AST): boolean => {
  const link = ast.encoding?.length === 1 ? ast.encoding[0] : undefined
  if (exactTexts.has(link?.transformation) && link?.to.encoding === undefined)
    return isLossy(SchemaNodes.changed<SchemaAST.AST>(ast, { encoding: undefined }))
  if (ast._tag === "Declaration") {
    const { annotations, encoding, typeParameters } = ast
    // A class is encoded as the struct of its fields.
    if (encoding !== undefined) return encoding.length > 1 || encoding[0].to !== typeParameters[0]
    return !lossless.has(Object(annotations?.representation).id)
  }
  if (ast.encoding !== undefined) return true
  if (ast._tag === "Union") return ast.types.some(isLossy)
  if (ast._tag === "Suspend") return isLossy(ast.thunk())
  if (ast._tag !== "Objects") return ["Unknown", "Any", "ObjectKeyword"].includes(ast._tag)
  const hasOddNames =
    ast.propertySignatures.some(({ name }) => typeof name === "symbol") ||
    ast.indexSignatures.some(({ parameter }) => parameter._tag !== "String" || parameter.encoding !== undefined)
  return hasOddNames || SchemaNodes.isWhole(ast)
}

export const mayLose = SchemaNodes.memoized((ast) => isLossy(ast) || isAmbiguousUnion(ast))

const containsLossy = SchemaNodes.memoized((ast) => SchemaMessages.nodesOf(ast, SchemaNodes.parts).some(mayLose))

/** Whether a schema may change any of its values. Those of other schemas need no comparison. */
export const arePossible = (ast: SchemaAST.AST): boolean => {
  try {
    return containsLossy(ast)
  } catch {
    // A suspended schema is not declared yet, and the value at hand may not need it.
    return true
  }
}
