/** Messages about values that do not fit their schema. They are made of paths and expected types, and show no value. */

import type * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import { showPath } from "../model/JsonLosses.ts"
import { escaped, shorten } from "../model/shown.ts"
import * as SchemaParts from "./SchemaParts.ts"

/** The most nodes of a schema that are visited, since a suspended schema may make new ones without end. */
const maxNodes = 10_000

/** The most problems that a message lists. A union would otherwise add one for each of its members. */
const maxProblems = 5

/** The nodes of a schema that `childrenOf` leads to, the nearest first. */
export const nodesOf = (ast: SchemaAST.AST, childrenOf = SchemaParts.childrenOf): ReadonlyArray<SchemaAST.AST> => {
  const nodes = new Set([ast])
  for (const node of nodes) {
    if (nodes.size > maxNodes) break
    for (const child of childrenOf(node)) nodes.add(child)
  }
  return [...nodes]
}

/**
 * Makes a function that formats paths into values of this schema. It hides a name that the schema does not declare,
 * such as a key of a record, since that is part of the value.
 */
export const paths = (ast: SchemaAST.AST): ((path: ReadonlyArray<PropertyKey>) => string) => {
  const names = new Set(nodesOf(ast).flatMap(SchemaParts.namesOf))
  return (path) => showPath(path, (name) => names.has(name))
}

/** Describes a parse error in one line, such as `Expected number at $.items[2].price`. */
export const of = (error: Schema.SchemaError, ast: SchemaAST.AST): string => {
  const show = paths(ast)
  const problems = SchemaParts.problemsOf(error.issue)
  const lines = problems
    .slice(0, maxProblems)
    .map(({ path, text }) => `${escaped(shorten(text))}${path.length === 0 ? "" : ` at ${shorten(show(path))}`}`)
  const more = problems.length > maxProblems ? [`and ${problems.length - maxProblems} more`] : []
  return [...new Set(lines), ...more].join("; ")
}
