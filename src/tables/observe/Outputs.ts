/**
 * Copies the columns of a query's result as it arrives, since the program may go on to change its rows. The values of a
 * join column later tell which rows of the joined table the result depends on, without a further query.
 */
import type { Output } from "./Recording.ts"

/** A larger result is not kept. Its values would mostly be too many to name rows by. */
const maxRows = 1000

/** Whether a driver's parser leaves a whole number and a text as they are. */
export const isPlain = (parse: unknown): boolean => {
  try {
    return typeof parse !== "function" || String(parse("7")) === "7"
  } catch {
    return false
  }
}

/** Copies a driver's rows. `isTrusted` says whether the column at a position has the values that the server sent. */
export const of = (rows: unknown, isTrusted: (at: number) => boolean): Output | undefined => {
  if (!Array.isArray(rows) || rows.length > maxRows) return undefined
  const [first = []] = rows
  if (typeof first !== "object" || first === null) return undefined
  // Positions are unreliable if a column has a name such as "1", which an object lists first, or if two share a name.
  if (!Array.isArray(first) && /^\d+$/.test(Object.keys(first)[0] ?? "")) return undefined
  const kept = Array.from(rows, (row) => Object.values(row))
  return (at, width) =>
    (kept.length === 0 || kept[0]?.length === width || (width === undefined && Array.isArray(first))) && isTrusted(at)
      ? kept.map((row) => row[at])
      : undefined
}
