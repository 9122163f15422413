/**
 * Converts a schema into one whose encoded form is JSON. A schema leaves dates, options, bigints and the like as they
 * are, and `Schema.toCodecJson` derives their JSON.
 *
 * `Schema.toCodecJson` is applied only to the parts that JSON cannot hold. On a whole schema it would write `null` for
 * an optional member that is undefined, and a string for `NaN`.
 *
 * COMPAT(0.12.0, data): Stored entries and keys have neither that `null` nor that string.
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { changed, mapped } from "./SchemaNodes.ts"

const derived = (ast: SchemaAST.AST): SchemaAST.AST => Schema.toCodecJson(Schema.make<Schema.Top>(ast)).ast

const hasCodec = ({ annotations }: SchemaAST.AST): boolean =>
  (annotations?.toCodecJson ?? annotations?.toCodec) !== undefined

const isDefined = Schema.makeFilter((value) => value !== undefined, { expected: "a defined value" })

/**
 * Makes `Unknown` and `Any` refuse `undefined`. JSON leaves out a member that is undefined, and a schema that requires
 * the member could then not read the value.
 */
const refusingUndefined = (ast: SchemaAST.AST): SchemaAST.AST =>
  ast._tag === "Unknown" || ast._tag === "Any" ? Schema.make<Schema.Top>(ast).check(isDefined).ast : ast

/** Undoes {@link refusingUndefined}. */
export const withUndefined = (ast: SchemaAST.AST): SchemaAST.AST =>
  ast.checks?.[0] === isDefined ? changed<SchemaAST.AST>(ast, { checks: undefined }) : ast

/** With `keepsUndefined`, `undefined` stays unencoded everywhere, and not only as an optional member. */
const converter = ({ keepsUndefined = false }): ((ast: SchemaAST.AST) => SchemaAST.AST) => {
  // A recursive schema must lead back to the same node, because Effect compiles a parser for each node that it meets.
  const known = { required: new WeakMap<object, SchemaAST.AST>(), optional: new WeakMap<object, SchemaAST.AST>() }

  const convert = (ast: SchemaAST.AST, isOptional = false): SchemaAST.AST => {
    const memo = isOptional ? known.optional : known.required
    const result = memo.get(ast) ?? step(ast, isOptional)
    memo.set(ast, result)
    return result
  }

  const step = (ast: SchemaAST.AST, isOptional: boolean): SchemaAST.AST => {
    if (ast.encoding !== undefined) {
      const last = ast.encoding.length - 1
      const encoding = mapped(ast.encoding, (link, at) =>
        at === last ? changed(link, { to: convert(link.to, isOptional) }) : link
      )
      return changed<SchemaAST.AST>(ast, { encoding })
    }
    switch (ast._tag) {
      case "Objects":
        return changed(ast, {
          propertySignatures: mapped(ast.propertySignatures, (member) => {
            const mayBeAbsent = SchemaAST.isOptional(SchemaAST.toEncoded(member.type))
            const type = convert(member.type, mayBeAbsent)
            const mayBeUndefined = keepsUndefined || mayBeAbsent || type.encoding !== undefined
            return changed(member, { type: mayBeUndefined ? type : refusingUndefined(type) })
          }),
          indexSignatures: mapped(ast.indexSignatures, (members) => changed(members, { type: convert(members.type) }))
        })
      case "Arrays":
        return changed(ast, {
          elements: mapped(ast.elements, (element) => convert(element)),
          rest: mapped(ast.rest, (element) => convert(element))
        })
      case "Union":
        return changed(ast, { types: mapped(ast.types, (type) => convert(type, isOptional)) })
      case "Suspend":
        return changed(ast, { thunk: () => convert(ast.thunk(), isOptional) })
      case "Declaration":
        // A declared type without a JSON form may be JSON itself. If it is not, the check of each value refuses it.
        return hasCodec(ast) ? derived(ast) : ast
      case "Undefined":
      case "Void":
        return keepsUndefined || isOptional ? ast : derived(ast)
      case "BigInt":
      case "Literal":
      case "Symbol":
      case "UniqueSymbol":
        return derived(ast)
      default:
        return ast
    }
  }

  return convert
}

const onSchema =
  (convert: (ast: SchemaAST.AST) => SchemaAST.AST) =>
  <S extends Schema.Top>(
    schema: S
  ): Schema.Codec<S["Type"], S["Encoded"], S["DecodingServices"], S["EncodingServices"]> => {
    const ast = convert(schema.ast)
    // Claiming the original encoded type is safe, because callers treat the encoded value as unknown and check it.
    return ast === schema.ast ? schema : Schema.make<S>(ast)
  }

/** The schema by which values are stored. */
export const ofValue = onSchema(converter({ keepsUndefined: false }))

/** The schema by which keys become text. A key's text tells `undefined` from `null`. */
export const ofKey = onSchema(converter({ keepsUndefined: true }))
