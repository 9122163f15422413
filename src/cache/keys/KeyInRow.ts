/**
 * Finds the key in a row. The compiler takes any object with the key's members for a key, so a write often passes its
 * whole row. A read must not drop the other members, on which its load may depend, but a removal can.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import type { EncodedKey } from "./StoreKeys.ts"

/** The members of a union, or else the schema itself. */
const alternatives = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> =>
  SchemaAST.isUnion(ast) ? ast.types.flatMap(alternatives) : [ast]

/**
 * Gives the text of a key, or else of the one key that `id` contains. It throws as `encode` does if there is none,
 * or if several members of a union fit.
 */
export const textOf = <K>(
  schema: Schema.Codec<K, unknown> | undefined,
  encode: (id: K) => EncodedKey<K>,
  id: K
): string => {
  try {
    return encode(id).key
  } catch (refusal) {
    if (schema === undefined) throw refusal
    const found = alternatives(SchemaAST.toType(schema.ast)).flatMap((ast) =>
      Option.toArray(Schema.decodeUnknownOption(Schema.make<Schema.Codec<K>>(ast))(id))
    )
    const [key, ...others] = new Set(found.map((one) => encode(one).key))
    if (key === undefined || others.length > 0) throw refusal
    return key
  }
}
