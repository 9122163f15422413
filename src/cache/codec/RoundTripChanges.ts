/**
 * Finds where a value has changed on its way through JSON, by walking through it, its decoded copy and its schema. What
 * the schema projects away is no change: an undeclared property, an optional `undefined`, or the class of a row for
 * which it has a struct.
 *
 * The walk follows all members of a union at once, because trying one after the other takes exponential time in a
 * recursive schema. So each part has a list of `types`.
 */

import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import type * as SchemaAST from "effect/SchemaAST"
import * as Difference from "./Difference.ts"
import { arePossible, isAmbiguousUnion, mayLose } from "./RoundTripLosses.ts"
import * as SchemaNodes from "./SchemaNodes.ts"
import type { List } from "./SchemaShape.ts"
import * as ValueKinds from "./ValueKinds.ts"

/** The path of the first part that has changed, or undefined if none has. */
type Change = ReadonlyArray<PropertyKey> | undefined

/** The path of the very part that is being compared. */
const here: Change = []

type Types = ReadonlyArray<SchemaAST.AST>

/** Why a part may have changed: it is inside an ambiguous union, or inside some other lossy node. */
type LossKind = "union" | "other"

/**
 * Compares a value with the `copy` that its JSON was decoded to. `runsEffects` says that decoding has run effects, and
 * so may give each caller another text or number.
 */
export const find = (ast: SchemaAST.AST, value: unknown, copy: unknown, runsEffects: boolean): Change =>
  new Comparison(runsEffects).compare([ast], value, copy)

/** The fields that may change, if a node is a struct or a class that changes nothing itself. */
const lossyFields = SchemaNodes.memoized((ast) => {
  const isClass = ast._tag === "Declaration" && ast.encoding !== undefined
  const struct = (isClass || SchemaNodes.shape(ast)._tag === "Struct") && SchemaNodes.structOrFields(ast)
  if (!struct || struct.records.length > 0) return null
  return struct.fields.filter(({ type }) => arePossible(type)).map(({ name, type }) => ({ name, types: [type] }))
})

const lossKindOf = (types: Types, enclosing: LossKind | undefined): LossKind | undefined => {
  if (types.some(isAmbiguousUnion)) return "union"
  return enclosing ?? (types.some(mayLose) ? "other" : undefined)
}

const accepting = (members: Types, value: unknown) => members.filter((member) => SchemaNodes.accepts(member, value))

class Comparison {
  readonly #runsEffects: boolean

  constructor(runsEffects: boolean) {
    this.#runsEffects = runsEffects
  }

  compare(types: Types, value: unknown, copy: unknown, enclosingLoss?: LossKind): Change {
    if (value === copy || Object.is(value, copy)) return undefined
    if (enclosingLoss === undefined && !types.some(arePossible)) return undefined
    const loss = lossKindOf(types, enclosingLoss)
    const only = types.length === 1 ? types[0] : undefined
    const areObjects = ValueKinds.isObject(value) && ValueKinds.isObject(copy)
    // Most of a schema can change nothing, so this shortcut only leads to the parts that can.
    if (areObjects && only !== undefined && loss === undefined) {
      const [shape, fields] = [SchemaNodes.shape(only), lossyFields(only)]
      if (fields !== null) return this.#inFields(fields, value, copy)
      if (shape._tag === "List" && Array.isArray(value) && Array.isArray(copy)) return this.#inItems(shape, value, copy)
    }
    const members = only ? SchemaNodes.members(only) : [...new Set(types.flatMap(SchemaNodes.members))]
    return areObjects ? this.#inObject(members, value, copy, loss) : this.#inPrimitive(members, value, copy, loss)
  }

