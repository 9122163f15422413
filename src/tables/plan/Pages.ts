/**
 * Finds the parts of a plan that only add columns to the result, and do not affect which rows are returned.
 *
 * Take `posts left join users on users.id = posts.author order by posts.id limit 20`, a **page** of posts. No change of
 * a user can change which 20 posts are returned. So the result depends only on the authors of those 20, and if it has
 * the column `author`, it names them itself, without a further query.
 */
import * as Conditions from "./Conditions.ts"
import { type Column, childOf, isUnion, type Node, patternOf, type Scan, sideOf, textsOf, treeOf } from "./Nodes.ts"
import type { Equality } from "./Terms.ts"

/** Whether each row that comes out of the scan reaches the result as it is, or is dropped. */
const passesRowsThrough = ({ node: leaf, path }: Scan) =>
  path.every((node, at) => {
    const [side, type] = [sideOf(node), node["Node Type"]]
    if (at > 0 && side !== "Outer" && !(side === "Inner" && path[at - 1]?.["Join Type"] === "Inner")) return false
    // On the inner side, a limit may depend on the outer row.
    if (type === "Limit") return path.slice(0, at + 1).every((above) => sideOf(above) !== "Inner")
    return node === leaf || /^(?:Sort|Result|Nested Loop|Materialize)$/.test(type)
  })

/** Whether the scan's rows reach the result in that way, and through a `LIMIT`. */
export const isPaged = (scan: Scan): boolean =>
  passesRowsThrough(scan) && scan.path.some((node) => node["Node Type"] === "Limit")

/** Whether the result is a page of a scan's rows in the order of one of its columns. */
export const isOrderedBy = (scan: Scan, column: string): boolean => {
  const key = new RegExp(`^${patternOf(scan.node.Alias ?? "")}\\.${patternOf(column)}(?: |$)`)
  return isPaged(scan) && scan.path.some((node) => key.test(node["Sort Key"]?.[0] ?? ""))
}

/** Removes the outputs between a paged scan and the result. The columns still in use decide which rows are returned. */
export const withoutOutputs = (node: Node, scan: Scan): Node =>
  scan.path.includes(node)
    ? { ...node, Output: [], Plans: (node.Plans ?? []).map((child) => withoutOutputs(child, scan)) }
    : node

/** Equalities that name a scan's rows on the page by a join's column, if the result has either side of the join. */
const shownByJoins = (condition: Conditions.Condition, output: ReadonlyArray<string>): ReadonlyArray<Equality> =>
  Conditions.conjunctsOf(condition).flatMap(({ column, operands: [operand, ...others] }) => {
    if (operand?._tag !== "Column" || others.length > 0 || operand.column.kind !== column.kind) return []
    const at = Math.max(output.indexOf(column.text), output.indexOf(operand.column.text))
    return at < 0 ? [] : { column, values: [{ _tag: "Output", at }], nullMatchesAll: false }
  })

/** Equalities that name them by a unique column in the result. No join rules out a null, so null matches too. */
const shownByKeys = (scan: Scan, output: ReadonlyArray<string>, scope: Conditions.Scope): ReadonlyArray<Equality> =>
  output.flatMap((text, at) => {
    const column = Conditions.columnOf(text, scope)
    if (column?.scan !== scan || !column.isUnique || column.text !== text) return []
    return {
      column,
      values: [
        { _tag: "Output", at },
        { _tag: "Constant", text: null }
      ],
      nullMatchesAll: false
    }
  })

/** The most selective equality that names a scan's rows on the page by a column of the result, if there is one. */
export const shownOf = (
  scan: Scan,
  condition: Conditions.Condition,
  output: ReadonlyArray<string>,
  scope: Conditions.Scope,
  isRecorded: (column: Column) => boolean
): Equality | undefined => {
  const joins = shownByJoins(condition, output).toSorted((one, other) => other.column.distinct - one.column.distinct)
  const all = [...joins, ...shownByKeys(scan, output, scope)].filter(({ column }) => isRecorded(column))
  return all.find(({ column }) => column.isUnique) ?? all[0]
}

