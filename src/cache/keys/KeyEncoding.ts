/** Encodes a key, and proves that nothing is lost by decoding it again: otherwise two keys would share an entry. */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import { illegal, shown } from "../../core/model/shown.ts"
import * as Redaction from "../../core/telemetry/Redaction.ts"
import * as AsJson from "../codec/AsJson.ts"
import * as Difference from "../codec/Difference.ts"
import * as SafeDecode from "../codec/SafeDecode.ts"
import * as ArgumentOrder from "./ArgumentOrder.ts"
import * as KeyContents from "./KeyContents.ts"
import * as KeyCopy from "./KeyCopy.ts"
import * as KeyText from "./KeyText.ts"
import * as OptionalElements from "./OptionalElements.ts"

export interface Encoded<K> {
  readonly encoded: unknown
  readonly text: string
  /** A copy of the key that shares no mutable part with the original. */
  readonly copy: K
  /** Whether another encoded form decodes to this key too. */
  readonly isDecodedFrom: (encoded: unknown) => boolean
  /** The encoded form of the key without its members that are `undefined`, which a schema may encode as `null`. */
  readonly withoutUndefined: () => unknown
}

/** One try at encoding a key. `lost` is the path of the part that the encoding loses, if any. */
interface Attempt<K> extends Encoded<K> {
  copy: K
  lost: Difference.Path | undefined
}

const wholeKey: Difference.Path = []

const conclude = <K>(attempt: Attempt<K>, copy: K, lost?: Difference.Path): Attempt<K> => {
  attempt.copy = copy
  attempt.lost = lost
  return attempt
}

type OnExcess = "ignore" | "error"

/** Turns a bigint into the number that has the same text in a key, so that a schema which takes both is noticed. */
const asInText = (part: unknown): unknown =>
  typeof part === "bigint" && String(Number(part)) === String(part) ? Number(part) : part

/** Makes the encoder of keys, which throws if a key does not fit the schema, or its encoding loses a part of it. */
export const make = <K, I>(keySchema: Schema.Codec<K, I>): ((id: K) => Encoded<K>) => {
  let encode: ((id: K) => Encoded<K>) | undefined
  return (id) => {
    // This is lazy, since a suspended schema may not be declared yet when a store is made.
    encode ??= encoderOf(OptionalElements.orUndefined(AsJson.ofKey(keySchema)))
    return encode(id)
  }
}

