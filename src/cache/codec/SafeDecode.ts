/**
 * Decodes untrusted JSON with Effect's parser. It refuses JSON whose nesting would overflow the parser's stack, and
 * keeps the value out of error messages.
 */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import { maxDepth } from "../../core/model/JsonLosses.ts"
import * as Eager from "../../core/runtime/Eager.ts"
import * as Redaction from "../../core/telemetry/Redaction.ts"
import * as SchemaParts from "../../core/telemetry/SchemaParts.ts"

const isShallow = (json: unknown, depth: number): boolean => {
  if (typeof json !== "object" || json === null) return true
  if (depth === 0) return false
  if (Array.isArray(json)) {
    for (const item of json) if (!isShallow(item, depth - 1)) return false
    return true
  }
  for (const name in json) {
    // JSON has no enumerable inherited members.
    if (!isShallow(json[name as keyof typeof json], depth - 1)) return false
  }
  return true
}

const scalars = ["String", "Number", "Boolean", "Null", "Undefined", "Never", "Literal", "TemplateLiteral", "Enum"]

/** Whether a parser of this encoded type looks only as deep into its input as the type itself is nested. */
const hasFixedDepth = (ast: SchemaAST.AST): boolean => {
  if (scalars.includes(ast._tag)) return true
  if (ast._tag !== "Objects" && ast._tag !== "Arrays" && ast._tag !== "Union") return false
  const parts = SchemaParts.childrenOf(ast)
  // A struct without fields passes any object on.
  return parts.length > 0 && parts.every(hasFixedDepth)
}

/** Whether the effect is a finished result without a defect, so that there is no defect left to redact. */
const hasFailed = (effect: unknown): boolean => Exit.isExit(effect) && !Exit.hasDies(effect)

/** The result of a schema; the message of its error does not show the value. */
export const withoutValue = <A, R>(
  result: Effect.Effect<A, Schema.SchemaError, R>,
  ast: SchemaAST.AST
): Effect.Effect<A, Schema.SchemaError, R> => {
  if (Eager.isSuccess(result)) return result
  const redacted = (error: Schema.SchemaError) => Redaction.withoutValue(error, ast)
  const own = Effect.mapErrorEager(result, redacted)
  return hasFailed(own) ? own : Effect.catchDefect(own, (defect) => Effect.die(Redaction.thrownBySchema(defect)))
}

/**
 * Decodes untrusted JSON. It decodes when it is called, and returns the result directly if the schema is synchronous.
 * If a decoder of the user's throws, the effect dies.
 */
export const decoder = <A, I, R>(
  schema: Schema.Codec<A, I, R, R>,
  options?: SchemaAST.ParseOptions
): ((json: unknown) => Effect.Effect<A, Schema.SchemaError, R>) => {
  const decode = Schema.decodeUnknownEffect(schema, options)
  const isSafe = hasFixedDepth(SchemaAST.toEncoded(schema.ast))
  const tooDeep = (json: unknown) =>
    new Schema.SchemaError(
      new SchemaIssue.InvalidValue({ message: `JSON nested more than ${maxDepth} levels deep is not decoded` }, json)
    )
  return (json) => {
    try {
      if (!isSafe && !isShallow(json, maxDepth)) return Effect.fail(tooDeep(json))
      return withoutValue(decode(json), schema.ast)
    } catch (defect) {
      return Effect.die(Redaction.thrownBySchema(defect))
    }
  }
}

/** {@link decoder} for a synchronous schema; none if the value does not decode. */
export const decoderOption = <A, I>(schema: Schema.Codec<A, I>): ((json: unknown) => Option.Option<A>) => {
  const decode = Schema.decodeUnknownOption(schema)
  return (json) => (isShallow(json, maxDepth) ? decode(json) : Option.none())
}
