/**
 * Tells which columns of a scanned table a query may use, so that an update of other columns leaves its cached result
 * alone. `EXPLAIN VERBOSE` prints nearly each use. Where it may hide one, each column that the SQL names counts too.
 *
 * One such use is a subquery's **test**, the comparison with its rows, as in `org in (select …)`. Plans print it only
 * from PostgreSQL 17 on (`printsTests`). Before that, the plan has only `(SubPlan 1)`, and never mentions `org`.
 *
 * A **scan** is a plan node that reads a table, and its `path` leads from the root down to it.
 */
import type { Reach } from "../catalog/Reach.ts"
import { keyOf } from "../text/Words.ts"
import { isUnion, type Node, pathsOf, type Scan, sideOf, textsOf } from "./Nodes.ts"
import { hidesTest } from "./Subqueries.ts"

type NodeWithPath = Pick<Scan, "node" | "path">

export interface Used {
  readonly has: (column: string) => boolean
  /** Whether the plan may hide a use, so that only the statement's words tell of it. */
  readonly mayBeHidden: boolean
}

/** Whether a scan's `Output` lists unused columns too. PostgreSQL passes whole rows to a parent that projects them. */
const outputsWholeRow = ({ node, path }: NodeWithPath) =>
  node["Relation Name"] !== undefined &&
  (sideOf(node) === "Outer" || sideOf(node) === "Inner") &&
  /^(?:Nested Loop|Aggregate|Group|Hash Join|Merge Join|Result)$/.test(path.at(-2)?.["Node Type"] ?? "")

const name = String.raw`(?:"(?:[^"]|"")*"|\w+)`

/** A string, a type, a called function, or else a column with the alias that it may have. */
const token = new RegExp(String.raw`'[^']*'|::${name}|${name}\(|(?:(${name})\.)?(${name}|(?<=\.)\*)`, "g")

const unquoted = (text: string) => (text[0] === '"' ? text.slice(1, -1).replaceAll('""', '"') : text)

/**
 * The aliases under which a plan prints each column, or `*` for a whole row. A plan of one table prints no alias, which
 * is `""` here.
 */
const printedIn = (all: ReadonlyArray<NodeWithPath>): ReadonlyMap<string, ReadonlySet<string>> => {
  const printed = new Map<string, Set<string>>()
  for (const one of all) {
    const { Alias: _, "Relation Name": __, ...node } = one.node
    for (const text of [...textsOf(node), ...(outputsWholeRow(one) ? [] : (node.Output ?? []))])
      for (const [, alias = "", column] of text.matchAll(token))
        if (column !== undefined) printed.getOrInsertComputed(unquoted(column), () => new Set()).add(unquoted(alias))
  }
  return printed
}

/**
 * Whether a subquery may give several columns. It then has a test even without `IN`, as in `(a, b) = (select …)`. A
 * union may, since it does not print its output.
 */
const mayBeRow = ({ node }: NodeWithPath) => isUnion(node) || (node.Output?.length ?? 0) > 1

/**
 * The `Reach` describes the SQL text of the statement and of the definitions that it uses, such as views. Its `words`
 * are their names and keywords.
 */
export const make = (
  root: Node,
  { hasComputedBound, comparesWithSubquery, words }: Reach,
  printsTests: boolean
): ((scan: NodeWithPath) => Used) => {
  const all = pathsOf(root)
  const printed = printedIn(all)
  // The plan does not print the rows of `VALUES`, or the computed bounds of a limit or a window.
  const hidesAnywhere = hasComputedBound || all.some(({ node }) => node["Node Type"] === "Values Scan")
  const subqueries = all.filter(({ node }) => sideOf(node) === "SubPlan")
  // A scalar subquery has no test, nor has an unhashed `EXISTS`. The signs of a test are a keyword such as `IN` in the
  // SQL, several columns, or a `(hashed SubPlan 1)` in the plan, which `hidesTest(root, false)` looks for.
  const mayTest = !printsTests && (comparesWithSubquery || subqueries.some(mayBeRow) || hidesTest(root, false))
  return ({ node, path }) => {
    // A test may use the scan's columns only if its subquery is inside the query or subquery that has the scan.
    const ownQuery = path.findLast((one) => sideOf(one) === "SubPlan") ?? root
    const isTested = mayTest && subqueries.some((other) => other.node !== ownQuery && other.path.includes(ownQuery))
    // The index may be partial, and the plan then omits the conditions that its predicate implies.
    const mayBeHidden = hidesAnywhere || isTested || "Index Name" in node
    // Above a union, the column has the alias of another scan.
    const isInUnion = path.some((one) => /Append/.test(one["Node Type"]))
    const isPrinted = (column: string) => {
      const aliases = printed.get(column)
      return aliases !== undefined && (isInUnion || aliases.has("") || aliases.has(node.Alias ?? ""))
    }
    return {
      mayBeHidden,
      has: (column) => isPrinted(column) || isPrinted("*") || (mayBeHidden && words.has(keyOf(column)))
    }
  }
}
