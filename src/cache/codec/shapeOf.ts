/** Reads the nodes of Effect 3's schemas. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type { Declared, Shape } from "./Shape.js"

/** Runs the parser of a declared type with `f` in place of its parameters' parsers. */
const mapOf =
  (ast: SchemaAST.Declaration): Declared["map"] =>
  (value, f) => {
    const parameters = ast.typeParameters.map((type) => {
      const change = (part: unknown) => f(type, part)
      return Schema.transform(Schema.Unknown, Schema.Unknown, { decode: change, encode: change }).ast
    })
    const declared = Schema.make(new SchemaAST.Declaration(parameters, ast.decodeUnknown, ast.encodeUnknown))
    return Option.getOrUndefined(Schema.decodeUnknownOption(declared)(value))
  }

export const shapeOf = (ast: SchemaAST.AST): Shape => {
  switch (ast._tag) {
    case "Refinement":
      return shapeOf(ast.from)
    case "Transformation":
      return shapeOf(ast.to)
    case "Suspend":
      return shapeOf(ast.f())
    case "TypeLiteral": {
      const options = Option.getOrUndefined(SchemaAST.getParseOptionsAnnotation(ast))
      const any = { parameter: SchemaAST.stringKeyword, type: SchemaAST.unknownKeyword }
      const records = options?.onExcessProperty === "preserve" ? [...ast.indexSignatures, any] : ast.indexSignatures
      // An empty struct accepts any value as it is.
      if (ast.propertySignatures.length + records.length === 0) return { _tag: "Leaf" }
      return { _tag: "Struct", fields: ast.propertySignatures, records }
    }
    case "TupleType":
      return { _tag: "List", elements: ast.elements.map(({ type }) => type), rest: ast.rest.map(({ type }) => type) }
    case "Declaration":
      return { _tag: "Declared", parameters: ast.typeParameters, map: mapOf(ast) }
    case "Union":
      return { _tag: "Union", members: ast.types }
    case "Literal":
      return { _tag: "Literal", literal: ast.literal }
    case "UndefinedKeyword":
      return { _tag: "Literal", literal: undefined }
    default:
      return { _tag: "Leaf" }
  }
}

export const guardOf = (ast: SchemaAST.AST): ((value: unknown) => boolean) => Schema.is(Schema.make(ast))
