/**
 * The JSON forms of the values that PostgreSQL's drivers return, and that JSON lacks. They are those of Effect 4. Each
 * decodes only what it encodes itself, so that a union takes no other text for it.
 */
import * as Either from "effect/Either"
import * as Encoding from "effect/Encoding"
import * as ParseResult from "effect/ParseResult"
import * as Predicate from "effect/Predicate"
import * as SchemaAST from "effect/SchemaAST"

/** Puts a JSON form in front of a node that takes the values as they are. */
export type Form = (node: SchemaAST.AST) => SchemaAST.AST

const unfit = /* @__PURE__ */ Symbol("unfit")

/** Converts a value, or gives `unfit`. */
type Conversion = (input: unknown) => unknown

const form =
  (expected: string, from: SchemaAST.AST, decode: Conversion, encode: Conversion): Form =>
  (node) => {
    const step = (convert: Conversion) => (input: unknown, _: unknown, ast: SchemaAST.AST) => {
      const output = convert(input)
      return output === unfit ? ParseResult.fail(new ParseResult.Type(ast, input)) : ParseResult.succeed(output)
    }
    const steps = new SchemaAST.FinalTransformation(step(decode), step(encode))
    return new SchemaAST.Transformation(from, node, steps, { [SchemaAST.TitleAnnotationId]: expected })
  }

const isoDate = /^(\d{4}|[+-]\d{6})-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/

const isValidDate = (value: unknown): value is Date => Predicate.isDate(value) && !Number.isNaN(value.getTime())

export const date: Form = /* @__PURE__ */ form(
  "a valid Date",
  SchemaAST.stringKeyword,
  (text) => {
    const value = isoDate.test(String(text)) && new Date(String(text))
    return isValidDate(value) ? value : unfit
  },
  (value) => (isValidDate(value) ? value.toISOString() : unfit)
)

export const bytes: Form = /* @__PURE__ */ form(
  "a Uint8Array",
  SchemaAST.stringKeyword,
  (text) => Either.getOrElse(Encoding.decodeBase64(String(text)), () => unfit),
  (value) => (Predicate.isUint8Array(value) ? Encoding.encodeBase64(value) : unfit)
)

const toBigint: Conversion = (digits) => (/^(0|-?[1-9]\d*)$/.test(String(digits)) ? BigInt(String(digits)) : unfit)

export const bigint: Form = /* @__PURE__ */ form("a bigint", SchemaAST.stringKeyword, toBigint, (value) =>
  typeof value === "bigint" ? String(value) : unfit
)

/**
 * The text of a key has a bigint's digits without quotes, so a number in that text may stand for a bigint.
 *
 * COMPAT(0.10.0, data): Untyped code has stored entries under such keys.
 */
export const bigintInKey: Form = /* @__PURE__ */ form(
  "a bigint",
  SchemaAST.unknownKeyword,
  (digits) => (typeof digits === "number" || typeof digits === "bigint" ? toBigint(digits) : unfit),
  (value) => (typeof value === "bigint" ? value : unfit)
)

/** The form of `undefined` where it cannot be left out: as an item of a list, or as the whole value. */
export const undefinedAsNull: Form = /* @__PURE__ */ form(
  "undefined",
  SchemaAST.null,
  () => undefined,
  (value) => (value === undefined ? null : unfit)
)
