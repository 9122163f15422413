/**
 * Tells statements that may write from statements that only read, by their words. An uncertain statement counts as a
 * write, which only costs a needless query for the changes that the cache must invalidate.
 */
import { codeOf, commentEnd } from "./Tokens.ts"

const nextWord = /[\s(]*([a-z]*)/iy

/** A statement's first word in lower case, after any parentheses and comments. It is empty if there is no such word. */
export const firstWordOf = (text: string): string => {
  for (let at = 0; ;) {
    nextWord.lastIndex = at
    const word = nextWord.exec(text)?.[1] ?? ""
    if (word !== "") return word.toLowerCase()
    at = commentEnd(text, nextWord.lastIndex)
    if (at === nextWord.lastIndex) return ""
  }
}

/** The first words of statements that write only if they contain a write, as a `WITH` can. */
const wrappers = ["with", "explain", "copy"]

/** The first words of statements that change no rows: they read, or concern the session, cursors or savepoints. */
const readers = [
  ...["select", "values", "table", "show", ...wrappers],
  ...["set", "reset", "discard", "deallocate", "lock", "listen", "unlisten", "notify"],
  ...["declare", "fetch", "move", "close", "savepoint", "release"]
]

/** Matches at a parenthesis, and captures the word before it, as a called function's name is. */
const call = /(?<=([\p{L}\p{N}_$]+)"?\s*)/uy

/**
 * An expression for a JSON array of the names of the functions that may write. PostgreSQL lets only volatile functions
 * write. Its own functions, which have lower ids, are left out. So are the functions of extensions in C, which are
 * mostly generators of ids, and those that run the outbox's own queries.
 */
export const writingFunctionsSql = `(select coalesce(json_agg(distinct proname), '[]')::text from pg_proc
  where oid >= 16384 and provolatile = 'v' and prorettype <> 'trigger'::regtype and not proname ^@ 'ghostdb_queries_'
    and prolang not in (select oid from pg_language where lanname in ('c', 'internal')))`

/** The words before parentheses, in lower case. Each read passes here, so it looks only at the parentheses. */
const calledIn = (text: string): ReadonlyArray<string> => {
  const words: Array<string> = []
  for (let at = text.indexOf("("); at >= 0; at = text.indexOf("(", at + 1)) {
    call.lastIndex = at
    const word = call.exec(text)?.[1]
    if (word !== undefined) words.push(word.toLowerCase())
  }
  return words
}

/** The words by which {@link mayWrite} recognizes the functions in the JSON array of {@link writingFunctionsSql}. */
export const wordsOf = (json: string): ReadonlySet<string> => {
  const names: ReadonlyArray<string> = JSON.parse(json)
  return new Set(names.flatMap((name) => calledIn(`${name}(`)))
}

const furtherStatement = /;\s*[^\s;]/

/** Matches a word that writes, but not the `FOR UPDATE` that locks rows. */
const writingWord = /\b(?:insert|(?<!\bfor (?:no key )?)update|delete|merge|execute)\b/i

/**
 * Whether a pattern matches outside a text's strings and comments. With a backslash they count too, since where a
 * string ends then depends on the session's settings.
 */
const isInCode = (pattern: RegExp, text: string): boolean =>
  pattern.test(text) && (text.includes("\\") || pattern.test(codeOf(text)))

export const mayWrite = (text: string, functions: ReadonlySet<string>): boolean => {
  const first = firstWordOf(text)
  if (!readers.includes(first) || (text.includes(";") && isInCode(furtherStatement, text))) return true
  if (wrappers.includes(first) && isInCode(writingWord, text)) return true
  if (first === "copy" && !/\bto\s+stdout\b/i.test(text)) return true
  return functions.size > 0 && calledIn(text).some((word) => functions.has(word))
}

/**
 * Whether a statement may outdate what the outbox has read from the catalog. It may make a function that writes, or
 * take a partition or a column from a watched table, which fires no trigger.
 */
export const changesCatalog = (text: string): boolean =>
  /\b(?:(?:create|replace|alter)\s+function|drop\s+table)\b/i.test(text) ||
  (/\balter\s+table\b/i.test(text) && /\b(?:detach|drop|rename)\b/i.test(text))
