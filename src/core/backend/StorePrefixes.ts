/** The prefixes of this process's stores, in the order in which they were first seen. */
import { perProcess } from "../model/perProcess.ts"

/** A program may make a store for each of its users. The stores of its modules come first. */
const mostPrefixes = 10_000

const known = perProcess("Stores/prefixes", () => ({ prefixes: new Set<string>(), lengths: new Set<number>() }))

export const all: ReadonlySet<string> = known.prefixes

export const add = (prefix: string): void => {
  if (prefix === "" || all.size >= mostPrefixes) return
  known.prefixes.add(prefix)
  known.lengths.add(prefix.length)
}

/** A prefix that the key begins with, if there is one. */
export const of = (key: string): string | undefined => {
  for (const length of known.lengths) if (all.has(key.slice(0, length))) return key.slice(0, length)
  return undefined
}
