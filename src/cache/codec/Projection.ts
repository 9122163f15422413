/**
 * Copies a value with only what its schema declares, without encoding it. Effect's parser does that only for a value
 * that fits as a whole, so one bad row would expose the hidden columns of all the others. And of a union it keeps only
 * the first member that fits, while this keeps what any such member declares.
 */

import * as Equal from "effect/Equal"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaNodes from "./SchemaNodes.ts"
import type { Declared, List, Struct } from "./SchemaShape.ts"
import * as ValueKinds from "./ValueKinds.ts"

export interface Copy<A> {
  readonly value: A
  /** False if it shares a part with the original, such as an instance of a class that the schema does not describe. */
  readonly isSeparate: boolean
}

type Types = ReadonlyArray<SchemaAST.AST>

/** The value with only what its schema declares. The declared parts are kept, whether they fit or not. */
export const of = <A>(ast: SchemaAST.AST, value: A): Copy<A> => {
  const walk = new Walk()
  try {
    // The type of a value comes from its schema, so it has no undeclared properties.
    return { value: walk.copy([ast], value) as A, isSeparate: walk.isSeparate }
  } catch {
    // A getter has thrown, or the value is too deep for the stack.
    return { value, isSeparate: false }
  }
}

class Walk {
  isSeparate = true
  /** The objects that enclose the part being copied, each with what a cyclic reference to it becomes. */
  readonly #ancestors = new Map<object, object>()

  copy(types: Types, value: unknown): unknown {
    if (!ValueKinds.isObject(value)) return this.#copyWhole(value)
    const members = matchingMembers(types, value)
    const shapes = members.map(SchemaNodes.shape)
    const declared = shapes.filter((shape) => shape._tag === "Declared")
    const lacksDescribedParts = value instanceof Date || members.length === 0 || members.some(SchemaNodes.isWhole)
    if (lacksDescribedParts) {
      // Effect's own values, such as a `Duration`, cannot be changed.
      return declared.length > 0 && Equal.isEqual(value) ? value : this.#copyWhole(value)
    }
    const structs = members.flatMap((member) => SchemaNodes.structOrFields(member) ?? [])
    if (declared.length > 0) return this.#classOrContainer(declared, structs, value)
    const lists = shapes.filter((shape) => shape._tag === "List")
    if (lists.length > 0 && (structs.length === 0 || Array.isArray(value))) return this.#list(lists, value)
    // A query may give a list where the schema has one row.
    return Array.isArray(value) ? Array.from(value, (item) => this.copy(members, item)) : this.#struct(structs, value)
  }

  /** Copies a part that the schema says nothing about. A cycle, or an instance of an unknown class, stays shared. */
  #copyWhole(value: unknown): unknown {
    // A function may close over its first caller.
    this.isSeparate &&= typeof value !== "function"
    if (!ValueKinds.isObject(value)) return value
    let copy: object | undefined
    if (!this.#ancestors.has(value)) {
      this.#ancestors.set(value, value)
      copy = ValueKinds.withParts(value, (part) => this.#copyWhole(part))
      // `withParts` does not visit a plain object's members that are functions.
      if (copy !== undefined && !ArrayBuffer.isView(copy))
        this.isSeparate &&= !Object.values(copy).some(Predicate.isFunction)
      this.#ancestors.delete(value)
    }
    this.isSeparate &&= copy !== undefined
    return copy ?? value
  }

  #list(lists: ReadonlyArray<List>, value: object): unknown {
    const typesAt = (at: number, length: number) =>
      lists.flatMap((list) => SchemaNodes.typeOfItem(list, at, length) ?? [])
    // A query may give one row where the schema has a list.
    return Predicate.isIterable(value)
      ? [...value].map((item, at, { length }) => this.copy(typesAt(at, length), item))
      : this.copy(typesAt(0, 1), value)
  }

  #struct(structs: ReadonlyArray<Struct>, value: object): object {
    const begun = this.#ancestors.get(value)
    if (begun !== undefined) return begun
    const copy = {}
    this.#ancestors.set(value, copy)
    const properties = structs.flatMap((struct) => [...SchemaNodes.properties(struct, value)])
    for (const [name, same] of Map.groupBy(properties, ([name]) => name)) {
      const types = same.map(([, type]) => type)
      const part = this.copy(types, Reflect.get(value, name))
      // An assignment would take the key `__proto__` of a record for the prototype.
      Object.defineProperty(copy, name, { value: part, enumerable: true, writable: true, configurable: true })
    }
    this.#ancestors.delete(value)
    return copy
  }

  /** Copies a value for which the schema has a class, or a container such as an `Option` or a `Map`. */
  #classOrContainer(declared: ReadonlyArray<Declared>, structs: ReadonlyArray<Struct>, value: object): unknown {
    const parameters = declared.flatMap(({ parameters }) => parameters)
    // `map` copies a container's values. If several members of a union match, each keeps what any of them declares.
    const mapped = declared[0]?.map(value, (type, part) => this.copy(declared.length > 1 ? parameters : [type], part))
    // The value is of another type: a query may give a plain object in its place.
    if (mapped === undefined) return this.copy(parameters.slice(0, 1), value)
    const itsClass: unknown = value.constructor
    if (Schema.isSchema(itsClass) && typeof itsClass === "function")
      return instanceWith(this.#struct(structs, value), itsClass, value)
    const isCopiedContainer = mapped !== value
    return isCopiedContainer ? mapped : this.#copyWhole(value)
  }
}

/** Rebuilds an instance of a `Schema.Class` with these fields. */
const instanceWith = (fields: object, itsClass: NewableFunction, original: object): unknown => {
  try {
    // Only the constructor sets private fields.
    return Reflect.construct(itsClass, [fields, { disableChecks: true }])
  } catch {
    return Object.setPrototypeOf(fields, Object.getPrototypeOf(original))
  }
}

/** The members of a union that accept an object, or else the member that the object resembles most. */
const matchingMembers = (types: Types, value: object): Types => {
  const members = [...new Set(types.flatMap(SchemaNodes.members))]
  if (members.length < 2) return members
  const accepting = members.filter((member) => SchemaNodes.accepts(member, value))
  if (accepting.length > 0) return accepting
  const distances = members.map((member) => distanceTo(member, value))
  const at = distances.indexOf(Math.min(...distances))
  return members.slice(at, at + 1)
}

/** The distance between containers of different kinds, such as an array and a struct. Only a leaf is farther. */
const far = Number.MAX_VALUE

/** How badly an object matches a schema node, where 0 is the best match. A list is judged by the first object in it. */
const distanceTo = (ast: SchemaAST.AST | undefined, value: object): number => {
  if (ast === undefined) return Infinity
  const [shape, struct] = [SchemaNodes.shape(ast), SchemaNodes.structOrFields(ast)]
  if (shape._tag === "Union") return Math.min(...shape.members.map((member) => distanceTo(member, value)))
  if (shape._tag === "Declared" && SchemaNodes.isOfDeclared(shape, value)) return 0
  if (struct !== undefined) return Array.isArray(value) ? far : SchemaNodes.distance(struct, value)
  if (shape._tag !== "List") return SchemaNodes.parts(ast).length > 0 ? far : Infinity
  if (!Array.isArray(value)) return far
  const at = value.findIndex(ValueKinds.isObject)
  return at < 0 ? 0 : distanceTo(SchemaNodes.typeOfItem(shape, at, value.length), value[at])
}
