/** The nodes of a plan, as `EXPLAIN (VERBOSE, FORMAT JSON)` gives them, and the scans among them. */
import type { Relation, Column as Traits } from "../catalog/Relations.ts"

export interface Node {
  readonly "Node Type": string
  readonly "Parent Relationship"?: string
  readonly Plans?: ReadonlyArray<Node>
  readonly Output?: ReadonlyArray<string>
  readonly Schema?: string
  readonly "Relation Name"?: string
  readonly Alias?: string
  readonly Filter?: string
  readonly "One-Time Filter"?: string
  readonly "Index Cond"?: string
  readonly "Join Type"?: string
  readonly "Join Filter"?: string
  readonly "Hash Cond"?: string
  readonly "Merge Cond"?: string
  readonly "Inner Unique"?: boolean
  readonly Strategy?: string
  readonly "Sort Key"?: ReadonlyArray<string>
  readonly "Group Key"?: ReadonlyArray<string>
  readonly "Grouping Sets"?: unknown
  readonly "Subplan Name"?: string
}

/** A node that reads a table whose changes the triggers record. */
export interface Scan {
  readonly node: Node
  /** The nodes from the root down to it. */
  readonly path: ReadonlyArray<Node>
  readonly relation: Relation
}

/** A column of a scan, of a type whose equal values have equal texts: an integer, a UUID or a text. */
export interface Column extends Traits {
  readonly scan: Scan
  readonly name: string
  /** How the plan spells it, as `todos.org_id`. */
  readonly text: string
}

/** A node's role for its parent: `Outer`, `Inner`, `SubPlan`, `InitPlan`, `Member` or `Subquery`. */
export const sideOf = (node: Node): string | undefined => node["Parent Relationship"]

export const childOf = (node: Node, side: string): Node | undefined => node.Plans?.find((one) => sideOf(one) === side)

/** The paths from a node to itself, and to each node below it. */
export const pathsOf = (node: Node, above: ReadonlyArray<Node> = []): ReadonlyArray<Pick<Scan, "node" | "path">> => {
  const path = [...above, node]
  return [{ node, path }, ...(node.Plans ?? []).flatMap((child) => pathsOf(child, path))]
}

/** A node, and all below it. */
export const treeOf = (node: Node): ReadonlyArray<Node> => [node, ...(node.Plans ?? []).flatMap(treeOf)]

/** Whether a node has the rows of several scans. The plan names their columns after the first. */
export const isUnion = (node: Node): boolean => /Append|Recursive Union|SetOp/.test(node["Node Type"])

/** All strings of a node but its outputs and children. They include its conditions, group keys and sort keys. */
export const textsOf = ({ Output: _, Plans: __, ...fields }: Node): ReadonlyArray<string> => {
  const flatten = (value: unknown): ReadonlyArray<string> =>
    typeof value === "string" ? [value] : Object.values(value ?? {}).flatMap(flatten)
  return flatten(fields)
}

/** A pattern for a name as a plan spells it, with quotes or without. */
export const patternOf = (name: string): string => `"?${RegExp.escape(name.replaceAll('"', '""'))}"?`

const qualifiedName = /^([a-z_][a-z\d_]*|"(?:[^"]|"")+")\.([a-z_][a-z\d_]*|"(?:[^"]|"")+")$/

/** The alias and the name of a column, if an expression is only that. */
export const namesOf = (text: string): ReadonlyArray<string> =>
  (qualifiedName.exec(text)?.slice(1) ?? []).map((name) =>
    name.startsWith('"') ? name.slice(1, -1).replaceAll('""', '"') : name
  )
