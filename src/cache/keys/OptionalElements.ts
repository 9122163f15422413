/** The optional elements of a key that is a tuple, as the arguments of a function are. */

import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"

/** Whether the schema is a tuple whose element at this index is optional. */
export const isOptional = (ast: SchemaAST.AST, at: number): boolean =>
  SchemaAST.isArrays(ast) && ast.elements[at]?.context?.isOptional === true

/**
 * Changes a tuple schema so that its optional elements also accept `undefined`, as the optional parameters of a
 * function do. Any other schema is returned unchanged.
 */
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