const givesOneRowAtMost = (node: Node | undefined, scope: Conditions.Scope): boolean => {
  switch (node?.["Node Type"]) {
    case "Aggregate":
      return node.Strategy === "Plain" && !node["Grouping Sets"]
    case "Limit":
    case "Materialize":
    case "Sort":
    case "Subquery Scan":
      return givesOneRowAtMost(childOf(node, "Outer") ?? childOf(node, "Subquery"), scope)
    case "Nested Loop":
      return (
        givesOneRowAtMost(childOf(node, "Outer"), scope) &&
        (node["Inner Unique"] === true || givesOneRowAtMost(childOf(node, "Inner"), scope))
      )
    case "Seq Scan":
      return Conditions.conjunctsOf(Conditions.parse(node.Filter, scope)).some(
        ({ column, operands }) =>
          column.scan.node === node && column.isUnique && operands.length === 1 && operands.every(isOneValue(node))
      )
    default:
      return false
  }
}

const isOneValue = (node: Node) => (operand: Conditions.Operand) =>
  operand._tag === "Column"
    ? operand.column.scan.node !== node
    : !Conditions.isNull(operand) && !(operand._tag === "Parameter" && operand.isArray)

/** Whether an expression of the plan may use an output or a table of a branch. */
const uses = (text: string, branch: Node) =>
  (branch.Output ?? []).some((output) => text.includes(output.replace(/^\(+|\)+$/g, ""))) ||
  treeOf(branch).some(({ Alias }) => Alias !== undefined && new RegExp(`(?<!\\w)${patternOf(Alias)}\\.`).test(text))

/** The left joins and subqueries that only add columns to the rows of a scan. */
export const outputOnlyBranches = (source: Scan, scope: Conditions.Scope): ReadonlyArray<Node> => {
  if (!passesRowsThrough(source)) return []
  // The spine leads from the root to the scan, and a branch is any other child of its nodes.
  const spine = source.path
  const branches = spine.flatMap((parent, at) => {
    const isLimited = spine.slice(0, at).some((node) => node["Node Type"] === "Limit")
    return (parent.Plans ?? []).filter((node) => !spine.includes(node)).map((node) => ({ node, parent, isLimited }))
  })
  // Under a limit, a join that multiplies a row pushes others off the page. A union hides the names of its columns.
  let joined = branches.filter(
    ({ isLimited, node, parent }) =>
      sideOf(node) === "Inner" &&
      parent["Join Type"] === "Left" &&
      (!isLimited || parent["Inner Unique"] === true || givesOneRowAtMost(node, scope)) &&
      !treeOf(node).some(isUnion)
  )
  const subqueries = branches.filter(({ node }) => sideOf(node) === "SubPlan")
  // A branch that feeds a filter, a sort or a deciding branch affects which rows are returned, so it decides too.
  for (;;) {
    const deciding = branches.filter((one) => !joined.includes(one) && !subqueries.includes(one))
    const nodes = deciding.flatMap(({ node }) => treeOf(node))
    const text = [
      ...nodes.flatMap((node) => [...textsOf(node), ...(node.Output ?? [])]),
      ...spine.flatMap((node) =>
        textsOf(joined.some(({ parent }) => parent === node) ? { ...node, "Join Filter": "" } : node)
      )
    ].join("\n")
    // The plan does not print what these nodes and a comparison with a subquery use.
    if (text.includes("SubPlan") || nodes.some((node) => /Limit|Values|WindowAgg/.test(node["Node Type"]))) return []
    const unused = joined.filter(({ node }) => !uses(text, node))
    if (unused.length === joined.length) return [...joined, ...subqueries].map(({ node }) => node)
    joined = unused
  }
}
