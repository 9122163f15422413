/**
 * Removes duplicates among the scans of a plan. A table with 100 partitions has 100 scans that all say "the rows where
 * `org = $1`", and one is enough to fill with each statement's values.
 */
import type { Scan } from "./Scans.ts"

export const of = (scans: ReadonlyArray<Scan>): ReadonlyArray<Scan> => {
  // A key lookup queries these scans by their own relations, so none stands for another.
  const lookedUp = new Map<unknown, number>()
  const describe = (field: string, value: unknown) => {
    if (field === "scan") return lookedUp.getOrInsert(value, lookedUp.size)
    // The rows of any value tell by which declaration a column narrows.
    return field === "where" && typeof value === "function" ? value([null]) : value
  }
  const keys = scans.map((scan) => JSON.stringify({ ...scan, relation: undefined }, describe))
  const seen = new Set<string | undefined>()
  return scans.filter((scan, at) => lookedUp.has(scan) || (!seen.has(keys[at]) && seen.add(keys[at])))
}
