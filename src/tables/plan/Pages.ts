/**
 * Finds the parts of a query plan (from `EXPLAIN`) that only add columns to the result, and do not affect which rows
 * are returned. The result then depends on fewer rows, so that fewer writes invalidate it.
 *
 * Take `posts left join users on users.id = posts.author order by posts.id limit 20`, a **page** of posts. No change of
 * a user can change which 20 posts are returned. So of all users, the result depends only on the authors of those 20.
 * If the result has the column `author`, their ids can be read from it, without a further query.
 *
 * A **scan** is a node that reads a table, and its `path` leads from the plan's root down to it. A node's **side** is
 * its `Parent Relationship`: `Outer` for a first or only input, and `Inner` for a join's second. An `Equality`
 * describes the rows in which a column has one of some values. Its value `Output` stands for all values in the result's
 * column number `at`. `output` has the plan's expressions for the result's columns.
 */
import * as Conditions from "./Conditions.ts"
import { type Column, childOf, isUnion, type Node, patternOf, type Scan, sideOf, textsOf, treeOf } from "./Nodes.ts"
import type { Equality } from "./Terms.ts"

/** Whether each row that comes out of the scan reaches the result as it is, or is dropped. */
const passesRowsThrough = ({ node: leaf, path }: Scan) =>
  path.every((node, at) => {
    const [side, type] = [sideOf(node), node["Node Type"]]
    const isFirstInput = at === 0 || side === "Outer"
    const isInnerJoined = side === "Inner" && path[at - 1]?.["Join Type"] === "Inner"
    if (!isFirstInput && !isInnerJoined) return false
    // In a join's second input, a limit may depend on the row of the first.
    if (type === "Limit") return path.slice(0, at + 1).every((above) => sideOf(above) !== "Inner")
    return node === leaf || /^(?:Sort|Result|Nested Loop|Materialize)$/.test(type)
  })

/** Whether the scan's rows reach the result unchanged or not at all, and pass through a `LIMIT`. */
export const isPaged = (scan: Scan): boolean =>
  passesRowsThrough(scan) && scan.path.some((node) => node["Node Type"] === "Limit")

/** Whether the result is a page of a scan's rows in the order of one of its columns. */
export const isOrderedBy = (scan: Scan, column: string): boolean => {
  const key = new RegExp(`^${patternOf(scan.node.Alias ?? "")}\\.${patternOf(column)}(?: |$)`)
  return isPaged(scan) && scan.path.some((node) => key.test(node["Sort Key"]?.[0] ?? ""))
}

/**
 * Copies a plan without the `Output` lists on the path to a paged scan. The columns that the copy still mentions, as in
 * filters and sort keys, are those that decide which rows are returned.
 */
export const withoutOutputs = (node: Node, scan: Scan): Node =>
  scan.path.includes(node)
    ? { ...node, Output: [], Plans: (node.Plans ?? []).map((child) => withoutOutputs(child, scan)) }
    : node

/**
 * Equalities that identify a scan's rows on the page by a join condition, if the result has either of its columns. For
 * `users.id = posts.author`, they are the users whose `id` is among the returned values of `author`.
 */
const rowsByJoins = (condition: Conditions.Condition, output: ReadonlyArray<string>): ReadonlyArray<Equality> =>
  Conditions.conjunctsOf(condition).flatMap(({ column, operands: [operand, ...others] }) => {
    if (operand?._tag !== "Column" || others.length > 0 || operand.column.kind !== column.kind) return []
    const at = Math.max(output.indexOf(column.text), output.indexOf(operand.column.text))
    return at < 0 ? [] : { column, values: [{ _tag: "Output", at }], nullMatchesAll: false }
  })

/**
 * Equalities that identify the page's rows by a unique column of the scan that is in the result. Unlike a join's
 * column, it may be null in a returned row, so null is one of the values too.
 */
const rowsByKeys = (scan: Scan, output: ReadonlyArray<string>, scope: Conditions.Scope): ReadonlyArray<Equality> =>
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

/**
 * The most selective equality that identifies a scan's rows on the page by a column of the result, if there is one.
 * `isRecorded` says whether the triggers record a column's values, without which no write can be matched against it.
 */
