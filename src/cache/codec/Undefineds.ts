/**
 * Keeps `undefined` apart from `null`, where a schema allows both. Each is stored as `null`, and an entry lists in its
 * member `"undefined"` the paths of those that stand for `undefined`. A reader that ignores the list gets whichever of
 * the two comes first in its schema.
 *
 * Inside a process, such JSON and its list travel together as one marked value.
 */
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import type { Json } from "../../core/model/Json.ts"
import * as JsonValue from "../../core/model/JsonValue.ts"
import { changed, mapped, memoized, withParts } from "./SchemaNodes.ts"
import { isObject } from "./ValueKinds.ts"

type Paths = ReadonlyArray<ReadonlyArray<string>>

const mark = "\0undefined"

type Marked = { readonly [mark]: Paths; readonly value: Json }

export const isMarked = (json: unknown): json is Marked => isObject(json) && mark in json

/** Puts together what {@link split} has given. `paths` comes from a server, so it is ignored if malformed. */
export const join = <J>(value: J, paths: unknown): J | { readonly [mark]: Paths; readonly value: J } =>
  Array.isArray(paths) && paths.every(Array.isArray) ? { [mark]: paths, value } : value

/** The JSON of a value as it is stored, and its list of paths if it needs one. */
export const split = (json: Json): readonly [value: Json, paths: Paths | undefined] =>
  isMarked(json) ? [json.value, json[mark]] : [json, undefined]

/** Marks the JSON of a value. `kept` is the same value, encoded by the schema from {@link keepingUndefined}. */
export const marked = (json: Json, kept: unknown): Json => {
  const paths: Array<ReadonlyArray<string>> = []
  const visit = (part: unknown, other: unknown, path: ReadonlyArray<string>) => {
    if (part === null && other === undefined) paths.push(path)
    if (!isObject(part) || !isObject(other)) return
    for (const [name, member] of Object.entries(part)) {
      if (typeof member === "object") visit(member, Reflect.get(other, name), [...path, name])
    }
  }
  visit(json, kept, [])
  return join(json, paths)
}

/** A copy of marked JSON with `undefined` in its places, for the schema from {@link keepingUndefined}. */
export const restored = ({ [mark]: paths, value }: Marked): unknown => {
  const root = { value: JsonValue.copy(value) }
  for (const path of paths) {
    let [owner, name]: [unknown, string] = [root, "value"]
    const member = () => (isObject(owner) && Object.hasOwn(owner, name) ? Reflect.get(owner, name) : undefined)
    for (const step of path) [owner, name] = [member(), step]
    if (member() === null) Reflect.set(Object(owner), name, undefined)
  }
  return root.value
}

/** Removes, throughout a schema, the encoding that turns `undefined` into `null`. */
const convert: (ast: SchemaAST.AST) => SchemaAST.AST = memoized((ast) => {
  const isNulled = (ast._tag === "Undefined" || ast._tag === "Void") && ast.encoding?.at(-1)?.to._tag === "Null"
  const links = isNulled ? undefined : ast.encoding
  const encoding = links && mapped(links, (link) => changed(link, { to: convert(link.to) }))
  return changed<SchemaAST.AST>(withParts(ast, convert), { encoding })
})

/** Makes a schema of JSON leave `undefined` as it is. */
export const keepingUndefined = <S extends Schema.Top>(schema: S): S => Schema.make<S>(convert(schema.ast))
