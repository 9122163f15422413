/** Finds a stored text that a plan casts to a time. If that text is `now` or `today`, the result changes without a write. */
import { type Node, textsOf, treeOf } from "./Nodes.ts"

/** Matches a string, a name, a parenthesis with the call before it or the cast after it, or an operator. */
const token =
  /'[^']*'|"[^"]*"|\w*\(|\)(?:::(?:time(?:stamp)?|date|(?:ts|tstz|date)(?:multi)?range)\b)?| AT TIME ZONE | [^\w\s'"()]+ |\w+/g

/** The functions and operators that may take a text, and give none. */
const givesNoText = /^(?:(?:date_\w+|timezone|to_date|to_timestamp|make_\w+)\(| (?:AT TIME ZONE|[-+*=<>]|<>|<=|>=) )$/

/** `columns` are the names of the text columns of its tables. A member of a JSON value counts as such a text too. */
export const hasOne = (root: Node, columns: ReadonlySet<string>): boolean =>
  treeOf(root)
    .flatMap((node) => [...textsOf(node), ...(node.Output ?? [])])
    .some((text) => {
      const open: Array<{ hasText: boolean; isOther: boolean }> = []
      for (const { 0: part, index } of text.matchAll(token)) {
        const closed = part.startsWith(")") ? open.pop() : undefined
        const isText = closed?.hasText === true && !closed.isOther
        if (isText && part !== ")") return true
        if (part.endsWith("(")) open.push({ hasText: false, isOther: false })
        const inner = open.at(-1)
        if (inner === undefined) continue
        const isColumn = columns.has(part.replace(/^"|"$/g, "")) && !text.startsWith("::", index - 2)
        inner.hasText ||= isText || (isColumn && text[index + part.length] !== ".") || /^ [-#]>> $/.test(part)
        inner.isOther ||= givesNoText.test(part)
      }
      return false
    })
