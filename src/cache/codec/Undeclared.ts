/**
 * Drops the undeclared properties of a value that does not fit its schema. Effect's parser drops them only from a value
 * that fits as a whole, so one bad row would expose the hidden columns of all the others.
 */
import type { AST } from "effect/SchemaAST"
import * as Difference from "../keys/Difference.js"
import * as Nodes from "./Nodes.js"
import type { Struct } from "./Shape.js"

/** The objects around the current part, each with its copy. A cycle leads back to that copy. */
type Ancestors = Map<object, object>

/** The value with only what its schema declares. The declared parts stay as they are, whether they fit or not. */
export const drop = <A>(ast: AST, value: A): A =>
  // Nothing is dropped that the type names.
  fromPart(ast, value, new Map()) as A

const fromPart = (ast: AST | undefined, value: unknown, ancestors: Ancestors): unknown => {
  if (ast === undefined || typeof value !== "object" || value === null) return value
  const shape = Nodes.shape(ast)
  switch (shape._tag) {
    case "Union":
      return fromPart(nearestMember(ast, value), value, ancestors)
    // A query may give a list where the schema has one row, or the reverse.
    case "Struct":
      return Array.isArray(value)
        ? value.map((item) => fromPart(ast, item, ancestors))
        : fromObject(shape, value, {}, ancestors)
    case "List":
      return Array.isArray(value)
        ? value.map((item, at) => fromPart(Nodes.typeOfItem(shape, at, value.length), item, ancestors))
        : fromPart(Nodes.typeOfItem(shape, 0, 1), value, ancestors)
    case "Declared": {
      let isContainer = false
      const mapped = shape.map(value, (type, part) => {
        isContainer = true
        return fromPart(type, part, ancestors)
      })
      // A plain row stands where an instance or a container belongs.
      if (mapped === undefined) return fromPart(shape.parameters[0], value, ancestors)
      const struct = Nodes.struct(ast)
      return isContainer || struct === undefined ? mapped : fromInstance(struct, value, ancestors)
    }
    default:
      return value
  }
}

const fromObject = (struct: Struct, value: object, copy: object, ancestors: Ancestors): object => {
  const begun = ancestors.get(value)
  if (begun !== undefined) return begun
  ancestors.set(value, copy)
  for (const [name, type] of Nodes.properties(struct, value)) {
    const part = fromPart(type, Reflect.get(value, name), ancestors)
    // An assignment would take the key `__proto__` of a record for the prototype.
    Object.defineProperty(copy, name, { value: part, enumerable: true, writable: true, configurable: true })
  }
  ancestors.delete(value)
  return copy
}

/** An instance is copied only if it has something to drop, as one of a subclass has. A copy lacks its private fields. */
const fromInstance = (struct: Struct, value: object, ancestors: Ancestors): object => {
  // An empty container of structs has none of their fields.
  if (!struct.fields.some(({ name }) => Object.hasOwn(value, name))) return value
  const methods = Object.entries(value).filter(([, member]) => typeof member === "function")
  const empty = Object.assign(Object.create(Object.getPrototypeOf(value)), Object.fromEntries(methods))
  const copy = fromObject(struct, value, empty, ancestors)
  return Difference.find({ ...value }, { ...copy }) === undefined ? value : copy
}

/** The first member of a union that accepts an object, or else the one that it resembles most. */
const nearestMember = (union: AST, value: object): AST | undefined => {
  const members = Nodes.members(union)
  const distanceTo = (member: AST): number => {
    const [shape, struct] = [Nodes.shape(member), Nodes.struct(member)]
    if (shape._tag === "List") return Array.isArray(value) ? -1 : Number.MAX_VALUE
    if (shape._tag === "Declared" && shape.map(value, (_, part) => part) !== undefined) return -1
    return struct === undefined ? Infinity : Nodes.distance(struct, value)
  }
  const distances = members.map(distanceTo)
  return members.find((member) => Nodes.accepts(member, value)) ?? members[distances.indexOf(Math.min(...distances))]
}
