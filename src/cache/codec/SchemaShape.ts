/** Describes the decoded side of a schema's node, for code that walks through a value alongside its schema. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaGetter from "effect/SchemaGetter"

export interface Field {
  readonly name: PropertyKey
  readonly type: SchemaAST.AST
  readonly isOptional: boolean
}

export interface Struct {
  readonly _tag: "Struct"
  readonly fields: ReadonlyArray<Field>
  readonly records: ReadonlyArray<{ readonly parameter: SchemaAST.AST; readonly type: SchemaAST.AST }>
}

export interface List {
  readonly _tag: "List"
  readonly elements: ReadonlyArray<SchemaAST.AST>
  /** For `[A, ...Array<B>, C]`, this has `B` and `C`, and `elements` has `A`. */
  readonly rest: ReadonlyArray<SchemaAST.AST>
}

/** A class, or a container such as an `Option` or a `Map`. The one parameter of a class is the struct of its fields. */
export interface Declared {
  readonly _tag: "Declared"
  readonly parameters: ReadonlyArray<SchemaAST.AST>
  /**
   * Applies `f` to each value in a container, and returns an instance of a class as it is. It returns undefined if
   * `value` is not of the declared type.
   */
  readonly map: (value: unknown, f: (type: SchemaAST.AST, part: unknown) => unknown) => unknown
}

export type Shape =
  | Struct
  | List
  | Declared
  | { readonly _tag: "Union"; readonly members: ReadonlyArray<SchemaAST.AST> }
  | { readonly _tag: "Literal"; readonly literal: unknown }
  | { readonly _tag: "Leaf" }

/** Makes a `map` that runs the declared type's own parser, with `f` in place of the parsers of its parameters. */
const mapOf = (ast: SchemaAST.Declaration): Declared["map"] => {
  // Making a parser costs far more than running it, so one parser serves all calls, which may nest.
  const running: Array<Parameters<Declared["map"]>[1]> = []
  const parameters = ast.typeParameters.map((type) => {
    const change = SchemaGetter.transform((part: unknown) => running.at(-1)?.(type, part))
    return Schema.Unknown.pipe(Schema.decode({ decode: change, encode: change })).ast
  })
  const declared = Schema.make<Schema.Codec<unknown>>(new SchemaAST.Declaration(parameters, ast.run))
  const decode = Schema.decodeUnknownOption(declared)
  return (value, f) => {
    running.push(f)
    try {
      return Option.getOrUndefined(decode(value))
    } finally {
      running.pop()
    }
  }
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
