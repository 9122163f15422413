/**
 * Finds where a value has changed on its way through JSON. A union takes the first member that accepts it, so in
 * `Union(User, Admin)` an admin comes back as a user. A transformation may round, and `Unknown` forgets classes.
 *
 * What the schema projects away is no change: an undeclared property, an optional `undefined`, or the class of a row
 * for which it has a struct.
 */

import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Predicate from "effect/Predicate"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as SchemaMessages from "../../core/telemetry/SchemaMessages.ts"
import * as Difference from "./Difference.ts"
import * as SchemaNodes from "./SchemaNodes.ts"
import type { List } from "./SchemaShape.ts"
import * as ValueKinds from "./ValueKinds.ts"

export type Path = ReadonlyArray<PropertyKey>

type Types = ReadonlyArray<SchemaAST.AST>

/** Why a part may have changed: it is inside an ambiguous union, or inside some other lossy node. */
type LossKind = "union" | "other"

/** Whether a node is a union whose members may be taken for each other. Discriminants rule out such a mistake. */
const isAmbiguousUnion = SchemaNodes.memoized((ast) => {
  const all = SchemaNodes.members(ast)
  if (all.length < 2) return false
  // JSON has `null` for both.
  if (SchemaNodes.accepts(ast, undefined) && SchemaNodes.accepts(ast, null)) return true
  const literals = all.map(SchemaNodes.shape).flatMap((shape) => (shape._tag === "Literal" ? [shape.literal] : []))
  const others = all.filter((member) => SchemaNodes.shape(member)._tag !== "Literal")
  // A bigint is stored as a text, and so may be a type without described parts (`isWhole`), such as a date. Such a text
  // may equal a literal.
  const texts = [literals.some(Predicate.isString), literals.some(Predicate.isBigInt), others.some(SchemaNodes.isWhole)]
  if (texts.filter(Boolean).length > 1) return true
  if (others.length < 2) return false
  const tags = others.map(SchemaNodes.struct).map((struct) => struct && SchemaNodes.discriminants(struct))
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

const mayLose = SchemaNodes.memoized((ast) => isLossy(ast) || isAmbiguousUnion(ast))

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

/** The fields that may change, if a node is a struct or a class that changes nothing itself. */
const lossyFields = SchemaNodes.memoized((ast) => {
  const isClass = ast._tag === "Declaration" && ast.encoding !== undefined
  const struct = (isClass || SchemaNodes.shape(ast)._tag === "Struct") && SchemaNodes.struct(ast)
  if (!struct || struct.records.length > 0) return null
  return struct.fields.filter(({ type }) => arePossible(type)).map(({ name, type }) => ({ name, types: [type] }))
})

/**
 * The path of the first part of `value` that has changed in `copy`, which its JSON was decoded to. `runsEffects` says
 * that decoding has run effects, and so may give each caller another text or number. A primitive that becomes another
 * of the same type then counts as changed only inside an ambiguous union.
 */
export const find = (ast: SchemaAST.AST, value: unknown, copy: unknown, runsEffects: boolean): Path | undefined => {
  // This follows all members of a union at once, because trying one after the other takes exponential time in a
  // recursive schema.
  // An empty path means that this very part has changed, and undefined that nothing has.
  const compare = (types: Types, value: unknown, copy: unknown, enclosingLoss?: LossKind): Path | undefined => {
    if (value === copy || Object.is(value, copy)) return undefined
    if (enclosingLoss === undefined && !types.some(arePossible)) return undefined
    const lossKind = types.some(isAmbiguousUnion)
      ? "union"
      : (enclosingLoss ?? (types.some(mayLose) ? "other" : undefined))
    const only = types.length === 1 ? types[0] : undefined
    if (only !== undefined && lossKind === undefined && ValueKinds.isObject(value) && ValueKinds.isObject(copy)) {
      const [shape, fields] = [SchemaNodes.shape(only), lossyFields(only)]
      if (fields !== null) return inFields(fields, value, copy)
      if (shape._tag === "List" && Array.isArray(value) && Array.isArray(copy)) return inItems(shape, value, copy)
    }
    return inAnyMember(
      only ? SchemaNodes.members(only) : [...new Set(types.flatMap(SchemaNodes.members))],
      value,
      copy,
      lossKind
    )
  }

  // Most of a schema can change nothing, so these two only lead to the parts that can.
  const inFields = (fields: NonNullable<ReturnType<typeof lossyFields>>, value: object, copy: object) => {
    for (const { name, types } of fields) {
      const other: unknown = Reflect.get(copy, name)
      const path =
        name in value ? compare(types, Reflect.get(value, name), other) : other === undefined ? undefined : []
      if (path !== undefined) return [name, ...path]
    }
    return undefined
  }
  const inItems = (list: List, value: ReadonlyArray<unknown>, copy: ReadonlyArray<unknown>) => {
    for (let at = 0; at < Math.max(value.length, copy.length); at++) {
      const type = SchemaNodes.typeOfItem(list, at, value.length)
      if (type === undefined) continue
      const path = at < value.length && at < copy.length ? compare([type], value[at], copy[at]) : []
      if (path !== undefined) return [at, ...path]
    }
    return undefined
  }

  const inAnyMember = (
    members: Types,
    value: unknown,
    copy: unknown,
    lossKind: LossKind | undefined
  ): Path | undefined => {
    const accepted = (part: unknown) => members.filter((member) => SchemaNodes.accepts(member, part))
    if (!ValueKinds.isObject(value) || !ValueKinds.isObject(copy)) {
      // A part that the copy lacks is a loss only if a member accepts its value. Otherwise its type comes from a member
      // of an enclosing union that cannot have been meant. `Void` accepts any value, but is not meant to keep it.
      if (copy === undefined) return accepted(value).some(({ _tag }) => _tag !== "Void") ? [] : undefined
      return runsEffects && lossKind !== "union" && typeof value === typeof copy ? undefined : []
    }
    const isOnly = members.length === 1
    // A type that does not describe its parts, such as `Unknown`, projects nothing away, so any difference counts.
    if (members.some((member) => SchemaNodes.isWhole(member) && (isOnly || SchemaNodes.accepts(member, value))))
      return Difference.findExactly(value, copy)
    // Another class is a change only if it makes the copy belong to other members of the union.
    if (!isOnly && Object.getPrototypeOf(value) !== Object.getPrototypeOf(copy)) {
      if (new Set(accepted(value)).symmetricDifference(new Set(accepted(copy))).size > 0) return []
    }

    const [own, others] = [partsOf(members, value), partsOf(members, copy)]
    for (const [name, { part, types }] of own) {
      if (typeof name === "number" && !others.has(name)) return [name]
      const path = compare(types, part, others.has(name) ? others.get(name)?.part : Reflect.get(copy, name), lossKind)
      if (path === undefined) continue
      // A hash depends on undeclared properties too, so the copy may have another order.
      const isHashed = HashSet.isHashSet(value) || HashMap.isHashMap(value)
      const isMoved = isHashed && others.values().some((other) => !compare(types, part, other.part, lossKind))
      if (!isMoved) return [name, ...path]
    }
    for (const [name, { part }] of others) {
      if (!own.has(name) && (typeof name === "number" || part !== undefined) && !(name in value)) return [name]
    }
    return undefined
  }
  return compare([ast], value, copy)
}

/** An object's properties or items, each with its types in the members of the union that the object may match. */
const partsOf = (members: Types, value: object) => {
  const parts = new Map<PropertyKey, { readonly part: unknown; readonly types: Types }>()
  const add = (name: PropertyKey, part: unknown, type: SchemaAST.AST | undefined) => {
    if (type !== undefined) parts.set(name, { part, types: [...(parts.get(name)?.types ?? []), type] })
    return part
  }
  for (const member of members) {
    const [shape, struct] = [SchemaNodes.shape(member), SchemaNodes.struct(member)]
    if (shape._tag === "List" && Array.isArray(value)) {
      for (const [at, item] of value.entries()) add(at, item, SchemaNodes.typeOfItem(shape, at, value.length))
    }
    // A container, such as an `Option` or a `Map`, has its values numbered. `map` gives undefined for another type.
    let count = 0
    if (shape._tag === "Declared" && shape.map(value, (type, part) => add(count++, part, type)) === undefined) continue
    // In a union, a struct is skipped if the object lacks one of its fields or has a wrong primitive there
    // (`distance`).
    if (count > 0 || struct === undefined || (members.length > 1 && SchemaNodes.distance(struct, value) > 0)) continue
    for (const [name, type] of SchemaNodes.properties(struct, value)) add(name, Reflect.get(value, name), type)
  }
  return parts
}
