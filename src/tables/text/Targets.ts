/**
 * Finds the tables that SQL or PL/pgSQL writes or locks by name, from keywords such as `insert into` and `update`. It
 * has no grammar, and in doubt reports too many. A transaction's reads of those tables must bypass the cache.
 */
import { codeOf } from "./Tokens.ts"
import * as Words from "./Words.ts"

export interface Target {
  /** Its name without a schema, as `Words.keyOf` spells it. */
  readonly name: string
  /**
   * Words that include the updated columns, which decide whether a foreign key passes the write on. It is empty for an
   * insert or a lock, and undefined if any column may change, or a row may be deleted.
   */
  readonly assigned: ReadonlySet<string> | undefined
}

/** The commands whose effects no target describes. `DO` runs a string, unless it follows `ON CONFLICT`. */
const otherCommand =
  /\b(?:execute|truncate|copy|create|alter|drop|refresh|grant|revoke|set_config|do(?!\s+(?:update|nothing)\b))\b|\b(?:set|reset)\s+(?:local|session|role)\b/i

const locksRows = /\bfor\s+(?:update|share|no\s+key|key\s+share)\b/i

const noColumns: ReadonlySet<string> = new Set()

/** The targets of a text, or undefined if it may change more than those. */
export const of = (text: string): ReadonlyArray<Target> | undefined => {
  const { hasEscapes, words } = Words.of(text)
  // Unicode escapes hide a name's spelling. With a backslash, where a string ends depends on the session's settings.
  if (hasEscapes || text.includes("\\") || otherCommand.test(codeOf(text))) return undefined
  // A word that is quoted or follows a dot is no keyword, and becomes `""` here.
  const keywords = words.map(({ isQuoted, qualifier, text }) => (isQuoted || qualifier !== undefined ? "" : text))
  /** The table's name after the keyword at this index, skipping `ONLY` and a schema. */
  const nameAfter = (keyword: number): string => {
    let at = keyword + (keywords[keyword + 1] === "only" ? 2 : 1)
    while (words[at + 1]?.qualifier !== undefined) at++
    return words[at]?.text ?? ""
  }
  /** The assignments of an update end at its `WHERE`, unless that may be a subquery's. */
  const assignedAfter = (update: number) => {
    const end = keywords.findIndex((word, at) => at > update && /^(?:where|select|values|table)$/.test(word))
    return new Set(words.slice(update, keywords[end] === "where" ? end : undefined).map(({ text }) => text))
  }
  const targets: Array<Target> = []
  let inserted = ""
  for (const [at, word] of keywords.entries()) {
    const [before, next] = [keywords[at - 1], keywords[at + 1]]
    if (word === "insert" && next === "into") {
      inserted = nameAfter(at + 1)
      targets.push({ name: inserted, assigned: noColumns })
    } else if ((word === "delete" && next === "from") || (word === "merge" && next === "into"))
      targets.push({ name: nameAfter(at + 1), assigned: undefined })
    else if (word !== "update" || before === "for" || (before === "key" && keywords[at - 2] === "no")) continue
    else if (next !== "set") targets.push({ name: nameAfter(at), assigned: assignedAfter(at) })
    // `ON CONFLICT DO UPDATE SET` updates the insert's table. The `UPDATE SET` of a `MERGE` has its target already.
    else if (before === "do") targets.push({ name: inserted, assigned: assignedAfter(at) })
  }
  // Code locks a row in order to read its latest value, which the cache may lack. So a lock counts as a write.
  if (locksRows.test(codeOf(text)))
    for (const { mayBeTable, text: name } of words) if (mayBeTable) targets.push({ name, assigned: noColumns })
  return targets
}
