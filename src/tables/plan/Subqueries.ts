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
  /** By the printed text of a test, a condition that holds for some row of its subquery if the test is true. */
  readonly implied: ReadonlyMap<string, string>
  /** Where each alias stands, so that a column can be followed into a subquery. */
  readonly paths: Paths
}

export const none: Subqueries = { tests: new Map(), implied: new Map(), paths: new Map() }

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

/** Whether a plan omits a subquery's test. Before version 17, `IN` looks like a scalar subquery, hence `hasIn`. */
export const hidesTest = (root: Node, hasIn: boolean): boolean => {
  const hidden = hasIn ? /\((?:hashed )?SubPlan \d+\)(?!\.)/ : /\(hashed SubPlan \d+\)(?!\.)/
  return treeOf(root).some((node) => allTextsOf(node).some((text) => hidden.test(text)))
}

/** The conditions that have held for some rows if a node gives any. */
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

/** A column of a subquery's result. It is `NULL`, which narrows nothing, unless one of its own scans gives it. */
const outputOf = (subquery: Node, at: number): string => {
  const output = subquery.Output?.[at] ?? ""
  const isOwn = ({ Alias }: Node) => Alias !== undefined && new RegExp(`^\\(?${patternOf(Alias)}\\.`).test(output)
  return treeOf(subquery).some(isOwn) && !output.endsWith("[]") ? output : "NULL"
}

/** `words` are the names and keywords in the statement, and in the views and functions that it uses. */
export const of = (root: Node, words: ReadonlySet<string>): Subqueries => {
  const nodes = treeOf(root)
  const subqueries = nodes.filter((node) => sideOf(node) === "SubPlan" || sideOf(node) === "InitPlan")
  const texts = nodes.flatMap(allTextsOf).filter((text) => /Plan \d|\$\d{1,3}\b/.test(text))
  const comparisons = texts.flatMap(groupsOf).filter((group) => / = | <> /.test(group))
  const quantified = comparisons.filter((group) => /ANY \(|ALL \(/.test(group))
  const filters = nodes.flatMap((node) => [node.Filter, node["Join Filter"], node["One-Time Filter"]].flatMap(atomsOf))
  // Without these words, each test is that of an `EXISTS`, which is never null.
  const mayBeNull = ["in", "any", "some", "all"].some((word) => words.has(word))
  // An array of `varchar` is cast like a single text that the statement itself casts to an array.
  const mayCast = !words.values().some((word) => /^_?text$/.test(word))

  const [tests, implied] = [new Map<Node, Test>(), new Map<string, string>()]
  for (const subquery of subqueries) {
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
      const [, left, right, first = right, other = left] = ofValue.exec(group) ?? []
      const output = first?.endsWith("::text") ? `(${outputOf(subquery, 0)})::text` : outputOf(subquery, 0)
      if (other !== undefined) implied.set(group, `(${other} = ${output})`)
    }
    // The forms with `ANY` or `ALL`: the first two rows of the table above.
    const array = returned === undefined ? `(?:ARRAY)?\\(${name}\\)(?:\\.col1)?` : `\\$${returned}`
    const ofArray = new RegExp(`^\\((.*) (= ANY|<> ALL) \\((?:${array}|\\(${array}\\)(::text\\[\\]))\\)\\)$`, "s")
    const column = new RegExp(`\\((?:hashed )?${name}\\)\\.col(\\d+)`, "g")
    const found = quantified.flatMap((group) => {
      const [, left, operator, cast] = ofArray.exec(group) ?? []
      if (left !== undefined)
        return cast === undefined || mayCast ? { group, text: `(${left} = ${outputOf(subquery, 0)})`, operator } : []
      const test = sideOf(subquery) === "SubPlan" ? (/^\(ANY (\(.*\))\)$/s.exec(group)?.[1] ?? "") : ""
      const text = test.replaceAll(column, (_, at) => outputOf(subquery, at - 1))
      return text === test ? [] : { group, text, operator: "= ANY" }
    })
    // Nothing else may use the subquery, as the test of another partition or a function of the array would.
    const mention = new RegExp(returned === undefined ? `${name}\\)` : `\\$${returned}\\b`)
    const [first] = found
    if (first !== undefined && !texts.some((text) => mention.test(text.replaceAll(first.group, "")))) {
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
