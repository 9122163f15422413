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

/** Whether the scan is in a subquery below this union, which may serve each branch but is printed only once. */
const sharesSubquery = ({ path }: Scan, union: Node) =>
  path.slice(path.indexOf(union)).some((node) => sideOf(node) === "SubPlan")

/**
 * Whether an operand, to which a column of `scan` is compared, means what the plan prints. `isUnion` matches the node
 * that combines the branches of a `UNION`, or the partitions of a table. A plan prints only the first branch's names:
 *
 * - For `t join (select x from a union all select y from b) as u on t.id = u.x`, it prints `t.id = a.x`, although the
 *   values may come from `b` too. So a column counts only if `t` is inside the same union, or if it `isOrigin`: the
 *   parser has traced it to one branch, and has given each other branch an operand of its own.
 * - If the first branch is `select $1 as x`, a subquery's condition `t.id = u.x` may print as `t.id = $1`. Partitions
 *   have only columns, so that needs a real `UNION`.
 */
const isReliable = (operand: Conditions.Operand, scan: Scan, mayHaveUnion: boolean): boolean => {
  if (operand._tag === "Parameter")
    return !mayHaveUnion || !scan.path.some((node) => isUnion(node) && sharesSubquery(scan, node))
  if (operand._tag !== "Column") return true
  const source = operand.column.scan
  const isSafe = (union: Node) => (scan.path.includes(union) ? !sharesSubquery(scan, union) : operand.isOrigin === true)
  return source !== scan && source.path.filter(isUnion).every(isSafe)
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
 * Whether an equality of a subquery's **test**, the comparison with its rows as in `org in (select …)`, can be trusted.
 * It cannot if its values come from a union. With `nullMatchesAll`, as under `NOT IN`, a null on either side makes any
 * row count, so it cannot either if the plan itself may make that null.
 */
const isTestReliable = ({ column, operands }: Conditions.Equals, nullMatchesAll: boolean): boolean => {
  const sources = operands.flatMap((operand) => (operand._tag === "Column" ? operand.column.scan : []))
  if (sources.some(({ path }) => path.some(isUnion))) return false
  return !(nullMatchesAll && [column.scan, ...sources].some(mayBeNulled))
}

/**
 * Walks from the scan to the root, and collects its conditions. `tests` has each subquery's test by its top node, and
 * `implied` the conditions that follow from a test. `paths` says where each alias stands in the plan.
 */
export const conditionOf = (
  scan: Scan,
  scope: Conditions.Scope,
  { implied, paths, tests }: Subqueries,
  mayHaveUnion: boolean
): Conditions.Condition => {
  const parts: Array<Conditions.Condition> = []
  // For a column of a union or a subquery, this gives the expressions that its values may come from.
  const originsOf = (text: string) => Origins.of(text, scan.path, paths)
  const isUsable = ({ column, operands }: Conditions.Equals) =>
    column.scan === scan && operands.every((one) => isReliable(one, scan, mayHaveUnion))
  const add = (texts: ReadonlyArray<string | undefined>, isKept: (equals: Conditions.Equals) => boolean) => {
    for (const text of texts)
      parts.push(Conditions.keep(Conditions.parse(text, { ...scope, implied, originsOf }), isKept))
  }
  add([scan.node.Filter, scan.node["Index Cond"]], isUsable)

  // Above a grouping, only the columns of its key tell which rows went in.
  const groupKeys: Array<ReadonlyArray<string>> = []
  const isGroupedBy = ({ text }: Column) => groupKeys.every((key) => key.includes(text))
  let below = scan.node
  for (const node of scan.path.toReversed().slice(1)) {
    const side = sideOf(below)
    // If `below` is the top of a subquery, its test limits the scan's rows too.
    const { nullMatchesAll = false, text } = tests.get(below) ?? {}
    for (const equals of Conditions.conjunctsOf(Conditions.parse(text, scope))) {
      if (isUsable(equals) && isGroupedBy(equals.column) && isTestReliable(equals, nullMatchesAll))
        parts.push({ ...equals, nullMatchesAll })
    }
    if (side !== "Outer" && side !== "Inner") break
    const key = groupKeyOf(node)
    if (key !== undefined) groupKeys.push(key)
    else if (!rowWiseNodes.test(node["Node Type"])) break
    if (filteredSides[node["Join Type"] ?? ""]?.includes(side)) {
      add(
        [node["Join Filter"], node["Hash Cond"], node["Merge Cond"]],
        // An outer join below may have made the null, for the lack of a row.
        (equals) => isUsable(equals) && isGroupedBy(equals.column) && !equals.operands.some(Conditions.isNull)
      )
    }
    below = node
  }
  return { _tag: "And", parts }
}
