/**
 * Finds the conditions without which a row of a scan has no effect on the result: its own filter, and those of the joins
 * above it. In `a left join b on b.id = a.x`, a row of `b` without a partner has none, but such a row of `a` has.
 */
import * as Conditions from "./Conditions.ts"
import { isUnion, type Node, type Scan, sideOf } from "./Nodes.ts"

/** Through these nodes, a row changes only the rows that it is a part of. That is not so for a limit or a window. */
const passing = /^(?:Hash|Sort|Incremental Sort|Materialize|Result|Nested Loop|Hash Join|Merge Join)$/

/** The sides of each kind of join on which a row without a partner has no effect. */
const droppedSides: Readonly<Record<string, ReadonlyArray<string | undefined>>> = {
  Inner: ["Outer", "Inner"],
  Semi: ["Outer", "Inner"],
  Left: ["Inner"],
  Anti: ["Inner"],
  Right: ["Outer"]
}

/** Whether a subquery above the scan may serve each branch of this union. The plan prints it once, for the first. */
const sharesSubquery = ({ path }: Scan, union: Node) =>
  path.slice(path.indexOf(union)).some((node) => sideOf(node) === "SubPlan")

/** Whether an operand in a condition of the scan always stands for what its name says. */
const isReliable = (operand: Conditions.Operand, scan: Scan, hasUnion: boolean): boolean => {
  // A branch of `UNION` may have a parameter where the others have a column. A partition cannot.
  if (operand._tag === "Parameter")
    return !hasUnion || !scan.path.some((node) => isUnion(node) && sharesSubquery(scan, node))
  if (operand._tag !== "Column") return true
  const source = operand.column.scan
  const unions = source.path.filter(isUnion)
  return source !== scan && unions.every((union) => scan.path.includes(union) && !sharesSubquery(scan, union))
}

/** `hasUnion` says whether the statement has the keyword. */
export const conditionOf = (scan: Scan, scope: Conditions.Scope, hasUnion: boolean): Conditions.Condition => {
  const parts: Array<Conditions.Condition> = []
  const add = (texts: ReadonlyArray<string | undefined>, test: (equals: Conditions.Equals) => boolean) => {
    const isUsable = (equals: Conditions.Equals) =>
      equals.column.scan === scan && equals.operands.every((one) => isReliable(one, scan, hasUnion)) && test(equals)
    for (const text of texts) parts.push(Conditions.keep(Conditions.parse(text, scope), isUsable))
  }
  add([scan.node.Filter, scan.node["Index Cond"]], () => true)

  // Above a grouping, only the columns of its key tell which rows went in.
  const groupKeys: Array<ReadonlyArray<string>> = []
  let below = scan.node
  for (const node of scan.path.toReversed().slice(1)) {
    const side = sideOf(below)
    if (side !== "Outer" && side !== "Inner") break
    const key =
      /^(?:Aggregate|Group)$/.test(node["Node Type"]) && !node["Grouping Sets"] ? node["Group Key"] : undefined
    if (key !== undefined) groupKeys.push(key)
    else if (!passing.test(node["Node Type"])) break
    if (droppedSides[node["Join Type"] ?? ""]?.includes(side)) {
      add(
        [node["Join Filter"], node["Hash Cond"], node["Merge Cond"]],
        // An outer join below may have made the null, for the lack of a row.
        ({ column, operands }) =>
          groupKeys.every((key) => key.includes(column.text)) && !operands.some(Conditions.isNull)
      )
    }
    below = node
  }
  return { _tag: "And", parts }
}
