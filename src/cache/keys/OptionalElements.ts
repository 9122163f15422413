/** The optional elements of a key that is a tuple, as the arguments of a function are. */

import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"

export const isOptional = (ast: SchemaAST.AST, at: number): boolean =>
  SchemaAST.isArrays(ast) && ast.elements[at]?.context?.isOptional === true

/** Lets a tuple's optional elements also accept `undefined`, as the optional parameters of a function do. */
export const orUndefined = <K, I>(schema: Schema.Codec<K, I>): Schema.Codec<K, I> => {
  const { ast } = schema
  if (!SchemaAST.isArrays(ast)) return schema
  const elements = ast.elements.map((element, at) =>
    isOptional(ast, at) ? Schema.optional(Schema.make<Schema.Top>(element)).ast : element
  )
  const { annotations, checks, context, encoding, encodingChecks, isMutable, rest } = ast
  return Schema.make(
    new SchemaAST.Arrays(isMutable, elements, rest, annotations, checks, encoding, context, encodingChecks)
  )
}
