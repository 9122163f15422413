/**
 * Finds a subquery's **test** in a plan: the comparison with its rows, as in `org in (select org from members)`. Like a
 * join's condition, it tells which rows of the two tables can affect the result. The plan prints it with a reference in
 * place of the subquery's column:
 *
 * | the statement has         | from PostgreSQL 17 on                          | before                            |
 * | ------------------------- | ---------------------------------------------- | --------------------------------- |
 * | `in`, a hashed `exists`   | `(ANY (todos.org = (hashed SubPlan 1).col1))`  | `(hashed SubPlan 1)`, and no test |
 * | `= any (array(select …))` | `(todos.org = ANY ((InitPlan 1).col1))`        | `(todos.org = ANY ($0))`          |
 * | `= (select …)`            | `(todos.org = (InitPlan 1).col1)`              | `(todos.org = $0)`                |
 * | any other `exists`        | `EXISTS(SubPlan 1)`, with a filter of its scan | `(SubPlan 1)`, with that filter   |
 */
import { atomsOf } from "./Conditions.ts"
import { childOf, type Node, pathsOf, patternOf, sideOf, textsOf, treeOf } from "./Nodes.ts"
import type { Paths } from "./Origins.ts"

export interface Test {
  /** The comparison, as in `(todos.org = members.org)`. A row that fails it has no effect, apart from nulls. */
  readonly text: string
  /** Whether null differs from false for the test, as under `NOT`. A null on either side then makes any row count. */
  readonly nullMatchesAll: boolean
}

export interface Subqueries {
  /** The test of each subquery that has one, by its topmost node. */
  readonly tests: ReadonlyMap<Node, Test>
  /**
   * By the printed text of a test, a condition that holds for some row of its subquery if the test is true. Thus
   * `(todos.org = (InitPlan 1).col1)` implies `(todos.org = members.org)`. A filter is parsed with this in its place.
   */
  readonly implied: ReadonlyMap<string, string>
  /** For each alias of a scan, its path in the plan's tree, so that a column can be followed into a subquery. */
  readonly paths: Paths
}

export const none: Subqueries = { tests: new Map(), implied: new Map(), paths: new Map() }

/** All strings of a node, but for its own name as a subquery, which would look like a use of that subquery. */
const allTextsOf = ({ "Subplan Name": _, ...node }: Node) => [...textsOf(node), ...(node.Output ?? [])]

/** Each parenthesized part of a text, at any depth, with its parentheses. */
const groupsOf = (text: string): ReadonlyArray<string> => {
  const open: Array<number> = []
  return [...text.matchAll(/'[^']*'|"[^"]*"|[()]/g)].flatMap(({ 0: token, index }) => {
    if (token === "(") open.push(index)
    return token === ")" ? text.slice(open.pop(), index + 1) : []
  })
}

/** PostgreSQL 12 and 13 keep two equivalent plans of an `EXISTS`. Drops the hashed one, which lacks the condition. */
export const withoutAlternatives = (node: Node): Node => {
  if (node.Plans === undefined) return node
  const text = allTextsOf(node)
    .join()
    .replaceAll(/'[^']*'|"[^"]*"/g, "")
  const needed = node.Plans.filter((child) => !text.includes(` or hashed ${child["Subplan Name"]})`))
  return { ...node, Plans: needed.map(withoutAlternatives) }
}

/**
 * Whether a plan omits a subquery's test. Before version 17, an unhashed `IN` prints as `(SubPlan 1)`, as does a scalar
 * subquery, which has no test. So that form counts only with `hasIn`, which says that the SQL has an `in (select …)`.
 */
export const hidesTest = (root: Node, hasIn: boolean): boolean => {
  const hidden = hasIn ? /\((?:hashed )?SubPlan \d+\)(?!\.)/ : /\(hashed SubPlan \d+\)(?!\.)/
  return treeOf(root).some((node) => allTextsOf(node).some((text) => hidden.test(text)))
}

/**
 * The filters that some rows must have passed if a node gives any row, which is what an `EXISTS` implies. It descends
 * only through the listed kinds of node, and not into the side of an outer join that may have no match.
 */
const filtersOf = (node: Node | undefined): ReadonlyArray<string> => {
  if (!node || !/^(?:Seq Scan|Subquery Scan|Limit|Sort|Materialize|Result|Nested Loop)$/.test(node["Node Type"]))
    return []
  const inner = /^(?:Inner|Semi)$/.test(node["Join Type"] ?? "") && childOf(node, "Inner")
  return [
    node.Filter ?? [],
    filtersOf(childOf(node, "Outer") ?? childOf(node, "Subquery")),
    inner ? [node["Join Filter"] ?? [], filtersOf(inner)] : []
  ].flat(2)
}

/**
 * The text of a column of a subquery's result, such as `members.org`. If it is cast to an array, or comes from none of
 * the subquery's own scans, this gives `NULL`: a comparison with that tells nothing about which rows count.
 */
const outputOf = (subquery: Node, at: number): string => {
  const output = subquery.Output?.[at] ?? ""
  const isOwn = ({ Alias }: Node) => Alias !== undefined && new RegExp(`^\\(?${patternOf(Alias)}\\.`).test(output)
  return treeOf(subquery).some(isOwn) && !output.endsWith("[]") ? output : "NULL"
}

