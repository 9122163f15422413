/**
 * Tells the statements that may write from those that only read, by their words. Each doubt counts as a write, which
 * costs one query.
 */

/** The first word, after any parentheses and comments. It does not match behind a nested comment. */
const firstWord = /^(?:[\s(]|--[^\n\r]*[\n\r]|\/\*(?:(?!\*\/|\/\*).)*\*\/)*([a-z]+)/is

const readers = ["select", "values", "table", "show", "with"]

/** A word before a parenthesis, as a called function's name is. */
const calls = /(?<![\p{L}\p{N}_$])[\p{L}\p{N}_$]+(?="?\s*\()/gu

/**
 * An expression for a JSON array of the names of the functions that may write. PostgreSQL lets only volatile ones do
 * that. Its own functions have lower ids, and those of extensions in C are mostly generators of ids.
 */
export const functions = `(select coalesce(json_agg(distinct proname), '[]')::text from pg_proc
  where oid >= 16384 and provolatile = 'v' and prorettype <> 'trigger'::regtype
    and prolang not in (select oid from pg_language where lanname in ('c', 'internal')))`

const calledIn = (text: string): ReadonlyArray<string> => text.toLowerCase().match(calls) ?? []

/** The words by which {@link mayWrite} knows the functions in that array. */
export const wordsOf = (json: string): ReadonlySet<string> => {
  const names: ReadonlyArray<string> = JSON.parse(json)
  return new Set(names.flatMap((name) => calledIn(`${name}(`)))
}

export const mayWrite = (text: string, functions: ReadonlySet<string>): boolean => {
  const first = firstWord.exec(text)?.[1]?.toLowerCase() ?? ""
  if (!readers.includes(first) || /;\s*[^\s;]/.test(text)) return true
  // Only a WITH at the top of a statement can have a write in it.
  if (first === "with" && /\b(?:insert|update|delete|merge)\b/i.test(text)) return true
  return functions.size > 0 && calledIn(text).some((word) => functions.has(word))
}

/**
 * Whether a statement may outdate what the layer has read from the catalog. It may make a function that writes, or take
 * a partition or a column from a declared table, which fires no trigger.
 */
export const changesCatalog = (text: string): boolean =>
  /\b(?:(?:create|replace|alter)\s+function|drop\s+table)\b/i.test(text) ||
  (/\balter\s+table\b/i.test(text) && /\b(?:detach|drop|rename)\b/i.test(text))
