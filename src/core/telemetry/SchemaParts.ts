/** What a message may say about a value that does not fit its schema. Every word here comes from the schema. */
import * as Option from "effect/Option"
import type * as ParseResult from "effect/ParseResult"
import * as SchemaAST from "effect/SchemaAST"

/** A place in a value, and what the schema wants there. */
export interface Problem {
  readonly path: ReadonlyArray<PropertyKey>
  readonly text: string
}

/** Names what a schema expects. For a filter it prefers the description, such as "an integer", to the title, "int". */
const expectedBy = (ast: SchemaAST.AST): string =>
  (ast._tag === "Refinement" ? Option.getOrUndefined(SchemaAST.getDescriptionAnnotation(ast)) : undefined) ??
  String(ast)

/**
 * Lists the problems of a parse issue. The issues' own messages are left out, because filters and transformations quote
 * their input in them.
 */
export const problemsOf = (
  issue: ParseResult.ParseIssue,
  path: ReadonlyArray<PropertyKey> = []
): ReadonlyArray<Problem> => {
  switch (issue._tag) {
    case "Pointer":
      return problemsOf(issue.issue, path.concat(issue.path))
    case "Composite":
      return [issue.issues].flat().flatMap((inner) => problemsOf(inner, path))
    case "Refinement":
    case "Transformation":
      return problemsOf(issue.issue, path)
    case "Missing":
      return [{ path, text: "Missing key" }]
    case "Unexpected":
      return [{ path, text: "Expected no excess property" }]
    case "Forbidden":
      return [{ path, text: `Forbidden operation of ${issue.ast}` }]
    case "Type":
      return [{ path, text: `Expected ${expectedBy(issue.ast)}` }]
  }
}

/** The names of the members that a node of a schema declares itself. */
export const namesOf = (ast: SchemaAST.AST): ReadonlyArray<PropertyKey> =>
  ast._tag === "TypeLiteral" ? ast.propertySignatures.map(({ name }) => name) : []

/** The schemas of which a node is made. */
export const childrenOf = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> => {
  switch (ast._tag) {
    case "TypeLiteral":
      return [...ast.propertySignatures, ...ast.indexSignatures].map(({ type }) => type)
    case "TupleType":
      return [...ast.elements, ...ast.rest].map(({ type }) => type)
    case "Union":
      return ast.types
    case "Declaration":
      return ast.typeParameters
    case "Refinement":
      return [ast.from]
    case "Transformation":
      return [ast.from, ast.to]
    case "Suspend":
      return [ast.f()]
    default:
      return []
  }
}
