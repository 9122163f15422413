/**
 * Rewrites a query into an equivalent one whose `EXPLAIN` output shows more of what it reads. The plan tells which
 * rows a cached result depends on. The rewritten text is only planned, and never run.
 */
import * as Tokens from "./Tokens.ts"

export const alias = "ghostdb_subquery"

/**
 * A plan's output also has the sort columns that the statement does not select. Wrapped in a subquery, the statement
 * gets one more node, whose output has just the selected columns.
 */
export const asSubquery = (text: string): string => `select * from (${text}\n) as ${alias}`

/** A text of the same length, with blanks for its comments and a filler for its strings and quoted names. */
const masked = (text: string): string => {
  let code = ""
  Tokens.scan(text, (open, start, end) => {
    code += text.slice(code.length, start) + (open === "--" || open === "/*" ? " " : "_").repeat(end - start)
  })
  return code + text.slice(code.length)
}

const beforeQuery = String.raw`\s*\((?=\s*(?:select|with)\b)`

const bracket = new RegExp(
  String.raw`(?<![\w$.\x80-\uffff])(?:(?<exists>exists)\s*\(|(?<not>not\s+)?(?<isIn>in)${beforeQuery}|(?<any>any|some)${beforeQuery})|[()]`,
  "gi"
)

/**
 * Turns `x in (select …)` into `x = any (array(select …))`, and adds `offset 0` to each `EXISTS`. Before PostgreSQL 17,
 * a plan does not print the comparison (the test) of an `IN` or a hashed `EXISTS`, and no setting stops hashing. It
 * does print a comparison with an array, and never hashes an `EXISTS` with an offset.
 */
export const withPrintedTests = (text: string): { readonly text: string; readonly hasIn: boolean } => {
  const closers: Array<string> = []
  let [result, at, hasIn] = ["", 0, false]
  for (const { 0: token, groups = {}, index } of masked(text).matchAll(bracket)) {
    const { any, exists, isIn, not } = groups
    result += text.slice(at, index)
    at = index + token.length
    if (token === ")") result += closers.pop() ?? token
    else if (exists !== undefined) {
      result += "exists (select from ("
      closers.push(`) as ${alias} offset 0)`)
    } else if (isIn !== undefined || any !== undefined) {
      hasIn = true
      result += ` ${any ?? (not === undefined ? "= any" : "<> all")} (array(`
      closers.push("))")
    } else {
      result += token
      closers.push(")")
    }
  }
  return { text: result + text.slice(at), hasIn }
}
