/**
 * Finds the session changes, such as `SET ROLE` or `CREATE TEMP TABLE`, in the code of a function, a procedure or a
 * `DO` block. They outlast the transaction, and may make a connection answer differently from the rest of its pool,
 * which stops caching for that pool. So each change has its setting's name if possible: a harmless one, such as a
 * timeout, then costs no hits. `SessionChanges.of` reads one plain statement, so this file splits code into those.
 */
import * as SessionChanges from "./SessionChanges.ts"
import { codeOf, scan, split } from "./Tokens.ts"
import { firstWordOf } from "./WriteDetection.ts"

/**
 * Gives `code`, a text of the same length with fillers for comments, strings and quoted names, and the contents of the
 * `strings`. A string `isContinuation` if it follows `||`, and so cannot be the beginning of a dynamic statement.
 */
const masked = (text: string) => {
  const strings: Array<{ content: string; readonly isContinuation: boolean }> = []
  let code = ""
  scan(text, (open, start, end) => {
    const [before, last] = [text.slice(code.length, start), strings.at(-1)]
    const isString = /['$]$/.test(open)
    const content = text.slice(start + open.length, end - (open.endsWith("$") ? open.length : 1))
    // A doubled quote ends one token and begins the next.
    if (open === "'" && before === "" && code.endsWith("'") && last !== undefined) last.content += `'${content}`
    else if (isString) strings.push({ content, isContinuation: before.trimEnd().endsWith("||") })
    code += before + (isString ? "'" : open === "--" || open === "/*" ? " " : "_").repeat(end - start)
  })
  return { code: code + text.slice(code.length), strings }
}

/** Matches up to a command, which may follow keywords of PL/pgSQL. The `SET` of an `UPDATE` begins no command. */
const beforeCommand =
  /(?:^|\b(?:begin|atomic|then|else|loop)\b)\s*(?=(?:set|reset|create|alter|drop|grant|revoke|comment|do)\s)/i

const ddlKeywords = new Set(["create", "alter", "drop", "grant", "revoke", "comment"])

/**
 * Whether a statement, whose first word is `word`, is DDL that names routines without running them. The creation of a
 * table or of something temporary does not count, since it may run a query or change the session.
 */
const isDefinition = (word: string, text: string): boolean =>
  ddlKeywords.has(word) && !/^\s*create\s+(?:\w+\s+){0,3}?(?:table|temp|temporary)\s/i.test(codeOf(text))

const dynamic = /\bexecute\b(?!\s+(?:function|procedure|on)\b)/i

/** In code with `EXECUTE`, a string that matches this is taken for a statement. */
const executable = /^\s*(?:set|reset|select|call|create|do)\s/i

/** The code of a `DO` block. */
const bodyOf = (block: string): string =>
  masked(block)
    .strings.map(({ content }) => content)
    .join(";")

/**
 * The statements that a routine's code may run. Any other part, such as the condition of an `IF`, may still call a
 * function like `set_config`, and so is made a statement by a `PERFORM` in front.
 */
const statementsOf = (source: string): ReadonlyArray<string> => {
  const isDynamic = dynamic.test(codeOf(source))
  return split(source).flatMap((part) => {
    const { code, strings } = masked(part)
    const found = beforeCommand.exec(code)
    const text = found === null ? `perform ${part}` : part.slice(found.index + found[0].length)
    const word = firstWordOf(text)
    if (word === "do") return statementsOf(bodyOf(text))
    const conditions = found === null ? [] : [`perform ${part.slice(0, found.index)}`]
    if (isDefinition(word, text) || /^set\s+local\b/i.test(text)) return conditions
    const executed = strings.filter(
      ({ content, isContinuation }) => isDynamic && !isContinuation && executable.test(content)
    )
    return [...conditions, text, ...executed.flatMap(({ content }) => statementsOf(content))]
  })
}

/** The changes of the `RESET`s at the end of some code, if no branch and no early exit can skip them. */
const lastChangesOf = (source: string): ReadonlyArray<SessionChanges.Change> => {
  if (/\b(?:return|exit|exception\s+when)\b/i.test(codeOf(source))) return []
  const parts = split(source)
  const from = parts.findLastIndex((part) => !/^\s*(?:reset\s.*|end\s*|)$/is.test(codeOf(part))) + 1
  return parts.slice(from).flatMap((part) => SessionChanges.of(part, []).changes)
}

/** What some code may change, apart from the settings that it resets at its end. */
export const changesOf = (source: string): ReadonlyArray<SessionChanges.Change> => {
  const reset = lastChangesOf(source).map((change) => change._tag === "Reset" && change.name)
  return statementsOf(source)
    .flatMap((text) => SessionChanges.of(text, []).changes)
    .filter((change) => change._tag !== "Set" || !(change.isLocal || reset.includes(change.name)))
}

/** What the code that a statement runs may change: its own as a `DO` block, and that of the routines which it calls. */
export const ofStatement = (
  text: string,
  changesByRoutinesIn: (text: string) => ReadonlyArray<SessionChanges.Change>,
  word = firstWordOf(text)
): ReadonlyArray<SessionChanges.Change> => {
  if (word !== "do") return isDefinition(word, text) ? [] : changesByRoutinesIn(text)
  const body = bodyOf(text)
  return [...changesOf(body), ...changesByRoutinesIn(statementsOf(body).join("\n;"))]
}