export const equalityFromResult = (
  scan: Scan,
  condition: Conditions.Condition,
  output: ReadonlyArray<string>,
  scope: Conditions.Scope,
  isRecorded: (column: Column) => boolean
): Equality | undefined => {
  const joins = rowsByJoins(condition, output).toSorted((one, other) => other.column.distinct - one.column.distinct)
  const all = [...joins, ...rowsByKeys(scan, output, scope)].filter(({ column }) => isRecorded(column))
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

/** Whether an operand has a single value, other than null, during one run of the scan `node`. */
const isOneValue = (node: Node) => (operand: Conditions.Operand) =>
  operand._tag === "Column"
    ? operand.column.scan.node !== node
    : !Conditions.isNull(operand) && !(operand._tag === "Parameter" && operand.isArray)

/** Whether an expression of the plan may use an output or a table of a branch. */
const uses = (text: string, branch: Node) =>
  (branch.Output ?? []).some((output) => text.includes(output.replace(/^\(+|\)+$/g, ""))) ||
  treeOf(branch).some(({ Alias }) => Alias !== undefined && new RegExp(`(?<!\\w)${patternOf(Alias)}\\.`).test(text))

/** A child of a node on a scan's path that is not on that path itself. */
interface Branch {
  readonly node: Node
  readonly parent: Node
  /** Whether a `LIMIT` is above its parent. */
  readonly isLimited: boolean
}

/**
 * Whether a branch is a left join that may only add columns. Under a limit, one that can match several rows does not
 * qualify, since it pushes other rows off the page. Nor does one with a union, which hides the names of its columns.
 */
const mayOnlyAddColumns = ({ isLimited, node, parent }: Branch, scope: Conditions.Scope) =>
  sideOf(node) === "Inner" &&
  parent["Join Type"] === "Left" &&
  (!isLimited || parent["Inner Unique"] === true || givesOneRowAtMost(node, scope)) &&
  !treeOf(node).some(isUnion)

/**
 * All expressions that decide which rows are returned, as one text: those on the scan's `path`, and those in the
 * `deciding` branches. The condition of one of the `leftJoins` drops no row, and is left out. The result is undefined
 * if the plan may not print some, as for a comparison with a subquery, the bound of a limit or a window, or `VALUES`.
 */
const decidingTextOf = ({ path }: Scan, deciding: ReadonlyArray<Branch>, leftJoins: ReadonlyArray<Branch>) => {
  const nodes = deciding.flatMap(({ node }) => treeOf(node))
  const isLeftJoin = (node: Node) => leftJoins.some(({ parent }) => parent === node)
  const text = [
    ...nodes.flatMap((node) => [...textsOf(node), ...(node.Output ?? [])]),
    ...path.flatMap((node) => textsOf(isLeftJoin(node) ? { ...node, "Join Filter": "" } : node))
  ].join("\n")
  const hidesSome = text.includes("SubPlan") || nodes.some((node) => /Limit|Values|WindowAgg/.test(node["Node Type"]))
  return hidesSome ? undefined : text
}

/** The left joins and subqueries that only add columns to the rows of a scan. */
export const outputOnlyBranches = (scan: Scan, scope: Conditions.Scope): ReadonlyArray<Node> => {
  if (!passesRowsThrough(scan)) return []
  const branches = scan.path.flatMap((parent, at, path) => {
    const isLimited = path.slice(0, at).some((node) => node["Node Type"] === "Limit")
    return (parent.Plans ?? []).filter((node) => !path.includes(node)).map((node) => ({ node, parent, isLimited }))
  })
  const subqueries = branches.filter(({ node }) => sideOf(node) === "SubPlan")
  let leftJoins = branches.filter((branch) => mayOnlyAddColumns(branch, scope))
  // A left join that a deciding expression uses becomes deciding itself, so this repeats until no more are found.
  for (;;) {
    const deciding = branches.filter((branch) => !leftJoins.includes(branch) && !subqueries.includes(branch))
    const text = decidingTextOf(scan, deciding, leftJoins)
    if (text === undefined) return []
    const unused = leftJoins.filter(({ node }) => !uses(text, node))
    if (unused.length === leftJoins.length) return [...leftJoins, ...subqueries].map(({ node }) => node)
    leftJoins = unused
  }
}