/**
 * Finds the tests and implied conditions of all subqueries in a plan. `words` are the names and keywords in the
 * statement, and in the views and functions that it uses.
 */
export const of = (root: Node, words: ReadonlySet<string>): Subqueries => {
  const nodes = treeOf(root)
  const subqueries = nodes.filter((node) => sideOf(node) === "SubPlan" || sideOf(node) === "InitPlan")
  const texts = nodes.flatMap(allTextsOf).filter((text) => /Plan \d|\$\d{1,3}\b/.test(text))
  const comparisons = texts.flatMap(groupsOf).filter((group) => / = | <> /.test(group))
  const quantified = comparisons.filter((group) => /ANY \(|ALL \(/.test(group))
  // The filters' parts between `AND` and `OR`. Such a part is under no `NOT`, so null acts like false there.
  const filters = nodes.flatMap((node) => [node.Filter, node["Join Filter"], node["One-Time Filter"]].flatMap(atomsOf))
  // Without these words, each test is that of an `EXISTS`, which is never null.
  const mayBeNull = ["in", "any", "some", "all"].some((word) => words.has(word))
  // A plan prints `::text[]` after an array of `varchar`, which changes no element. But it prints the same if the
  // statement parses a single text as an array. So the cast is ignored only if the statement never names that type.
  const skipsCast = !words.values().some((word) => /^_?text$/.test(word))

  const [tests, implied] = [new Map<Node, Test>(), new Map<string, string>()]
  for (const subquery of subqueries) {
    // `name` is like `InitPlan 1`. Before version 17, `returned` is the number of the `$0` that stands for its result.
    const [, name, returned] = /^(\w+Plan \d+)(?: \(returns \$(\d+)\))?$/.exec(subquery["Subplan Name"] ?? "") ?? []
    if (name === undefined) continue
    // A subquery without outputs is an `EXISTS`. The two `true`s make the text parse as an `AND` in any case.
    if (subquery.Output === undefined) {
      const found = texts.flatMap((text) => text.match(`\\(alternatives: ${name} or hashed SubPlan \\d+\\)`) ?? [])
      for (const exists of [`EXISTS(${name})`, `(${name})`, ...found])
        implied.set(exists, `(${["true", "true", ...filtersOf(subquery)].join(" AND ")})`)
      continue
    }
    // `= (select …)`: the value is that of one of the subquery's rows. Any row may affect it, so there is no test.
    const value = RegExp.escape(returned === undefined ? `(${name}).col1` : `$${returned}`)
    const operand = `(?:${value}|\\(${value}\\)::text)`
    const ofValue = new RegExp(`^\\((?:(.*) = (${operand})|(${operand}) = (.*))\\)$`, "s")
    for (const group of sideOf(subquery) === "InitPlan" ? comparisons : []) {
      // The reference to the subquery may be on either side of the `=`, and `other` is the opposite side.
      const [, left, right, reference = right, other = left] = ofValue.exec(group) ?? []
      const output = reference?.endsWith("::text") ? `(${outputOf(subquery, 0)})::text` : outputOf(subquery, 0)
      if (other !== undefined) implied.set(group, `(${other} = ${output})`)
    }
    // The forms with `ANY` or `ALL`: the first two rows of the table above.
    const array = returned === undefined ? `(?:ARRAY)?\\(${name}\\)(?:\\.col1)?` : `\\$${returned}`
    const ofArray = new RegExp(`^\\((.*) (= ANY|<> ALL) \\((?:${array}|\\(${array}\\)(::text\\[\\]))\\)\\)$`, "s")
    const column = new RegExp(`\\((?:hashed )?${name}\\)\\.col(\\d+)`, "g")
    const found = quantified.flatMap((group) => {
      const [, left, operator, cast] = ofArray.exec(group) ?? []
      if (left !== undefined)
        return cast === undefined || skipsCast ? { group, text: `(${left} = ${outputOf(subquery, 0)})`, operator } : []
      // Otherwise it may be `(ANY (test))`, where each reference is replaced with the subquery's column. A test
      // without such a reference belongs to another subquery.
      const test = sideOf(subquery) === "SubPlan" ? (/^\(ANY (\(.*\))\)$/s.exec(group)?.[1] ?? "") : ""
      const text = test.replaceAll(column, (_, at) => outputOf(subquery, at - 1))
      return text === test ? [] : { group, text, operator: "= ANY" }
    })
    // The test is recorded only if nothing else uses the subquery, such as the test of another partition or a function
    // of the array. A row that fails the test could otherwise still affect the result.
    const mention = new RegExp(returned === undefined ? `${name}\\)` : `\\$${returned}\\b`)
    const [first] = found
    if (first !== undefined && !texts.some((text) => mention.test(text.replaceAll(first.group, "")))) {
      // Whether each occurrence of the test is a part of a filter. `<> ALL` is a `NOT IN`, where null always counts.
      const isFilter = filters.filter((atom) => atom === first.group).length === found.length
      tests.set(subquery, { text: first.text, nullMatchesAll: mayBeNull && !(isFilter && first.operator === "= ANY") })
    }
    for (const { group, operator, text } of found) if (operator === "= ANY") implied.set(group, text)
  }
  const paths = new Map(
    pathsOf(root).flatMap(({ node, path }) => (node.Alias === undefined ? [] : [[node.Alias, path]]))
  )
  return { tests, implied, paths }
}
