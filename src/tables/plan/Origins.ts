/**
 * A join on `t.id = u.a` limits the rows of `t` to the values of `u.a`, so the cache must know where those values come
 * from. This file follows a query plan's column of a union, or of a subquery in `FROM`, to its **origins**: the
 * expressions that may give its values. In `(select a from x union all select b from y) as u`, those of `u.a` are `x.a`
 * and `y.b`.
 *
 * A plan calls a union's column by the name that it has in the first branch, and the other branches have it at the same
 * position. It does not say which output of a subquery a name such as `page.id` stands for, so each of them counts.
 */
import { childOf, isUnion, type Node, namesOf, sideOf } from "./Nodes.ts"

type Path = ReadonlyArray<Node>

/** For each alias, the nodes from the root down to the node that has it. */
export type Paths = ReadonlyMap<string, Path>

const membersOf = (union: Node) => union.Plans?.filter((node) => sideOf(node) === "Member") ?? []

/**
 * The origins of an expression such as `x.a`, which stands in the last node of `path`. An origin that the plan does not
 * tell is `""`.
 */
export const of = (text: string, path: Path, paths: Paths): ReadonlyArray<string> => {
  // The path to the node whose alias the expression names, such as `x`.
  const found = paths.get(namesOf(text)[0] ?? "") ?? []
  // If that node is in a union which the expression is outside of, the name stands for a column of the whole union.
  const at = found.findIndex((node) => isUnion(node) && !path.includes(node))
  const [union, named] = [found[at], found.at(-1)]
  // Goes on with some `outputs` of `node`, whose ancestors are `above`.
  const follow = (above: Path, node: Node, outputs: ReadonlyArray<string | undefined> = [""]) =>
    outputs.flatMap((output = "") => of(output, [...above, node], paths))
  if (union !== undefined) {
    // Only the branches of an `Append` or a `Merge Append` are followed. Any other union has unknown origins.
    const members = /Append/.test(union["Node Type"]) ? membersOf(union) : []
    const positions = members[0]?.Output?.flatMap((output, position) => (output === text ? position : [])) ?? []
    if (positions.length === 0) return [""]
    return members.flatMap((member) =>
      follow(
        found.slice(0, at + 1),
        member,
        positions.map((position) => member.Output?.[position])
      )
    )
  }
  if (named?.["Node Type"] !== "Subquery Scan") return [text]
  const child = childOf(named, "Subquery")
  return child === undefined ? [""] : follow(found, child, child.Output)
}
