/**
 * Finds where a union has changed a value. Effect takes the first member that accepts it, so in `Union(User, Admin)` an
 * admin comes back as a user, and in a union of a date and a string, some strings come back as dates.
 */
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaMessages from "../../core/telemetry/SchemaMessages.ts"
import * as SchemaNodes from "./SchemaNodes.ts"

type Path = ReadonlyArray<PropertyKey>

const isText = (ast: SchemaAST.AST): boolean => {
  const shape = SchemaNodes.shape(ast)
  return shape._tag === "Literal" && typeof shape.literal === "string"
}

/** Whether a node is a union whose members may be taken for each other. Discriminants rule out such a mistake. */
const overlaps = SchemaNodes.memoized((ast) => {
  const members = SchemaNodes.members(ast).filter((member) => SchemaNodes.shape(member)._tag !== "Literal")
  // A member without parts (a `Leaf`) may also decode a string literal of the same union: a schema for numbers in
  // strings decodes "all" as NaN.
  const isBesideLiteral = (member: SchemaAST.AST) =>
    SchemaNodes.shape(member)._tag === "Leaf" && SchemaNodes.members(ast).some(isText)
  if (members.length < 2) return members.some(isBesideLiteral)
  const all = members.map(SchemaNodes.struct).map((struct) => struct && SchemaNodes.discriminants(struct))
  const tellsApart = (name: PropertyKey) =>
    all.every((own) => own?.has(name)) && new Set(all.map((own) => own?.get(name))).size === all.length
  return ![...(all[0]?.keys() ?? [])].some(tellsApart)
})

const hasOverlap = SchemaNodes.memoized((ast) => SchemaMessages.nodesOf(ast, SchemaNodes.parts).some(overlaps))

/**
 * Whether a schema has a union whose members may be taken for each other. The values of other schemas need no
 * comparison.
 */
export const mayChange = (ast: SchemaAST.AST): boolean => {
  try {
    return hasOverlap(ast)
  } catch {
    // A suspended schema is not declared yet.
    return false
  }
}

/**
 * The path of the first part that a union has dropped or given another type. `copy` is `value` after it was encoded and
 * decoded.
 */
export const changedPart = (ast: SchemaAST.AST, value: unknown, copy: unknown): Path | undefined =>
  mayChange(ast) ? compare([ast], value, copy, false) : undefined

/**
 * Compares a value with its copy. It follows all members of a union at once, because trying one after the other takes
 * exponential time in a recursive schema.
 */
const compare = (
  types: ReadonlyArray<SchemaAST.AST>,
  value: unknown,
  copy: unknown,
  isInUnion: boolean
): Path | undefined => {
  if (value === undefined || Object.is(value, copy)) return undefined
  if (!isInUnion && !types.some(hasOverlap)) return undefined
  const isDoubtful = isInUnion || types.some(overlaps)
  const members = [...new Set(types.flatMap(SchemaNodes.members))]
  const isAlike =
    SchemaNodes.isObject(value) &&
    SchemaNodes.isObject(copy) &&
    Object.getPrototypeOf(value) === Object.getPrototypeOf(copy)
  const acceptsOnlyValue = (member: SchemaAST.AST) =>
    SchemaNodes.accepts(member, value) && (copy === undefined || !SchemaNodes.accepts(member, copy))
  if (isDoubtful && !isAlike && members.some(acceptsOnlyValue)) return []
  if (!SchemaNodes.isObject(value) || !SchemaNodes.isObject(copy)) return undefined

  const ofCopy = partsOf(members, copy)
  for (const [name, { part, types }] of partsOf(members, value)) {
    const path = compare(types, part, ofCopy.has(name) ? ofCopy.get(name)?.part : Reflect.get(copy, name), isDoubtful)
    if (path !== undefined) return [name, ...path]
  }
  return undefined
}

/**
 * The properties or items of an object, each with its types in those members of the union that the object may match.
 */
const partsOf = (members: ReadonlyArray<SchemaAST.AST>, value: object) => {
  const parts = new Map<PropertyKey, { readonly part: unknown; readonly types: ReadonlyArray<SchemaAST.AST> }>()
  const add = (name: PropertyKey, part: unknown, type: SchemaAST.AST | undefined) => {
    if (type !== undefined) parts.set(name, { part, types: [...(parts.get(name)?.types ?? []), type] })
    return part
  }
  for (const member of members) {
    const [shape, struct] = [SchemaNodes.shape(member), SchemaNodes.struct(member)]
    if (shape._tag === "List" && Array.isArray(value)) {
      for (const [at, item] of value.entries()) add(at, item, SchemaNodes.typeOfItem(shape, at, value.length))
    }
    let count = 0
    if (shape._tag === "Declared" && shape.parameters.length > 0) {
      // The order of a HashSet or a HashMap may differ from that of its copy.
      if (HashSet.isHashSet(value) || HashMap.isHashMap(value)) continue
      if (shape.map(value, (type, part) => add(count++, part, type)) === undefined) continue
    }
    if (count > 0 || struct === undefined || SchemaNodes.distance(struct, value) > 0) continue
    for (const [name, type] of SchemaNodes.properties(struct, value)) add(name, Reflect.get(value, name), type)
  }
  return parts
}
