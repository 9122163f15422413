/** Finds a text that a plan casts to a time. If that text is `now` or `today`, the result changes without a write. */
import { isUnion, type Node, textsOf, treeOf } from "./Nodes.ts"

/** Matches a string, a name, a parenthesis with the call before it or the cast after it, or an operator. */
const token =
  /'[^']*'|"[^"]*"|\w*\(|\)(?:::(?:time(?:stamp)?|date|(?:ts|tstz|date)(?:multi)?range)\b)?| AT TIME ZONE | [^\w\s'"()]+ |\w+/g

/** The functions and operators that may take a text, but never return one, so that a cast of their result is safe. */
const givesNoText = /^(?:(?:date_\w+|timezone|to_date|to_timestamp|make_\w+)\(| (?:AT TIME ZONE|[-+*=<>]|<>|<=|>=) )$/

export const expressionsOf = (root: Node): ReadonlyArray<string> =>
  treeOf(root).flatMap((node) => [...textsOf(node), ...(node.Output ?? [])])

/**
 * Whether a text is cast to a time. `isSource` says whether the token `part`, at `index` of the expression `text`, may
 * be such a text. The JSON operators `->>` and `#>>` always give one. In `(lower(note))::date`, the text `note` passes
 * outwards through each closing parenthesis, and is found at `)::date`. In `(to_date(note, …))::timestamp`, it stops.
 */
const hasCast = (root: Node, isSource: (part: string, index: number, text: string) => boolean): boolean =>
  expressionsOf(root).some((text) => {
    // For each open parenthesis: whether such a text is inside, and whether a call or operator makes it a non-text.
    const open: Array<{ hasText: boolean; givesOther: boolean }> = []
    for (const { 0: part, index } of text.matchAll(token)) {
      const closed = part.startsWith(")") ? open.pop() : undefined
      const isText = closed?.hasText === true && !closed.givesOther
      // A closing token that is more than `)` has a cast to a time.
      if (isText && part !== ")") return true
      if (part.endsWith("(")) open.push({ hasText: false, givesOther: false })
      const inner = open.at(-1)
      if (inner === undefined) continue
      inner.hasText ||= isText || isSource(part, index, text) || /^ [-#]>> $/.test(part)
      inner.givesOther ||= givesNoText.test(part)
    }
    return false
  })

/** For a message, what a statement reads if it casts a stored text. */
export const stored = "a stored text as a time, such as 'now'"

/**
 * Whether a plan casts a stored text to a time. `columns` are the names of the text columns of its tables. Such a name
 * does not count after `::`, where it is a type, or before a dot, where it is a table or a schema.
 */
export const castsStoredText = (root: Node, columns: ReadonlySet<string>): boolean =>
  hasCast(
    root,
    (part, index, text) =>
      columns.has(part.replace(/^"|"$/g, "")) && !text.startsWith("::", index - 2) && text[index + part.length] !== "."
  )

/** Whether a node may give a parameter or a constant a column's name, as a union, a subquery or `VALUES` can. */
const renames = (node: Node): boolean =>
  isUnion(node) ||
  node["Subplan Name"] !== undefined ||
  (node["Node Type"].endsWith(" Scan") && node["Relation Name"] === undefined)

/** Whether a plan may cast the text of a parameter or a constant to a time. */
export const castsParameterOrConstant = (root: Node): boolean => {
  // A constant begins with `'`, and a parameter follows `$`. If a node renames them, any token may stand for one.
  const isRenamed = treeOf(root).some(renames)
  return hasCast(root, (part, index, text) => isRenamed || part.startsWith("'") || text[index - 1] === "$")
}

/** Matches a cast to any other type than these, such as a domain or a row, which may hold a time. */
const unknownCast =
  /\)::(?!(?:text|character|bpchar|name|citext|jsonb?|uuid|boolean|smallint|integer|bigint|numeric|real|double|interval|regconfig|tsquery|time|timestamp|date)\b)/

export const hasUnknownCast = (root: Node): boolean => expressionsOf(root).some((text) => unknownCast.test(text))