const encoderOf = <K, I>(schema: Schema.Codec<K, I>): ((id: K) => Encoded<K>) => {
  // `withoutValue` keeps the key out of the error's message.
  const encode = (id: K, onExcessProperty: OnExcess) =>
    Effect.runSyncExit(SafeDecode.withoutValue(Schema.encodeEffect(schema)(id, { onExcessProperty }), schema.ast))

  // A schema passes some parts through as they are, which the copy must not share with the original.
  const decode = (encoded: unknown, onExcessProperty: OnExcess) =>
    Effect.runSyncExit(
      Effect.suspend(() => Schema.decodeUnknownEffect(schema)(KeyCopy.plain(encoded, asInText), { onExcessProperty }))
    )

  const encodesTo = (id: K, text: string) => {
    const same = Effect.runSyncExit(
      Effect.map(Schema.encodeEffect(schema)(id), (encoded) => KeyText.of(encoded) === text)
    )
    return Exit.isSuccess(same) && same.value
  }

  /**
   * Whether a number's text also stands for another key, which is encoded as that string: `1n` and `"1"` both have the
   * text `1`. A key that is itself a number needs no check, since `StoreKeys` quotes a string that could be one.
   */
  const collidesWithString = (id: K, { encoded, text }: Encoded<K>) => {
    const isNumeral = typeof encoded === "bigint" || (typeof encoded === "number" && typeof id !== "number")
    if (!isNumeral) return false
    const other = decode(text, "ignore")
    return Exit.isSuccess(other) && Difference.find(id, other.value) !== undefined && encodesTo(other.value, text)
  }

  /**
   * Whether a key that has come back changed is safe all the same. A union may decode the string "order-1" as a date.
   * That does no harm unless the date encodes to the same text, since only then would two keys share an entry.
   */
  const isOnlyMisread = (id: K, { encoded, text }: Encoded<K>, decoded: K) =>
    Difference.find(id, encoded) === undefined && !encodesTo(decoded, text)

  const unchecked = (id: K, encoded: unknown, onExcess: OnExcess): Attempt<K> => {
    const isDecodedFrom = (other: unknown) => {
      const decoded = decode(other, onExcess)
      return Exit.isSuccess(decoded) && Difference.find(id, decoded.value) === undefined
    }
    const withoutUndefined = () => {
      // A decoded key belongs to nobody else, so its members can be removed, also inside instances and Sets.
      const own = decode(encoded, onExcess)
      if (Exit.isFailure(own)) return encoded
      for (const [owner, name] of KeyContents.of(own.value).undefinedMembers) Reflect.deleteProperty(owner, name)
      const again = encode(own.value, onExcess)
      return Exit.isSuccess(again) && isDecodedFrom(again.value) ? again.value : encoded
    }
    return { encoded, text: KeyText.of(encoded), copy: id, isDecodedFrom, withoutUndefined, lost: undefined }
  }

  /** Decodes an encoded key, to make its copy and to find what is lost. */
  const check = (id: K, attempt: Attempt<K>, onExcess: OnExcess): Attempt<K> => {
    if (collidesWithString(id, attempt)) return conclude(attempt, id, wholeKey)
    const decoded = decode(attempt.encoded, onExcess)
    // A schema that only encodes is the user's own function for keys, and cannot be checked. But a strict attempt only
    // follows one that has failed or found a loss, so it gets no such trust.
    if (Exit.isFailure(decoded))
      return conclude(attempt, KeyCopy.plain(id), onExcess === "error" ? wholeKey : undefined)
    const lost = Difference.find(id, decoded.value)
    if (lost === undefined) {
      // Decoding has put the properties in the schema's order. The copy gets the original's order and classes back.
      ArgumentOrder.restore(id, decoded.value)
      KeyCopy.restoreClasses(id, decoded.value)
    } else if (isOnlyMisread(id, attempt, decoded.value)) return conclude(attempt, KeyCopy.plain(id))
    return conclude(attempt, decoded.value, lost)
  }

  const roundTrip = (id: K, onExcess: OnExcess) =>
    Exit.map(encode(id, onExcess), (encoded) => check(id, unchecked(id, encoded, onExcess), onExcess))

  return (id) => {
    const lenient = roundTrip(id, "ignore")
    if (Exit.isSuccess(lenient) && lenient.value.lost === undefined) return lenient.value
    // Try again with excess properties as errors: otherwise a union takes the first struct that fits, even if only a
    // later struct has all members of the key.
    const strict = roundTrip(id, "error")
    if (Exit.isSuccess(strict) && strict.value.lost === undefined) return strict.value
    // Without `exactOptionalPropertyTypes`, the compiler lets `undefined` pass for any optional member.
    const defined = KeyCopy.withoutUndefined(id)
    for (const onExcess of ["ignore", "error"] as const) {
      const again = roundTrip(defined, onExcess)
      if (Exit.isSuccess(again) && again.value.lost === undefined) return again.value
    }
    if (Exit.isFailure(lenient)) throw illegal(`a key does not fit its schema: ${Redaction.pretty(lenient.cause)}`)
    const { lost = wholeKey } = lenient.value
    const part = lost.length === 0 ? "a key" : `the part ${shown(lost.join("."))} of a key`
    throw illegal(
      `${part} is not the same after its schema has encoded and decoded it, so different keys would share one entry: ` +
        "the schema must describe every member, and tell every class and every member of a union apart"
    )
  }
}
