/**
 * Tells statements that may write from statements that only read, by their words. An uncertain statement counts as a
 * write, which costs one query.
 */

/** Matches a statement's first word, after any parentheses and comments. It fails to match after a nested comment. */
const firstWord = /^(?:[\s(]|--[^\n\r]*[\n\r]|\/\*(?:(?!\*\/|\/\*).)*\*\/)*([a-z]+)/is

/**
 * A statement's first word in lower case, or the empty text if the word is uncertain, and the rest of the statement.
 */
export const firstWordOf = (text: string): readonly [word: string, rest: string] => {
  const [start = "", word = ""] = firstWord.exec(text) ?? []
  return [word.toLowerCase(), text.slice(start.length)]
}

/** The first words of statements that write only if they contain a write, as a `WITH` can. */
const wrappers = ["with", "explain", "copy"]

/**
 * The first words of statements that change no rows: they read, or concern the session, its cursors and its savepoints.
 */
const readers = [
  ...["select", "values", "table", "show", ...wrappers],
  ...["set", "reset", "discard", "deallocate", "lock", "listen", "unlisten", "notify"],
  ...["declare", "fetch", "move", "close", "savepoint", "release"]
]

/** A word before a parenthesis, as a called function's name is. */
const calls = /(?<![\p{L}\p{N}_$])[\p{L}\p{N}_$]+(?="?\s*\()/gu

/**
 * An expression for a JSON array of the names of the functions that may write. PostgreSQL lets only volatile functions
 * write. Its own functions, which have lower ids, are left out. So are the functions of extensions in C, which are
 * mostly generators of ids.
 */
export const functions = `(select coalesce(json_agg(distinct proname), '[]')::text from pg_proc
  where oid >= 16384 and provolatile = 'v' and prorettype <> 'trigger'::regtype
    and prolang not in (select oid from pg_language where lanname in ('c', 'internal')))`

const calledIn = (text: string): ReadonlyArray<string> => text.toLowerCase().match(calls) ?? []

/** The words by which {@link mayWrite} recognizes the functions in the JSON array of {@link functions}. */
export const wordsOf = (json: string): ReadonlySet<string> => {
  const names: ReadonlyArray<string> = JSON.parse(json)
  return new Set(names.flatMap((name) => calledIn(`${name}(`)))
}

export const mayWrite = (text: string, functions: ReadonlySet<string>): boolean => {
  const [first] = firstWordOf(text)
  if (!readers.includes(first) || /;\s*[^\s;]/.test(text)) return true
  if (wrappers.includes(first) && /\b(?:insert|update|delete|merge|execute)\b/i.test(text)) return true
  if (first === "copy" && !/\bto\s+stdout\b/i.test(text)) return true
  return functions.size > 0 && calledIn(text).some((word) => functions.has(word))
}

/**
 * Whether a statement may outdate what the layer has read from the catalog. It may make a function that writes, or take
 * a partition or a column from a declared table, which fires no trigger.
 */
export const changesCatalog = (text: string): boolean =>
  /\b(?:(?:create|replace|alter)\s+function|drop\s+table)\b/i.test(text) ||
  (/\balter\s+table\b/i.test(text) && /\b(?:detach|drop|rename)\b/i.test(text))
