/**
 * Collects the conditions that a row of a scan must meet to affect the query's result: the scan's own filter, the
 * conditions of the joins above it in the plan, and the comparison of its subquery. A change of any other row need not
 * invalidate the result. In `a left join b on b.id = a.x`, a row of `b` without a partner has no effect, so `b` gets
 * the join's condition. Such a row of `a` is still returned, so `a` does not.
 *
 * The plan is that of `EXPLAIN`. A **scan** is a node that reads a table, and its `path` has the nodes from the root
 * down to it. A node's **side** is its role for its parent, such as `Outer`, `Inner` or `SubPlan`. Leaving a condition
 * out is always safe, since the result then only depends on more rows.
 */
import * as Conditions from "./Conditions.ts"
import { type Column, isUnion, type Node, type Scan, sideOf } from "./Nodes.ts"
import * as Origins from "./Origins.ts"
import type { Subqueries } from "./Subqueries.ts"

/** Above these nodes, an input row affects only the rows made of it. Under a limit or a window, it affects others. */
const rowWiseNodes = /^(?:Hash|Sort|Incremental Sort|Materialize|Result|Nested Loop|Hash Join|Merge Join)$/

/** The sides of each kind of join on which a row without a partner has no effect. */
const filteredSides: Readonly<Record<string, ReadonlyArray<string | undefined>>> = {
  Inner: ["Outer", "Inner"],
  Semi: ["Outer", "Inner"],
  Left: ["Inner"],
  Anti: ["Inner"],
  Right: ["Outer"]
}

/** Whether a subquery above the scan may serve each branch of this union. The plan prints it once, for the first. */
const sharesSubquery = ({ path }: Scan, union: Node) =>
  path.slice(path.indexOf(union)).some((node) => sideOf(node) === "SubPlan")

/**
 * Whether an operand, to which a column of `scan` is compared, means what the plan prints. For the columns of a union,
 * a plan prints only the first branch's names, although the values may come from any branch.
 */
const isReliable = (operand: Conditions.Operand, scan: Scan, hasUnion: boolean): boolean => {
  // A branch of `UNION` may have a parameter where the others have a column. A partition cannot.
  if (operand._tag === "Parameter")
    return !hasUnion || !scan.path.some((node) => isUnion(node) && sharesSubquery(scan, node))
  if (operand._tag !== "Column") return true
  const source = operand.column.scan
  // An operand that `isOrigin` was traced to one branch of a union, and each other branch has an operand of its own. So
  // only the unions that also contain `scan` matter for it.
  const unions = source.path.filter((node) => isUnion(node) && (!operand.isOrigin || scan.path.includes(node)))
  return source !== scan && unions.every((union) => scan.path.includes(union) && !sharesSubquery(scan, union))
}

/** The columns by which a node groups rows. A plan does not print those of `DISTINCT`, but it may have only one. */
const groupKeyOf = (node: Node) => {
  if (node["Node Type"] === "Unique") return node.Output?.length === 1 ? node.Output : undefined
  return /^(?:Aggregate|Group)$/.test(node["Node Type"]) && !node["Grouping Sets"] ? node["Group Key"] : undefined
}

/** Whether an outer join or a grouping set above the scan may make a null that none of its rows has. */
const mayBeNulled = ({ path }: Scan) =>
  path.some((node, at) => {
    const [type = "Inner", side] = [path[at - 1]?.["Join Type"], sideOf(node)]
    const isKept = /^(?:Inner|Semi)$/.test(type) || (side === "Outer" && /^(?:Left|Anti)$/.test(type))
    return node["Grouping Sets"] !== undefined || ((side === "Outer" || side === "Inner") && !isKept)
  })

/**
 * Walks from the scan to the root, and collects its conditions. `hasUnion` says that the statement may have a `UNION`.
 *
 * A subquery's **test** is the comparison with its rows, as in `org in (select …)`. `tests` has each test by the
 * subquery's top node, and `implied` has the conditions that follow from a test. `paths` says where each alias stands
 * in the plan.
 */
export const conditionOf = (
  scan: Scan,
  scope: Conditions.Scope,
  { implied, paths, tests }: Subqueries,
  hasUnion: boolean
): Conditions.Condition => {
  const parts: Array<Conditions.Condition> = []
  // For a column of a union or a subquery, this gives the expressions that its values may come from.
  const originsOf = (text: string) => Origins.of(text, scan.path, paths)
  // Parses printed conditions, and adds their reliable equalities on this scan's columns that pass `test`.
  const add = (texts: ReadonlyArray<string | undefined>, test: (equals: Conditions.Equals) => boolean) => {
    const isUsable = (equals: Conditions.Equals) =>
      equals.column.scan === scan && equals.operands.every((one) => isReliable(one, scan, hasUnion)) && test(equals)
    for (const text of texts)
      parts.push(Conditions.keep(Conditions.parse(text, { ...scope, implied, originsOf }), isUsable))
  }
  add([scan.node.Filter, scan.node["Index Cond"]], () => true)

  // Above a grouping, only the columns of its key tell which rows went in.
  const groupKeys: Array<ReadonlyArray<string>> = []
  const isGroupedBy = ({ text }: Column) => groupKeys.every((key) => key.includes(text))
  let below = scan.node
  for (const node of scan.path.toReversed().slice(1)) {
    const side = sideOf(below)
    // If `below` is the top of a subquery, its test limits the scan's rows too. With `nullMatchesAll`, as under `NOT
    // IN`, a null on either side makes any row count. Such a test is useless if the plan itself may make the null.
    const { nullMatchesAll = false, text } = tests.get(below) ?? {}
    for (const equals of Conditions.conjunctsOf(Conditions.parse(text, scope))) {
      const { column, operands } = equals
      const sources = operands.flatMap((operand) => (operand._tag === "Column" ? operand.column.scan : []))
      if (column.scan !== scan || !isGroupedBy(column) || sources.some(({ path }) => path.some(isUnion))) continue
      if (nullMatchesAll && [scan, ...sources].some(mayBeNulled)) continue
      if (operands.every((one) => isReliable(one, scan, hasUnion))) parts.push({ ...equals, nullMatchesAll })
    }
    if (side !== "Outer" && side !== "Inner") break
    const key = groupKeyOf(node)
    if (key !== undefined) groupKeys.push(key)
    else if (!rowWiseNodes.test(node["Node Type"])) break
    if (filteredSides[node["Join Type"] ?? ""]?.includes(side)) {
      add(
        [node["Join Filter"], node["Hash Cond"], node["Merge Cond"]],
        // An outer join below may have made the null, for the lack of a row.
        ({ column, operands }) => isGroupedBy(column) && !operands.some(Conditions.isNull)
      )
    }
    below = node
  }
  return { _tag: "And", parts }
}
