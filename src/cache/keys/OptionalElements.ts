/** The optional elements of a key that is a tuple, as the arguments of a function are. */

import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"

/** Whether the schema is a tuple whose element at this index is optional. */
export const isOptional = (ast: SchemaAST.AST, at: number): boolean =>
  SchemaAST.isTupleType(ast) && ast.elements[at]?.isOptional === true

/** The schema, whose optional elements also take `undefined`, as the optional parameters of a function do. */
export const orUndefined = <K, I>(schema: Schema.Schema<K, I>): Schema.Schema<K, I> => {
  const { ast } = schema
  if (!SchemaAST.isTupleType(ast)) return schema
  const elements = ast.elements.map((element) =>
    element.isOptional
      ? new SchemaAST.OptionalType(SchemaAST.Union.make([element.type, SchemaAST.undefinedKeyword]), true)
      : element
  )
  return Schema.make(new SchemaAST.TupleType(elements, ast.rest, ast.isReadonly, ast.annotations))
}
