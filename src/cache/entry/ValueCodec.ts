/** The values of a schema as the JSON that is stored, and back. */

import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as ParseResult from "effect/ParseResult"
import * as Schema from "effect/Schema"
import type { Json } from "../../model/Json.js"
import * as Losses from "../../model/Losses.js"
import { shown } from "../../model/shown.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as SchemaMessages from "../../telemetry/SchemaMessages.js"
import * as Withheld from "../../telemetry/Withheld.js"
import * as FastPath from "./FastPath.js"
import * as SafeDecode from "./SafeDecode.js"

/** Both functions do their work when they are called, and return the result directly if the schema is synchronous. */
export interface ValueCodec<A, R> {
  /** The JSON of a value. Fails if JSON cannot represent it exactly; the error names the key and the path. */
  readonly encode: (key: string, value: A) => Effect.Effect<Json, ParseResult.ParseError, R>
  /** Decodes untrusted JSON. If a decoder of the user's throws, the effect dies. */
  readonly decode: (json: unknown) => Effect.Effect<A, ParseResult.ParseError, R>
}

/** Encodes by Effect's parser, and then checks the result. */
export const encoder = <A, I, R>(
  schema: Schema.Schema<A, I, R>
): ((value: A, key: string) => Effect.Effect<Json, ParseResult.ParseError, R>) => {
  const encode = Schema.encode(schema)
  return (value, key) => {
    const check = (json: I): Effect.Effect<Json, ParseResult.ParseError> => {
      const wrong = Losses.unstorable(json)
      // The compiler has checked that the encoded type is JSON, and `unstorable` that the value is.
      if (wrong === undefined) return Fibers.succeed(json as Json)
      const place = SchemaMessages.paths(schema.ast)(wrong.path)
      const message = `the value for the key ${shown(key)} cannot be stored: ${wrong.found} at ${place}`
      return Fibers.fail(ParseResult.parseError(new ParseResult.Type(schema.ast, json, message)))
    }
    const encoded = encode(value)
    const result = Fibers.resultOf(encoded)
    return result !== undefined && Either.isRight(result)
      ? check(result.right)
      : Effect.flatMap(SafeDecode.withoutValue(encoded, schema.ast), check)
  }
}

/** The parsers are made at their first use, since a suspended schema may not be declared yet when a store is made. */
export const make = <A, I, R>(schema: Schema.Schema<A, I, R>): ValueCodec<A, R> => {
  let encode: ReturnType<typeof encoder<A, I, R>> | undefined
  let decode: ((json: unknown, extra: undefined) => Effect.Effect<A, ParseResult.ParseError, R>) | undefined
  return {
    encode: (key, value) => {
      try {
        encode ??= FastPath.make(schema, "write", encoder)
        return encode(value, key)
      } catch (defect) {
        throw Withheld.thrownBySchema(defect)
      }
    },
    decode: (json) => {
      try {
        decode ??= FastPath.make(schema, "read", SafeDecode.decoder)
        return decode(json, undefined)
      } catch (defect) {
        return Effect.die(Withheld.thrownBySchema(defect))
      }
    }
  }
}
