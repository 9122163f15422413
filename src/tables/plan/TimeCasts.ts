/** Finds a text that a plan casts to a time. If that text is `now` or `today`, the result changes without a write. */
import { isUnion, type Node, textsOf, treeOf } from "./Nodes.ts"

/** Matches a string, a name, a parenthesis with the call before it or the cast after it, or an operator. */
const token =
  /'[^']*'|"[^"]*"|\w*\(|\)(?:::(?:time(?:stamp)?|date|(?:ts|tstz|date)(?:multi)?range)\b)?| AT TIME ZONE | [^\w\s'"()]+ |\w+/g

/** The functions and operators that may take a text, and give none. */
const givesNoText = /^(?:(?:date_\w+|timezone|to_date|to_timestamp|make_\w+)\(| (?:AT TIME ZONE|[-+*=<>]|<>|<=|>=) )$/

export const expressionsOf = (root: Node): ReadonlyArray<string> =>
  treeOf(root).flatMap((node) => [...textsOf(node), ...(node.Output ?? [])])

/** `isSource` says whether the token at an index of an expression may be such a text. A member of a JSON value may. */
const hasCast = (root: Node, isSource: (part: string, index: number, text: string) => boolean): boolean =>
  expressionsOf(root).some((text) => {
    const open: Array<{ hasText: boolean; isOther: boolean }> = []
    for (const { 0: part, index } of text.matchAll(token)) {
      const closed = part.startsWith(")") ? open.pop() : undefined
      const isText = closed?.hasText === true && !closed.isOther
      if (isText && part !== ")") return true
      if (part.endsWith("(")) open.push({ hasText: false, isOther: false })
      const inner = open.at(-1)
      if (inner === undefined) continue
      inner.hasText ||= isText || isSource(part, index, text) || /^ [-#]>> $/.test(part)
      inner.isOther ||= givesNoText.test(part)
    }
    return false
  })

/** What a statement reads if it casts a stored text, in the words of a message. */
export const stored = "a stored text as a time, such as 'now'"

/** Whether it casts a stored text. `columns` are the names of the text columns of its tables. */
export const hasOne = (root: Node, columns: ReadonlySet<string>): boolean =>
  hasCast(
    root,
    (part, index, text) =>
      columns.has(part.replace(/^"|"$/g, "")) && !text.startsWith("::", index - 2) && text[index + part.length] !== "."
  )

/** Whether a node may give a parameter or a constant under the name of a column. */
const renames = (node: Node): boolean =>
  isUnion(node) ||
  node["Subplan Name"] !== undefined ||
  (node["Node Type"].endsWith(" Scan") && node["Relation Name"] === undefined)

/** Whether it may cast a text that a parameter or a constant has given. */
export const hasOneOfGiven = (root: Node): boolean => {
  const isAny = treeOf(root).some(renames)
  return hasCast(root, (part, index, text) => isAny || part.startsWith("'") || text[index - 1] === "$")
}

/** Matches a cast to any other type than these, such as a domain or a row, which may hold a time. */
const unknownCast =
  /\)::(?!(?:text|character|bpchar|name|citext|jsonb?|uuid|boolean|smallint|integer|bigint|numeric|real|double|interval|regconfig|tsquery|time|timestamp|date)\b)/

export const hasUnknownCast = (root: Node): boolean => expressionsOf(root).some((text) => unknownCast.test(text))
