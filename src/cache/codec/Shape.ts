/** Describes the decoded side of a schema's node in the same terms for both versions of Effect. */
import type * as SchemaAST from "effect/SchemaAST"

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
