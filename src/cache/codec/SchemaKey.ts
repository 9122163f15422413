/**
 * Hashes of schemas. They are equal for schemas with the same meaning, even if those were made separately. Each schema
 * is hashed up to its `Schema.suspend` **references**, and then the schemas that those refer to, the nearest first.
 */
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
  /** The same object for a reference and for Effect's copies of it, since a copy keeps the original's annotations. */
  readonly origin: unknown
}

/** The hash of a schema without the targets of its `Schema.suspend` references, and the list of those references. */
interface Shape {
  readonly hash: number
  readonly references: ReadonlyArray<Reference>
}

/** Stands in for a part that is not hashed in its place: a reference's target, or an annotation inside itself. */
const placeholder: Shape = { hash: 1, references: [] }

/** Gives the shapes of parts, from the members that `counts` accepts. It calls no function of the user's. */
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
    const positions = new Map<Reference, number>()
    for (const name of Reflect.ownKeys(part)) {
      const member: unknown = Reflect.get(part, name)
      const isThunk = typeof member === "function" && Reflect.get(part, "_tag") === "Suspend"
      if (isThunk) {
        const origin: unknown = Reflect.get(part, "annotations") ?? part
        positions.set({ target: () => member(), origin }, positions.size)
      } else if (!counts(String(name), member)) continue
      const inner = isThunk ? placeholder : shapeOf(member)
      hash = mix(mix(hash, ofText(String(name))), inner.hash)
      // A reference that is used twice is listed once, so the hash says which one stands in each place.
      for (const reference of inner.references) hash = mix(hash, positions.getOrInsert(reference, positions.size))
    }
    const shape = { hash, references: [...positions.keys()] }
    known.set(part, shape)
    return shape
  }
  return shapeOf
}

/**
 * Decides which references are followed. An ordinary recursive schema leads back to itself, and needs no limit. But two
 * kinds have no end, because each of their levels is made anew.
 */
class Limits {
  readonly #followed = new Set<Reference>()
  readonly #copiesByOrigin = new Map<unknown, number>()
  readonly #schemasByHash = new Map<unknown, number>()
  #repeats = 0

  /**
   * For a class that contains itself, such as a `Category` with a `parent`, Effect copies the reference at each level.
   * The original is met before its copies, so a few suffice.
   */
  mayFollow(reference: Reference): boolean {
    if (!this.#followed.has(reference) && counted(this.#copiesByOrigin, reference.origin) > maxCopies) return false
    this.#followed.add(reference)
    return true
  }

  /**
   * A user's `const tree = () => Struct({ next: suspend(tree) })` gives new schemas of one shape for ever. Only a limit
   * tells that from a long chain of similar schemas.
   */
  mayDescendInto({ hash, references }: Shape): boolean {
    const count = references.length === 0 ? 1 : counted(this.#schemasByHash, hash)
    return count === 1 || (count <= maxRepeats.ofOneShape && ++this.#repeats <= maxRepeats.ofAllShapes)
  }
}

const maxCopies = 8

const maxRepeats = { ofOneShape: 256, ofAllShapes: 2048 }

/** Counts a thing, and returns how often it has been counted. */
const counted = (counts: Map<unknown, number>, thing: unknown): number => {
  const count = (counts.get(thing) ?? 0) + 1
  counts.set(thing, count)
  return count
}

/**
 * Hashes a schema and up to `maxSchemas` schemas that it refers to. The schemas are numbered as they are met, and each
 * reference adds its target's number to the hash, so that cycles to different targets give different hashes.
 */
const hashOf = (ast: SchemaAST.AST, shapeOf: (part: unknown) => Shape, maxSchemas: number): number => {
  const root = shapeOf(ast)
  const numbers = new Map<unknown, number>([[ast, 0]])
  const limits = new Limits()
  let { hash } = root
  // The loop also visits the references that are added while it runs.
  const references = [...root.references]
  for (const reference of references) {
    if (numbers.size > maxSchemas) break
    if (!limits.mayFollow(reference)) continue
    const schema = reference.target()
    const shape = shapeOf(schema)
    if (!numbers.has(schema)) {
      numbers.set(schema, numbers.size)
      if (limits.mayDescendInto(shape)) references.push(...shape.references)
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

/** Annotations with sample or default values are not hashed, since those may differ from process to process. */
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
