/**
 * Drops the undeclared properties of a value that does not fit its schema. Effect's parser drops them only from a value
 * that fits as a whole, so one bad row would expose the hidden columns of all the others.
 */

import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaNodes from "./SchemaNodes.ts"
import type { Struct } from "./Shape.ts"

/** The objects that enclose the part being copied, each with its copy. A cyclic reference is resolved to that copy. */
type Ancestors = Map<object, object>

/** The value with only what its schema declares. The declared parts stay as they are, whether they fit or not. */
export const drop = <A>(ast: SchemaAST.AST, value: A): A =>
  // The type of a value comes from its schema, so it has no undeclared properties.
  fromPart(ast, value, new Map()) as A

const fromPart = (ast: SchemaAST.AST | undefined, value: unknown, ancestors: Ancestors): unknown => {
  if (ast === undefined || !SchemaNodes.isObject(value) || value instanceof Date) return value
  const shape = SchemaNodes.shape(ast)
  switch (shape._tag) {
    case "Union":
      return fromPart(nearestMember(ast, value), value, ancestors)
    // A query may give a list where the schema has one row, or the reverse.
    case "Struct":
      return Array.isArray(value)
        ? value.map((item) => fromPart(ast, item, ancestors))
        : fromObject(shape, value, ancestors)
    case "List":
      return Predicate.isIterable(value)
        ? [...value].map((item, at, { length }) => fromPart(SchemaNodes.typeOfItem(shape, at, length), item, ancestors))
        : fromPart(SchemaNodes.typeOfItem(shape, 0, 1), value, ancestors)
    case "Declared": {
      let isContainer = false
      const mapped = shape.map(value, (type, part) => {
        isContainer = true
        return fromPart(type, part, ancestors)
      })
      // `shape.map` has refused the value: it is a plain object where the schema expects an instance or a container.
      if (mapped === undefined) return fromPart(shape.parameters[0], value, ancestors)
      const struct = SchemaNodes.struct(ast)
      return isContainer || struct === undefined ? mapped : fromInstance(struct, value, ancestors)
    }
    default:
      return value
  }
}

const fromObject = (struct: Struct, value: object, ancestors: Ancestors): object => {
  const begun = ancestors.get(value)
  if (begun !== undefined) return begun
  const copy = {}
  ancestors.set(value, copy)
  for (const [name, type] of SchemaNodes.properties(struct, value)) {
    const part = fromPart(type, Reflect.get(value, name), ancestors)
    // An assignment would take the key `__proto__` of a record for the prototype.
    Object.defineProperty(copy, name, { value: part, enumerable: true, writable: true, configurable: true })
  }
  ancestors.delete(value)
  return copy
}

/**
 * Rebuilds a class instance with only its declared fields. An instance has undeclared properties if it is of a
 * subclass, or was made without validation.
 */
const fromInstance = (struct: Struct, value: object, ancestors: Ancestors): object => {
  const own: unknown = value.constructor
  // An empty container, such as `Option.none()`, gets here too.
  if (!Schema.isSchema(own) || typeof own !== "function") return value
  const fields = fromObject(struct, value, ancestors)
  try {
    // Only the constructor sets private fields.
    return Reflect.construct(own, [fields, { disableChecks: true }])
  } catch {
    return Object.setPrototypeOf(fields, Object.getPrototypeOf(value))
  }
}

/** The first member of a union that accepts an object, or else the member that the object resembles most. */
const nearestMember = (union: SchemaAST.AST, value: object): SchemaAST.AST | undefined => {
  const members = SchemaNodes.members(union)
  const distances = members.map((member) => distanceTo(member, value))
  return (
    members.find((member) => SchemaNodes.accepts(member, value)) ?? members[distances.indexOf(Math.min(...distances))]
  )
}

/**
 * The result of `distanceTo` if the value and the node are containers of different kinds, such as an array and a
 * struct. Only a node that has no parts at all is farther away.
 */
const far = Number.MAX_VALUE

/** How badly an object matches a schema node, where 0 is the best match. A list is judged by the first object in it. */
const distanceTo = (ast: SchemaAST.AST | undefined, value: object): number => {
  if (ast === undefined) return Infinity
  const [shape, struct] = [SchemaNodes.shape(ast), SchemaNodes.struct(ast)]
  if (shape._tag === "Union") return Math.min(...shape.members.map((member) => distanceTo(member, value)))
  if (shape._tag === "Declared" && shape.map(value, (_, part) => part) !== undefined) return 0
  if (struct !== undefined) return Array.isArray(value) ? far : SchemaNodes.distance(struct, value)
  if (shape._tag !== "List") return SchemaNodes.parts(ast).length > 0 ? far : Infinity
  if (!Array.isArray(value)) return far
  const at = value.findIndex(SchemaNodes.isObject)
  return at < 0 ? 0 : distanceTo(SchemaNodes.typeOfItem(shape, at, value.length), value[at])
}
