/** Helpers that inspect and copy a schema's nodes, for code that walks through a schema, or a value alongside it. */

import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaMessages from "../../core/telemetry/SchemaMessages.ts"
import * as SchemaParts from "../../core/telemetry/SchemaParts.ts"
import { type Declared, guardOf, type List, type Shape, type Struct, shapeOf } from "./SchemaShape.ts"
import { isObject } from "./ValueKinds.ts"

export const memoized = <A>(make: (ast: SchemaAST.AST) => A): ((ast: SchemaAST.AST) => A) => {
  const known = new WeakMap<SchemaAST.AST, A>()
  return (ast) => {
    let made = known.get(ast)
    if (made === undefined) {
      made = make(ast)
      known.set(ast, made)
    }
    return made
  }
}

/** Copies a schema node with some members replaced. It returns the node itself if none differs. */
export const changed = <Node extends object>(node: Node, members: Partial<Node>): Node =>
  Object.entries(members).every(([name, member]) => member === Reflect.get(node, name))
    ? node
    : Object.assign(Object.create(Object.getPrototypeOf(node)), node, members)

/** `Array.map`, which returns the list itself if no item changes. */
export const mapped = <List extends ReadonlyArray<unknown>>(
  list: List,
  f: (item: List[number], at: number) => List[number]
): List => {
  const items = list.map(f)
  // The new list has the length and the type of items of the old one.
  return items.every((item, at) => item === list[at]) ? list : (items as ReadonlyArray<unknown> as List)
}

/** Copies a node with `f` applied to the nodes of its properties, items or members. */
export const withParts = (ast: SchemaAST.AST, f: (part: SchemaAST.AST) => SchemaAST.AST): SchemaAST.AST => {
  switch (ast._tag) {
    case "Objects":
      return changed(ast, {
        propertySignatures: mapped(ast.propertySignatures, (one) => changed(one, { type: f(one.type) })),
        indexSignatures: mapped(ast.indexSignatures, (all) => changed(all, { type: f(all.type) }))
      })
    case "Arrays":
      return changed(ast, { elements: mapped(ast.elements, f), rest: mapped(ast.rest, f) })
    case "Union":
      return changed(ast, { types: mapped(ast.types, f) })
    case "Suspend":
      return changed(ast, { thunk: () => f(ast.thunk()) })
    default:
      return ast
  }
}

export const shape: (ast: SchemaAST.AST) => Shape = memoized(shapeOf)

const guard = memoized(guardOf)

/** Whether a value has a node's type. A filter that throws refuses it. */
export const accepts = (ast: SchemaAST.AST, value: unknown): boolean => {
  try {
    return guard(ast)(value)
  } catch {
    return false
  }
}

/** Whether a value is the class's instance or the container that a node declares, whatever its parts are. */
export const isOfDeclared = ({ map }: Declared, value: unknown): boolean => map(value, (_, part) => part) !== undefined

/** The members of a union, and of the unions among them. Any other node is its own only member. */
export const members: (ast: SchemaAST.AST) => ReadonlyArray<SchemaAST.AST> = memoized((ast) => {
  const own = shape(ast)
  return own._tag === "Union" ? own.members.flatMap(members) : [ast]
})

/** The nodes that describe the parts of a decoded value. */
export const parts = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> => {
  const own = shape(ast)
  if (own._tag === "Struct") return [...own.fields, ...own.records].map(({ type }) => type)
  if (own._tag === "List") return [...own.elements, ...own.rest]
  if (own._tag === "Union") return own.members
  return own._tag === "Declared" ? own.parameters : []
}

/** Whether a node says nothing about the parts of its values, as `Unknown` and `Date` do. */
export const isWhole: (ast: SchemaAST.AST) => boolean = memoized(
  (ast) => shape(ast)._tag !== "List" && parts(ast).length === 0
)

/** The names that a schema's structs declare, each with its place among them. */
export const declaredNames: (ast: SchemaAST.AST) => ReadonlyMap<PropertyKey, number> = memoized((ast) => {
  const names = new Set(SchemaMessages.nodesOf(ast).flatMap(SchemaParts.namesOf))
  return new Map(Array.from(names, (name, at) => [name, at]))
})

/** The struct that a node is, or that it has as its only parameter, as a class does. */
export const structOrFields = (ast: SchemaAST.AST): Struct | undefined => {
  const own = shape(ast)
  if (own._tag === "Struct") return own
  const [only, ...others] = own._tag === "Declared" ? own.parameters : []
  return only === undefined || others.length > 0 ? undefined : structOrFields(only)
}

export const typeOfItem = ({ elements, rest }: List, at: number, length: number): SchemaAST.AST | undefined =>
  elements[at] ?? rest[Math.max(rest.length - (length - at), 0)]

/** The properties of an object that a struct declares, each with its type. */
export const properties = ({ fields, records }: Struct, value: object): ReadonlyMap<PropertyKey, SchemaAST.AST> => {
  const types = new Map<PropertyKey, SchemaAST.AST>()
  for (const { name, type } of fields) if (name in value) types.set(name, type)
  for (const { parameter, type } of records) {
    for (const name of Reflect.ownKeys({ ...value })) {
      const isNumber = typeof name === "string" && String(Number(name)) === name
      const isKey = accepts(parameter, name) || (isNumber && accepts(parameter, Number(name)))
      if (isKey && !types.has(name)) types.set(name, type)
    }
  }
  return types
}

/** The required fields of a struct that have one fixed value, such as `_tag`. */
export const discriminants = ({ fields }: Struct): ReadonlyMap<PropertyKey, unknown> =>
  new Map(
    fields.flatMap(({ isOptional, name, type }) => {
      const own = shape(type)
      return own._tag === "Literal" && !isOptional ? [[name, own.literal] as const] : []
    })
  )

/** What `distance` adds for each kind of mismatched field. A discriminant is a field that allows only literals. */
const weights = { discriminant: 1_000_000, missing: 1000, wrong: 1 }

/** How far an object is from a struct, by the fields that are missing or have a wrong primitive value. */
export const distance = ({ fields }: Struct, value: object): number => {
  let sum = 0
  for (const { isOptional, name, type } of fields) {
    const part: unknown = Reflect.get(value, name)
    if (part === undefined && isOptional) continue
    if (members(type).every((member) => shape(member)._tag === "Literal"))
      sum += accepts(type, part) ? 0 : weights.discriminant
    else if (!isObject(part) && !accepts(type, part)) sum += part === undefined ? weights.missing : weights.wrong
  }
  return sum
}
