/** Numbers that are equal for schemas with the same meaning, even if they were made separately. */
import type * as SchemaAST from "effect/SchemaAST"

/** Not Effect's `Hash`, whose numbers may change with its version, and which lets two changes cancel each other. */
const mix = (hash: number, part: number): number => {
  const mixed = Math.imul(hash ^ part, 0x9e3779b1)
  return mixed ^ (mixed >>> 15)
}

const ofText = (text: string): number => {
  let hash = text.length + 1
  for (let at = 0; at < text.length; at++) hash = mix(hash, text.charCodeAt(at))
  return hash
}

/** Stands for a part of a recursive schema that is being visited. */
const open = 1

/** How many suspended schemas deep it looks: a class that contains itself has a new schema at each level. */
const deepest = 3

const hashOf = (
  ast: SchemaAST.AST,
  known: WeakMap<object, number>,
  counts: (name: string, member: unknown) => boolean
): number => {
  const seen = new Set<object>()
  let depth = 0
  const hashThunk = (thunk: () => unknown): number => {
    if (depth === deepest) return open
    depth++
    const result = hash(thunk())
    depth--
    return result
  }
  const hash = (part: unknown): number => {
    if (typeof part !== "object" || part === null || part instanceof RegExp)
      return ofText(`${typeof part}:${String(part)}`)
    const memo = known.get(part)
    if (memo !== undefined) return memo
    if (seen.has(part)) return open
    seen.add(part)
    let result = ofText(Array.isArray(part) ? "[]" : "{}")
    for (const name of Reflect.ownKeys(part)) {
      const member: unknown = Reflect.get(part, name)
      // The thunk of a recursive schema: its result identifies it better than its source text.
      const isThunk = Reflect.get(part, "_tag") === "Suspend" && typeof member === "function"
      if (!isThunk && !counts(String(name), member)) continue
      result = mix(mix(result, ofText(String(name))), isThunk ? hashThunk(() => member()) : hash(member))
    }
    seen.delete(part)
    known.set(part, result)
    return result
  }
  return hash(ast)
}

const known = new WeakMap<object, number>()

/**
 * Within a process. Functions are compared by their source text: two that differ only in captured variables count as
 * equal. So use it only to share work whose result each caller decodes by its own schema.
 */
export const of = (ast: SchemaAST.AST): number => hashOf(ast, known, () => true)

const versions = new WeakMap<object, string>()

/** Annotations that hold values, which may be others in each process. */
const samples = /\b(examples|default)\b/i

/** Between processes, however they were bundled: by members, types and filters, and not by the text of functions. */
export const version = (ast: SchemaAST.AST): string => {
  const counts = (name: string, member: unknown) => typeof member !== "function" && !samples.test(name)
  const text = versions.get(ast) ?? (hashOf(ast, new WeakMap(), counts) >>> 0).toString(36)
  versions.set(ast, text)
  return text
}
