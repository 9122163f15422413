/** Describes how a value fails its schema, using only text from the schema and never the value. */
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"

/** A place in a value, and what the schema wants there. */
export interface Problem {
  readonly path: ReadonlyArray<PropertyKey>
  readonly text: string
}

const expecting = (expected: unknown): string => `Expected ${typeof expected === "string" ? expected : "a valid value"}`

/** Describes the type that a schema expects. It makes a new issue, which has no input that Effect could quote. */
const expectingType = (ast: SchemaAST.AST): string => SchemaIssue.defaultLeafHook(new SchemaIssue.InvalidType(ast))

/** The issues' own messages are left out, because filters and transformations may quote their input in them. */
export const problemsOf = (issue: SchemaIssue.Issue, path: ReadonlyArray<PropertyKey> = []): ReadonlyArray<Problem> => {
  switch (issue._tag) {
    case "Pointer":
      return problemsOf(issue.issue, path.concat(issue.path))
    case "Composite":
    case "AnyOf":
      return issue.issues.length === 0
        ? [{ path, text: expectingType(issue.ast) }]
        : issue.issues.flatMap((inner) => problemsOf(inner, path))
    case "Filter":
      return issue.issue._tag === "InvalidValue"
        ? [{ path, text: expecting(issue.filter.annotations?.expected) }]
        : problemsOf(issue.issue, path)
    case "Encoding":
      return problemsOf(issue.issue, path)
    case "MissingKey":
      return [{ path, text: "Missing key" }]
    case "UnexpectedKey":
      return [{ path, text: "Expected no excess property" }]
    case "Forbidden":
      return [{ path, text: "Forbidden operation" }]
    case "OneOf":
      return [{ path, text: "Expected exactly one member to match" }]
    case "InvalidValue":
      return [{ path, text: expecting(issue.annotations?.expected) }]
    case "InvalidType":
      return [{ path, text: expectingType(issue.ast) }]
  }
}

/** The names of the members that a node of a schema declares itself. */
export const namesOf = (ast: SchemaAST.AST): ReadonlyArray<PropertyKey> =>
  ast._tag === "Objects" ? ast.propertySignatures.map(({ name }) => name) : []

const partsOf = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> => {
  switch (ast._tag) {
    case "Objects":
      return [...ast.propertySignatures, ...ast.indexSignatures].map(({ type }) => type)
    case "Arrays":
      return [...ast.elements, ...ast.rest]
    case "Union":
      return ast.types
    case "Declaration":
      return ast.typeParameters
    case "Suspend":
      return [ast.thunk()]
    default:
      return []
  }
}

export const childrenOf = (ast: SchemaAST.AST): ReadonlyArray<SchemaAST.AST> => [
  ...partsOf(ast),
  ...(ast.encoding ?? []).map(({ to }) => to)
]
