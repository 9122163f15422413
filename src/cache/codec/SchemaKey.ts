/** Hashes of schemas. They are equal for schemas with the same meaning, even if those were made separately. */
import type * as SchemaAST from "effect/SchemaAST"

/**
 * Adds a number to a hash. Effect's `Hash` would not do: its numbers may change with its version, and it lets two
 * changes cancel each other.
 */
const mix = (hash: number, part: number): number => {
  const mixed = Math.imul(hash ^ part, 0x9e3779b1)
  return mixed ^ (mixed >>> 15)
}

const ofText = (text: string): number => {
  let hash = text.length + 1
  for (let at = 0; at < text.length; at++) hash = mix(hash, text.charCodeAt(at))
  return hash
}

/** A `Schema.suspend`. */
interface Reference {
  /** The schema that it refers to. Effect calls the user's function once. */
  readonly target: () => unknown
  /** The same object for a reference and for the copies that Effect makes of it. */
  readonly origin: unknown
}

/** The hash of a schema without the targets of its `Schema.suspend` references, and the list of those references. */
interface Shape {
  readonly hash: number
  readonly references: ReadonlyArray<Reference>
}

/**
 * The shape that stands in for a part that is not hashed where it occurs: the target of a reference, or an annotation
 * that contains itself.
 */
const placeholder: Shape = { hash: 1, references: [] }

/**
 * Makes a function that gives the shape of a part, from the members that `counts` accepts. It calls no function of the
 * user's.
 */
const shapes = (counts: (name: string, member: unknown) => boolean): ((part: unknown) => Shape) => {
  const known = new WeakMap<object, Shape>()
  const shapeOf = (part: unknown): Shape => {
    if (typeof part !== "object" || part === null || part instanceof RegExp) {
      return { hash: ofText(`${typeof part}:${String(part)}`), references: placeholder.references }
    }
    const memo = known.get(part)
    if (memo !== undefined) return memo
    known.set(part, placeholder)
    let hash = ofText(Array.isArray(part) ? "[]" : "{}")
    const references = new Map<Reference, number>()
    for (const name of Reflect.ownKeys(part)) {
      const member: unknown = Reflect.get(part, name)
      const isThunk = typeof member === "function" && Reflect.get(part, "_tag") === "Suspend"
      if (isThunk) references.set({ target: () => member(), origin: Reflect.get(part, "annotations") ?? part }, 0)
      else if (!counts(String(name), member)) continue
      const inner = isThunk ? placeholder : shapeOf(member)
      hash = mix(mix(hash, ofText(String(name))), inner.hash)
      for (const reference of inner.references) {
        if (!references.has(reference)) references.set(reference, references.size)
        // A reference that is used twice is listed once, so the hash says which one stands in each place.
        hash = mix(hash, references.get(reference) ?? 0)
      }
    }
    const shape = { hash, references: [...references.keys()] }
    known.set(part, shape)
    return shape
  }
  return shapeOf
}

/**
 * How many copies of one reference are followed. Some recursive schemas have no end, because each level is made anew.
 * Effect does that for the type side of a class that contains itself: those references are recognised by their origin,
 * and the original is met before its copies.
 */
const maxCopies = 8

/**
 * A function of the user's may also make each level of a recursive schema anew, and only a limit tells such a schema
 * from a long chain of similar schemas. So the references of a shape that was met before are followed at most this
 * often: `ofOne` times for one shape, and `ofAll` times for all shapes together.
 */
const maxRepeats = { ofOne: 256, ofAll: 2048 }

/** Counts a thing, and returns how often it has been counted. */
const counted = (counts: Map<unknown, number>, thing: unknown): number => {
  const count = (counts.get(thing) ?? 0) + 1
  counts.set(thing, count)
  return count
}

/**
 * Hashes a schema and up to `maxSchemas` schemas that it refers to, the nearest first. The schemas are numbered as they
 * are met, and each reference adds its target's number to the hash, so that cycles to different targets give different
 * hashes.
 */
const hashOf = (ast: SchemaAST.AST, shapeOf: (part: unknown) => Shape, maxSchemas: number): number => {
  const root = shapeOf(ast)
  const numbers = new Map<unknown, number>([[ast, 0]])
  const [copies, alike] = [new Map<unknown, number>(), new Map<unknown, number>()]
  let { hash } = root
  let repeats = 0
  const followed = new Set<Reference>()
  // The loop also visits the references that are added while it runs.
  const references = [...root.references]
  for (const reference of references) {
    if (numbers.size > maxSchemas) break
    if (!followed.has(reference) && counted(copies, reference.origin) > maxCopies) continue
    followed.add(reference)
    const schema = reference.target()
    const shape = shapeOf(schema)
    if (!numbers.has(schema)) {
      numbers.set(schema, numbers.size)
      const count = shape.references.length === 0 ? 1 : counted(alike, shape.hash)
      const isFollowed = count === 1 || (count <= maxRepeats.ofOne && ++repeats <= maxRepeats.ofAll)
      if (isFollowed) references.push(...shape.references)
    }
    hash = mix(mix(hash, numbers.get(schema) ?? 0), shape.hash)
  }
  return hash
}

const withFunctions = shapes(() => true)

/**
 * A hash that compares schemas within a process. It follows only the nearest references, because it may run for each
 * call. Functions are compared by their source text: two that differ only in captured variables count as equal. So use
 * it only to share work whose result each caller decodes by its own schema.
 */
export const of = (ast: SchemaAST.AST): number => hashOf(ast, withFunctions, 32)

/**
 * Matches the names of annotations that hold sample or default values. They are not hashed, since those values may
 * differ from process to process.
 */
const samples = /\b(examples|default)\b/i

const withoutFunctions = shapes((name, member) => typeof member !== "function" && !samples.test(name))

const versions = new WeakMap<object, string>()

/**
 * A name that compares schemas between processes, however they were bundled. It is made of members, types and filters,
 * and not of the text of functions. It runs the functions of `Schema.suspend`, so it must not be called before a store
 * is used.
 */
export const version = (ast: SchemaAST.AST): string => {
  const text = versions.get(ast) ?? (hashOf(ast, withoutFunctions, 20_000) >>> 0).toString(36)
  versions.set(ast, text)
  return text
}