  #inFields(fields: NonNullable<ReturnType<typeof lossyFields>>, value: object, copy: object): Change {
    for (const { name, types } of fields) {
      const other: unknown = Reflect.get(copy, name)
      const isInValue = name in value
      if (!isInValue && other !== undefined) return [name]
      const change = isInValue ? this.compare(types, Reflect.get(value, name), other) : undefined
      if (change !== undefined) return [name, ...change]
    }
    return undefined
  }

  #inItems(list: List, value: ReadonlyArray<unknown>, copy: ReadonlyArray<unknown>): Change {
    for (let at = 0; at < Math.max(value.length, copy.length); at++) {
      const type = SchemaNodes.typeOfItem(list, at, value.length)
      if (type === undefined) continue
      const change = at < value.length && at < copy.length ? this.compare([type], value[at], copy[at]) : here
      if (change !== undefined) return [at, ...change]
    }
    return undefined
  }

  /** Compares two different parts of which at least one is no object, such as 1.5 and its rounded copy 2. */
  #inPrimitive(members: Types, value: unknown, copy: unknown, loss: LossKind | undefined): Change {
    // A part that the copy lacks is a loss only if a member accepts its value. Otherwise its type comes from a member
    // of an enclosing union that cannot have been meant. `Void` accepts any value, but is not meant to keep it.
    if (copy === undefined) return accepting(members, value).some(({ _tag }) => _tag !== "Void") ? here : undefined
    const mayBeMadeByEffect = this.#runsEffects && loss !== "union" && typeof value === typeof copy
    return mayBeMadeByEffect ? undefined : here
  }

  #inObject(members: Types, value: object, copy: object, loss: LossKind | undefined): Change {
    const isOnly = members.length === 1
    // A type that does not describe its parts, such as `Unknown`, projects nothing away, so any difference counts.
    if (members.some((member) => SchemaNodes.isWhole(member) && (isOnly || SchemaNodes.accepts(member, value))))
      return Difference.findExactly(value, copy)
    // Another class is a change only if it makes the copy belong to other members of the union.
    if (!isOnly && Object.getPrototypeOf(value) !== Object.getPrototypeOf(copy)) {
      const ofValue = new Set(accepting(members, value))
      if (ofValue.symmetricDifference(new Set(accepting(members, copy))).size > 0) return here
    }
    return this.#inParts(members, value, copy, loss)
  }

  /** Looks for a part that has changed or is gone, and then for one that only the copy has. Items have numbers. */
  #inParts(members: Types, value: object, copy: object, loss: LossKind | undefined): Change {
    const [own, others] = [partsOf(members, value), partsOf(members, copy)]
    for (const [name, { part, types }] of own) {
      if (typeof name === "number" && !others.has(name)) return [name]
      const inCopy: unknown = others.has(name) ? others.get(name)?.part : Reflect.get(copy, name)
      const change = this.compare(types, part, inCopy, loss)
      if (change === undefined) continue
      // A hash depends on undeclared properties too, so the copy may have another order.
      const isHashed = HashSet.isHashSet(value) || HashMap.isHashMap(value)
      const isMoved = isHashed && others.values().some((other) => !this.compare(types, part, other.part, loss))
      if (!isMoved) return [name, ...change]
    }
    for (const [name, { part }] of others) {
      if (!own.has(name) && (typeof name === "number" || part !== undefined) && !(name in value)) return [name]
    }
    return undefined
  }
}

/** An object's properties or items, each with its types in the members of the union that the object may match. */
const partsOf = (members: Types, value: object) => {
  const parts = new Map<PropertyKey, { readonly part: unknown; readonly types: Types }>()
  const add = (name: PropertyKey, part: unknown, type: SchemaAST.AST | undefined) => {
    if (type !== undefined) parts.set(name, { part, types: [...(parts.get(name)?.types ?? []), type] })
    return part
  }
  for (const member of members) {
    const [shape, struct] = [SchemaNodes.shape(member), SchemaNodes.structOrFields(member)]
    if (shape._tag === "List" && Array.isArray(value)) {
      for (const [at, item] of value.entries()) add(at, item, SchemaNodes.typeOfItem(shape, at, value.length))
    }
    if (shape._tag === "Declared") {
      // `map` visits the values of a container, such as an `Option` or a `Map`, and gives undefined for another type.
      let count = 0
      const mapped = shape.map(value, (type, part) => add(count++, part, type))
      if (mapped === undefined || count > 0) continue
    }
    // In a union, a struct is skipped if the object lacks one of its fields or has a wrong primitive there.
    if (struct === undefined || (members.length > 1 && SchemaNodes.distance(struct, value) > 0)) continue
    for (const [name, type] of SchemaNodes.properties(struct, value)) add(name, Reflect.get(value, name), type)
  }
  return parts
}
