/** Describes a schema's node as a `Shape`. Replaced because the schemas of Effect 4 have other nodes. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaGetter from "effect/SchemaGetter"
import type { Declared, Shape } from "./Shape.ts"

/**
 * Makes the `map` function of a declared type, such as `Option`, which applies `f` to each value in the container. The
 * function runs the type's own parser with `f` in place of the parsers of the type parameters.
 */
const mapOf =
  (ast: SchemaAST.Declaration): Declared["map"] =>
  (value, f) => {
    const parameters = ast.typeParameters.map((type) => {
      const change = SchemaGetter.transform((part: unknown) => f(type, part))
      return Schema.Unknown.pipe(Schema.decode({ decode: change, encode: change })).ast
    })
    const declared = Schema.make<Schema.Codec<unknown>>(new SchemaAST.Declaration(parameters, ast.run))
    return Option.getOrUndefined(Schema.decodeUnknownOption(declared)(value))
  }

export const shapeOf = (ast: SchemaAST.AST): Shape => {
  switch (ast._tag) {
    case "Suspend":
      return shapeOf(ast.thunk())
    case "Objects": {
      const fields = ast.propertySignatures.map(({ name, type }) => ({
        name,
        type,
        isOptional: SchemaAST.isOptional(type)
      }))
      // An empty struct accepts any value as it is.
      if (fields.length + ast.indexSignatures.length === 0) return { _tag: "Leaf" }
      return { _tag: "Struct", fields, records: ast.indexSignatures }
    }
    case "Arrays":
      return { _tag: "List", elements: ast.elements, rest: ast.rest }
    case "Declaration":
      return { _tag: "Declared", parameters: ast.typeParameters, map: mapOf(ast) }
    case "Union":
      return { _tag: "Union", members: ast.types }
    case "Literal":
      return { _tag: "Literal", literal: ast.literal }
    case "Null":
      return { _tag: "Literal", literal: null }
    case "Undefined":
      return { _tag: "Literal", literal: undefined }
    default:
      return { _tag: "Leaf" }
  }
}

export const guardOf = (ast: SchemaAST.AST): ((value: unknown) => boolean) =>
  Schema.is(Schema.make<Schema.Codec<unknown>>(ast))
