/**
 * Copies a query's result as it arrives, since the program may go on to change its rows. The cache later reads the
 * values of a join column from the copy: if `todos.user_id` was 7 and 9, the result depends only on those two rows of
 * `users`. That saves a further query for them.
 */
import type { Output } from "./Recording.ts"

/** A larger result is not kept. It would mostly have too many values to track the joined rows one by one. */
const maxRows = 1000

/**
 * Whether a driver's parser for a column keeps the spelling of whole numbers and texts, which must match what triggers
 * record of changed rows. One sample decides: `"7"` may become `7` or `7n`, but not a date.
 */
export const isPlain = (parse: unknown): boolean => {
  try {
    return typeof parse !== "function" || String(parse("7")) === "7"
  } catch {
    return false
  }
}

/**
 * Copies a driver's rows, which are arrays or objects, or gives undefined if they are unusable. `isTrusted` says
 * whether the column at a position has the values that the server sent.
 *
 * The returned function gives each row's value in the column at position `at`, or undefined if those are uncertain.
 * `width` is the number of columns that the caller expects in a row, from the query's plan. If the rows have another
 * number, `at` may point at the wrong column: `select a.id, b.id, b.name` has a width of 3, but an object keeps only
 * one `id`, which moves `name` up. Without a `width`, only arrays are read, since they lose no column.
 */
export const of = (rows: unknown, isTrusted: (at: number) => boolean): Output | undefined => {
  if (!Array.isArray(rows) || rows.length > maxRows) return undefined
  const [first = []] = rows
  if (typeof first !== "object" || first === null) return undefined
  // An object lists a name such as "1" first, wherever its column stands, so the positions would be wrong.
  if (!Array.isArray(first) && /^\d+$/.test(Object.keys(first)[0] ?? "")) return undefined
  const kept = Array.from(rows, (row) => Object.values(row))
  return (at, width) =>
    (kept.length === 0 || kept[0]?.length === width || (width === undefined && Array.isArray(first))) && isTrusted(at)
      ? kept.map((row) => row[at])
      : undefined
}
