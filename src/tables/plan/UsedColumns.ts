/** Tells whether a plan may use a column of a scan. That matters for a column whose changes leave no note. */
import { keyOf } from "../text/Words.ts"
import { type Node, pathsOf, patternOf, type Scan, sideOf, textsOf } from "./Nodes.ts"

/** Whether a node is a scan that lists all its columns as its output, which it does if its parent picks from them. */
const isPadded = ({ node, path }: Pick<Scan, "node" | "path">) =>
  node["Relation Name"] !== undefined &&
  (sideOf(node) === "Outer" || sideOf(node) === "Inner") &&
  /^(?:Nested Loop|Aggregate|Group|Hash Join|Merge Join)$/.test(path.at(-2)?.["Node Type"] ?? "")

const withoutStrings = (text: string) => text.replace(/"[^"]*"|'[^']*'/g, (token) => (token[0] === "'" ? "''" : token))

/** `words` are those that the statement reaches. */
export const make = (
  root: Node,
  words: ReadonlySet<string>
): ((scan: Pick<Scan, "node" | "path">, column: string) => boolean) => {
  const all = pathsOf(root)
  const text = all
    .flatMap((one) => [...textsOf(one.node), ...(isPadded(one) ? [] : (one.node.Output ?? []))])
    .map(withoutStrings)
    .join("\n")
  // The plan does not print the test of a subquery, the rows of `VALUES`, or the count of a limit.
  const hasUnprinted =
    words.has("lateral") || all.some(({ node }) => sideOf(node) === "SubPlan" || node["Node Type"] === "Values Scan")
  return ({ node, path }, column) => {
    if (hasUnprinted && words.has(keyOf(column))) return true
    // Above a union, the column has the alias of another scan. A plan of one table leaves the alias out.
    const alias = path.some((one) => /Append/.test(one["Node Type"])) ? '[\\w"]+' : patternOf(node.Alias ?? "")
    const name = `${patternOf(column)}(?![\\w."])`
    return new RegExp(`(?<![\\w."])(?:${alias}\\.(?:\\*|${name})|${name})`).test(text)
  }
}
