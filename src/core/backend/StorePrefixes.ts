/** The key prefixes of all stores in this process, in the order of their first use, to detect overlaps. */
import { perProcess } from "../model/perProcess.ts"

/** The limit is for programs that make a store for each user. Stores that modules define come first, and so fit. */
const maxPrefixes = 10_000

export const all = perProcess("Stores/prefixes", () => new Set<string>())
const lengths = perProcess("Stores/prefix lengths", () => new Set<number>())

export const add = (prefix: string): void => {
  if (prefix === "" || all.size >= maxPrefixes) return
  all.add(prefix)
  lengths.add(prefix.length)
}

/** A prefix that the key begins with, if there is one. */
export const of = (key: string): string | undefined => {
  for (const length of lengths) if (all.has(key.slice(0, length))) return key.slice(0, length)
  return undefined
}
