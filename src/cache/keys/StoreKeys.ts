/** The keys of a store, as texts in the cluster. Processes of all releases must find the same text for a key. */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import { illegal, shown } from "../../model/shown.js"
import * as Withheld from "../../telemetry/Withheld.js"
import * as SafeDecode from "../entry/SafeDecode.js"
import * as Difference from "./Difference.js"
import * as KeyCopy from "./KeyCopy.js"

/** A key as it was at one moment. */
export interface Fixed<K> {
  /** Its text in the cluster. */
  readonly key: string
  /** A copy of it for loads and options, which run later: by then the caller may have changed the original. */
  readonly id: K
}

/**
 * Makes the keys of a store that has a `key` schema. No server refuses them. A string or a number stands for itself,
 * and need not pass the schema's filters. Any other key is encoded. It throws if that fails, or loses something of the
 * key: another key would then get this one's value.
 */
export const make = <K, I>(prefix: string, schema: Schema.Schema<K, I>): ((id: K) => Fixed<K>) => {
  const encode = lossless(schema)
  const fits = Schema.is(schema)
  const hasKinds = isUnion(schema.ast)
  /** A string may be the text of a number or, in a union, of another kind of key. */
  const textOfPlain = (id: K & (string | number)): string => {
    if (hasKinds && fits(id)) encode(id)
    const isAmbiguous = typeof id === "string" && String(Number(id)) === id && fits(Number(id)) && fits(id)
    return isAmbiguous ? canonical(id) : textOf(id)
  }
  const start = prefix.toWellFormed()
  return (id) => {
    const { copy, text } = isPlain(id) ? { copy: id, text: textOfPlain(id) } : encode(id)
    return { key: ReservedKeys.ofUser(`${start}${text}`), id: copy }
  }
}

const isUnion = (ast: { readonly _tag: string }): boolean =>
  ast._tag === "Refinement" ? isUnion(Reflect.get(ast, "from")) : ast._tag === "Union"

/** A key's text has no mark for a bigint, so the schema must not take the number in its place. */
const asInText = (part: unknown): unknown => (typeof part === "bigint" ? Number(part) : part)

/** Encodes a key, and proves that nothing is lost by decoding it again. */
const lossless = <K, I>(schema: Schema.Schema<K, I>) => {
  const [encode, decode] = [Schema.encode(schema), Schema.decode(schema)]

  const encodesTo = (id: K, text: string) =>
    Exit.isSuccess(
      Effect.runSyncExit(
        Effect.filterOrFail(
          encode(id),
          (encoded) => textOf(encoded) === text,
          () => text
        )
      )
    )

  const roundTrip = (id: K, onExcessProperty: "ignore" | "error") =>
    Exit.map(Effect.runSyncExit(SafeDecode.withoutValue(encode(id, { onExcessProperty }))), (encoded) => {
      const text = textOf(encoded)
      // A schema passes some parts through as they are, which the copy must not share with the original.
      const decoded = Effect.runSyncExit(
        Effect.suspend(() => decode(KeyCopy.plain(encoded, asInText), { onExcessProperty }))
      )
      // A schema that only encodes is the user's own function for keys, and cannot be checked.
      if (Exit.isFailure(decoded)) {
        return { text, copy: KeyCopy.plain(id), lost: onExcessProperty === "ignore" ? undefined : [] }
      }
      const lost = Difference.find(id, decoded.value)
      if (lost === undefined) KeyCopy.restoreClasses(id, decoded.value)
      // A union may decode the string "order-1" as a date. That does no harm unless the date has the same text.
      const isMisread =
        lost !== undefined && Difference.find(id, encoded) === undefined && !encodesTo(decoded.value, text)
      return isMisread ? { text, copy: KeyCopy.plain(id), lost: undefined } : { text, copy: decoded.value, lost }
    })

  return (id: K): { readonly text: string; readonly copy: K } => {
    const lenient = roundTrip(id, "ignore")
    if (Exit.isFailure(lenient)) throw illegal(`a key does not fit its schema: ${Withheld.pretty(lenient.cause)}`)
    const { lost } = lenient.value
    if (lost === undefined) return lenient.value
    // A union takes the first struct that fits, even if a later one has all members of the key.
    const strict = roundTrip(id, "error")
    if (Exit.isSuccess(strict) && strict.value.lost === undefined) {
      return strict.value
    }
    const part = lost.length === 0 ? "a key" : `the part ${shown(lost.join("."))} of a key`
    throw illegal(
      `${part} is not the same after its schema has encoded and decoded it, so different keys would share one entry: ` +
        "the schema must describe every member, and tell every class and every member of a union apart"
    )
  }
}

const isPlain = (key: unknown): key is string | number => typeof key === "string" || typeof key === "number"

/** A string is quoted if it is empty, or looks like the JSON of another kind of key. */
const taken = /^(?:["[{]|(?:true|false|null|undefined)?$)/

const textOf = (key: unknown): string =>
  typeof key === "string" && key.isWellFormed() && !taken.test(key) ? key : canonical(key)

/** JSON with its members in order, in which `NaN` and `undefined` do not become `null`. */
const canonical = (part: unknown): string => {
  if (typeof part === "string") return JSON.stringify(part)
  if (part === null || ["number", "boolean", "bigint", "undefined"].includes(typeof part)) return String(part)
  if (Array.isArray(part)) return `[${Array.from(part, canonical).join(",")}]`
  if (typeof part !== "object" || !Difference.isPlainObject(part)) {
    // All Maps, for instance, would be one key.
    const kind = Object.prototype.toString.call(part)
    throw illegal(`the schema of a key must encode it as JSON, not as ${kind}`)
  }
  if (Difference.namesOf(part).some((name) => typeof name === "symbol")) {
    throw illegal("the schema of a key must encode it as JSON, which has no members named by symbols")
  }
  const members = Object.entries(part).filter(([, member]) => member !== undefined)
  const texts = members.map(([name, member]) => `${JSON.stringify(name)}:${canonical(member)}`)
  return `{${texts.sort().join(",")}}`
}
