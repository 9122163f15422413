/**
 * Gives JSON forms to a node in which they may be mistaken for something else, as the text of a `Date` is in a union
 * with `String`. The node as the user wrote it comes first, both to encode and to decode. Another form is written only
 * if that reading gives the same value back.
 *
 * COMPAT(0.10.0, data): That release knows only the user's node. With this order its entries keep their texts and their
 * meanings, and it reads a new entry correctly or not at all.
 */
import * as ParseResult from "effect/ParseResult"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type { Json } from "../../core/model/Json.js"
import * as JsonValue from "../../core/model/JsonValue.js"
import * as Difference from "./Difference.js"

type Answer = ReturnType<SchemaAST.FinalTransformation["encode"]>

const checks = /* @__PURE__ */ new WeakSet<SchemaAST.AST>()

/** Whether a transformation only checks what the node in its `to` has encoded. */
export const isCheck = (ast: SchemaAST.AST): boolean => checks.has(ast)

/** Lets a node encode only the values for which `accepts` succeeds with true. */
const checked = (
  node: SchemaAST.AST,
  accepts: (encoded: Json, value: unknown, options: SchemaAST.ParseOptions) => Answer
): SchemaAST.AST => {
  const steps = new SchemaAST.FinalTransformation(ParseResult.succeed, (encoded, options, ast, value) =>
    ParseResult.flatMap(accepts(encoded, value, options), (isAccepted) =>
      isAccepted ? ParseResult.succeed(encoded) : ParseResult.fail(new ParseResult.Type(ast, value))
    )
  )
  const title = "a value that is read back from JSON as the same kind"
  const check = new SchemaAST.Transformation(SchemaAST.unknownKeyword, node, steps, {
    [SchemaAST.TitleAnnotationId]: title
  })
  checks.add(check)
  return check
}

/** Makes the node that tries `forms` in their order, for the values whose encoding by `original` `needsForm`. */
export const make = (
  original: SchemaAST.AST,
  forms: ReadonlyArray<SchemaAST.AST>,
  needsForm: (encoded: unknown) => boolean
): SchemaAST.AST => {
  const isReadBack = (json: Json, value: unknown, options: SchemaAST.ParseOptions) => {
    const decode = (ast: SchemaAST.AST, input: unknown) => ParseResult.decodeUnknown(Schema.make(ast))(input, options)
    // The value itself may have members that the schema drops, so it goes through the schema too, without JSON.
    const encoded = ParseResult.encodeUnknown(Schema.make(original))(value, options)
    const expected = ParseResult.flatMap(encoded, (encoded) => decode(original, encoded))
    return ParseResult.flatMap(expected, (expected) =>
      ParseResult.map(
        decode(union, JsonValue.copy(json)),
        (actual) => Difference.find(expected, actual, true) === undefined
      )
    )
  }
  const union: SchemaAST.AST = SchemaAST.Union.make([
    checked(original, (encoded) => ParseResult.succeed(!needsForm(encoded))),
    ...forms.map((form) => checked(form, isReadBack))
  ])
  return union
}
