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

/** A subquery's `name` is like `InitPlan 1`. Before version 17, `returned` is the number of the `$0` for its result. */
interface Subquery {
  readonly node: Node
  readonly name: string
  readonly returned: string | undefined
}

/** A test as the plan has `printed` it, and its `text` as an equality with the subquery's column. */
interface Found {
  readonly printed: string
  readonly text: string
  readonly operator?: string | undefined
}

/** The spellings of an `EXISTS`. The two `true`s make its filters parse as an `AND` in any case. */
const existsTestsOf = ({ name, node }: Subquery, texts: ReadonlyArray<string>): ReadonlyArray<Found> => {
  const alternatives = texts.flatMap((text) => text.match(`\\(alternatives: ${name} or hashed SubPlan \\d+\\)`) ?? [])
  const text = `(${["true", "true", ...filtersOf(node)].join(" AND ")})`
  return [`EXISTS(${name})`, `(${name})`, ...alternatives].map((printed) => ({ printed, text }))
}

/** Finds `(todos.org = (InitPlan 1).col1)` and `(todos.org = $0)`, also reversed, or with a cast to `text`. */
const scalarTestsOf = (
  { name, node, returned }: Subquery,
  comparisons: ReadonlyArray<string>
): ReadonlyArray<Found> => {
  if (sideOf(node) !== "InitPlan") return []
  const value = RegExp.escape(returned === undefined ? `(${name}).col1` : `$${returned}`)
  const valueOrCast = `(?<reference>${value}|\\(${value}\\)::text)`
  const onRight = new RegExp(`^\\((?<other>.*) = ${valueOrCast}\\)$`, "s")
  const onLeft = new RegExp(`^\\(${valueOrCast} = (?<other>.*)\\)$`, "s")
  return comparisons.flatMap((printed) => {
    const { other, reference } = (onRight.exec(printed) ?? onLeft.exec(printed))?.groups ?? {}
    if (reference === undefined) return []
    const output = reference.endsWith("::text") ? `(${outputOf(node, 0)})::text` : outputOf(node, 0)
    return { printed, text: `(${other} = ${output})` }
  })
}

/** Finds the tests with `ANY` or `ALL`. `skipsCast` accepts an array under `::text[]`. */
const quantifiedTestsOf = ({ name, node, returned }: Subquery, groups: ReadonlyArray<string>, skipsCast: boolean) => {
  // As in `(todos.org = ANY ((InitPlan 1).col1))` and `(todos.org <> ALL ($0))`.
  const array = returned === undefined ? `(?:ARRAY)?\\(${name}\\)(?:\\.col1)?` : `\\$${returned}`
  const withArray = new RegExp(`^\\((.*) (= ANY|<> ALL) \\((?:${array}|\\(${array}\\)(::text\\[\\]))\\)\\)$`, "s")
  // As in `(ANY (todos.org = (hashed SubPlan 1).col1))`. A test without this reference is another subquery's.
  const reference = new RegExp(`\\((?:hashed )?${name}\\)\\.col(\\d+)`, "g")
  return groups.flatMap((printed): Found | ReadonlyArray<Found> => {
    const [, left, operator, cast] = withArray.exec(printed) ?? []
    if (left !== undefined)
      return cast === undefined || skipsCast ? { printed, text: `(${left} = ${outputOf(node, 0)})`, operator } : []
    const test = sideOf(node) === "SubPlan" ? (/^\(ANY (\(.*\))\)$/s.exec(printed)?.[1] ?? "") : ""
    const text = test.replaceAll(reference, (_, at) => outputOf(node, at - 1))
    return text === test ? [] : { printed, text, operator: "= ANY" }
  })
}

/** Whether anything but this test uses a subquery, such as another partition's test or a function of the array. */
const hasOtherUse = ({ name, returned }: Subquery, { printed }: Found, texts: ReadonlyArray<string>): boolean => {
  const mention = new RegExp(returned === undefined ? `${name}\\)` : `\\$${returned}\\b`)
  return texts.some((text) => mention.test(text.replaceAll(printed, "")))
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
  for (const node of subqueries) {
    const [, name, returned] = /^(\w+Plan \d+)(?: \(returns \$(\d+)\))?$/.exec(node["Subplan Name"] ?? "") ?? []
    if (name === undefined) continue
    const subquery = { node, name, returned }
    // Only an `EXISTS` has no outputs. Any row may affect a scalar subquery's value, so that gets no entry in `tests`.
    const implying = node.Output === undefined ? existsTestsOf(subquery, texts) : scalarTestsOf(subquery, comparisons)
    for (const { printed, text } of implying) implied.set(printed, text)
    if (node.Output === undefined) continue
    const found = quantifiedTestsOf(subquery, quantified, skipsCast)
    for (const { operator, printed, text } of found) if (operator === "= ANY") implied.set(printed, text)
    // With another use of the subquery, a row that fails the test could still affect the result.
    const [first] = found
    if (first === undefined || hasOtherUse(subquery, first, texts)) continue
    // Null acts like false only if all occurrences are among the `filters`, and never for `<> ALL`, which is `NOT IN`.
    const isOnlyInFilters = filters.filter((part) => part === first.printed).length === found.length
    tests.set(node, { text: first.text, nullMatchesAll: mayBeNull && !(isOnlyInFilters && first.operator === "= ANY") })
  }
  const paths = new Map(
    pathsOf(root).flatMap(({ node, path }) => (node.Alias === undefined ? [] : [[node.Alias, path]]))
  )
  return { tests, implied, paths }
}
