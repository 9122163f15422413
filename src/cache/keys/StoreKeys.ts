/**
 * Turns the keys of a store, which may be structured values, into the texts that the servers hold. Equal keys have one
 * text, and different keys never do. `ReservedKeys.ofUser` escapes a text that looks like a key of this package.
 */

import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import { illegal, kindOf } from "../../core/model/shown.ts"
import * as KeyContents from "./KeyContents.ts"
import * as KeyCopy from "./KeyCopy.ts"
import * as KeyEncoding from "./KeyEncoding.ts"
import * as KeyOrder from "./KeyOrder.ts"
import * as KeyText from "./KeyText.ts"
import * as OptionalElements from "./OptionalElements.ts"

/** A snapshot of a user's key, taken when a call begins. */
export interface EncodedKey<K> {
  /** The key's text in the cluster. */
  readonly key: string
  /** A copy of the key for loads and options, which run later: by then the caller may have changed the original. */
  readonly id: K
}

/** Puts the prefix before a string. Any other key is left unchanged, so that the client rejects it. */
export const asGiven =
  <K>(prefix: string) =>
  (id: K): EncodedKey<K> => ({
    key: typeof id === "string" ? ReservedKeys.ofUser(`${prefix}${id}`) : (id as string),
    id
  })

/** A string that a server would refuse is written as JSON after this character, and so is one that begins with it. */
const quoted = "\u0002"

/** Makes keys as {@link asGiven} does, but quotes the strings that a server would refuse. */
export const ofStrings = <K>(prefix: string): ((id: K) => EncodedKey<K>) => {
  const start = prefix.toWellFormed()
  const textOf = (id: string) =>
    id.isWellFormed() && !id.startsWith(quoted) && (id !== "" || start !== "") ? id : `${quoted}${KeyText.json(id)}`
  return (id) => {
    if (isPlain(id)) return { key: ReservedKeys.ofUser(`${start}${textOf(String(id))}`), id }
    throw illegal(`a key is a string, not ${kindOf(id)}; for other keys, give the store their schema as its option key`)
  }
}

/**
 * Makes the keys of a store that has a `key` schema. No server refuses them. A string or a number stands for itself,
 * and need not pass the schema's filters. Any other key is encoded. It throws if the encoding fails, or loses something
 * of the key: another key would then get this key's value.
 */
export const make = <K, I>(prefix: string, schema: Schema.Codec<K, I>): ((id: K) => EncodedKey<K>) => {
  const encode = KeyEncoding.make(schema)
  const isUnion = SchemaAST.isUnion(schema.ast)
  const isPlainList = isListOfPlain(schema.ast)
  const start = prefix.toWellFormed()
  const inCluster = (text: string) => ReservedKeys.ofUser(`${start}${text}`)
  let is: ((id: unknown) => boolean) | undefined
  const fits = (id: unknown): boolean => {
    // A suspended schema may not be declared yet when the store is made.
    is ??= Schema.is(schema)
    return is(id)
  }

  /** Whether `part` is a string such as "7" whose number also fits the schema, so that both could share a text. */
  const isNumberText = (part: unknown): boolean =>
    typeof part === "string" && part.length <= longestNumber && String(Number(part)) === part && fits(Number(part))

  /**
   * The text of a key that is a string or a number. A string needs care, because it may also be the text of a number
   * or, in a union, of another kind of key.
   */
  const textOfPlain = (id: K & (string | number)): string => {
    // `encode` throws if another member of the union would get this text.
    if (isUnion && fits(id)) encode(id)
    return isNumberText(id) && fits(id) ? KeyText.json(id) : KeyText.of(id)
  }

  /** Leaves out the optional elements at the end of a tuple that are `undefined`: `f(7, undefined)` is `f(7)`. */
  const trimmed = (id: K, encoded: unknown): unknown => {
    if (!Array.isArray(id) || !Array.isArray(encoded)) return encoded
    let end = id.length
    while (end > 0 && id[end - 1] === undefined && OptionalElements.isOptional(schema.ast, end - 1)) end--
    return end === id.length ? encoded : encoded.slice(0, end)
  }

  return (id) => {
    if (isPlain(id)) return { key: inCluster(textOfPlain(id)), id }
    // The arguments of most cached functions are their own encoding, and checking that would cost more than a near hit.
    if (isPlainList && Array.isArray(id) && id.every(isTextOrFinite) && fits(id)) {
      const copy = KeyCopy.plain(id)
      return { key: inCluster(JSON.stringify(copy)), id: copy }
    }
    const { copy, encoded, isDecodedFrom, text: encodedText, withoutUndefined } = encode(id)
    const { hasSecret, sizes, undefinedMembers } = KeyContents.of(id)
    // A member that is `undefined` must equal an absent one, but a schema may have encoded it as `null`.
    const defined = undefinedMembers.length > 0 && encodedText.includes('":null') ? withoutUndefined() : encoded
    // The order of a Set or a Map must not matter, but they are encoded as arrays.
    const normal = trimmed(id, KeyOrder.sorted(defined, sizes, isDecodedFrom))
    // In a union with numbers, the bigint 5n is encoded as "5", and must not get the entry of 5.
    const text = isNumberText(normal) ? KeyText.json(normal) : normal === encoded ? encodedText : KeyText.of(normal)
    // A key with a `Redacted` part is hashed, so that the servers never see the secret.
    return { key: inCluster(hasSecret ? KeyText.digest(start, text) : text), id: copy }
  }
}

/** No number has a longer text. */
const longestNumber = 25

/** Whether a schema is a tuple of strings and numbers, and transforms none. */
const isListOfPlain = (ast: SchemaAST.AST): boolean =>
  SchemaAST.isArrays(ast) &&
  ast.encoding === undefined &&
  [...ast.elements, ...ast.rest].every(
    ({ _tag, encoding }) => (_tag === "String" || _tag === "Number") && encoding === undefined
  )

const isTextOrFinite = (part: unknown) => typeof part === "string" || Number.isFinite(part)

const isPlain = (key: unknown): key is string | number => typeof key === "string" || typeof key === "number"
