/**
 * The columns that the user declares with the kind `"secret"` in `Outbox.table`, such as a token. The trigger hashes
 * their values, so its record of a changed row holds no secret, nor do the cache's tags. To a process that does not
 * know this kind, the hash looks like the value of a text column with another name. That name is a stored format.
 */

/**
 * A column's name in records and tags. A secret column is named `sha256(column)`, since the triggers of another
 * declaration may record its plain values under the plain name.
 */
export const recordedName = (column: string, kind: string | undefined): string =>
  kind === "secret" ? `sha256(${column})` : column

/** An expression for the hash of a text, which is the same in every encoding of the database. */
export const hashed = (text: string): string => `encode(sha256(convert_to(${text}, 'UTF8')), 'hex')`

/** Matches the last word of a column's name that only describes a secret, as in `token_type`. */
const aboutSecret = /^(?:id|uuid|type|kind|name|label|status|state|scope|version|count|at)$/

/**
 * Whether a column's name suggests secrets although its kind is not `"secret"`. Integer columns never count, since they
 * hold counts or references, as `token_count` does.
 */
export const isExposed = (column: string, kind: string): boolean => {
  const words = (column.match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])/g) ?? []).map((word) => word.toLowerCase())
  return (
    (kind === "text" || kind === "uuid") &&
    words.some((word) => /(?:token|secret|password)(?:s|key|hash)?$/.test(word)) &&
    !aboutSecret.test(words.at(-1) ?? "")
  )
}
