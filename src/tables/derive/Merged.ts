/**
 * Removes duplicates among the scans of a plan. A table with 100 partitions has 100 scans that all say "the rows where
 * `org = $1`", and one is enough to fill with each statement's values.
 */
import type { Scan } from "./Scans.ts"

export const of = (scans: ReadonlyArray<Scan>): ReadonlyArray<Scan> => {
  // The scans from which join keys are read. That query names each one's own partition, so none is a duplicate.
  const lookedUp = new Map<unknown, number>()
  const replacer = (field: string, value: unknown) => {
    if (field === "scan") return lookedUp.getOrInsert(value, lookedUp.size)
    // JSON would drop this function. Its result for a sample value tells which declaration it belongs to.
    return field === "where" && typeof value === "function" ? value([null]) : value
  }
  const fingerprints = scans.map((scan) => JSON.stringify({ ...scan, relation: undefined }, replacer))
  const seen = new Set<string | undefined>()
  return scans.filter((scan, at) => lookedUp.has(scan) || (!seen.has(fingerprints[at]) && seen.add(fingerprints[at])))
}
