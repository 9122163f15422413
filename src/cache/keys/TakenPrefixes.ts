/**
 * The prefixes of this process's stores. A store without a prefix can spell any key, so whoever chooses its keys could
 * read or overwrite another store's entries. Its keys are therefore checked against these.
 */
import * as Cause from "effect/Cause"
import { perProcess } from "../../core/model/perProcess.ts"
import { shown } from "../../core/model/shown.ts"
import type { Fixed } from "./StoreKeys.ts"

/** A program may make a store for each of its users. The stores of its modules come first. */
const mostPrefixes = 10_000

export const prefixes = perProcess("Stores/prefixes", () => new Set<string>())
const lengths = perProcess("Stores/prefix lengths", () => new Set<number>())

/** The refusal of a key that belongs to another store. A read then goes without the cache. */
export class ForeignKey extends Cause.IllegalArgumentError {}

export const foreignKey = (owner: string): ForeignKey =>
  new ForeignKey(
    `a store without a prefix has got a key of ${owner}: give it a prefix of its own, or prefix: "" if it is meant to reach that store's entries`
  )

const prefixOf = (key: string): string | undefined => {
  for (const length of lengths) if (prefixes.has(key.slice(0, length))) return key.slice(0, length)
  return undefined
}

/**
 * Notes a store's prefix, and gives the function that makes its keys. Without a prefix, that throws on a key of another
 * store. An empty prefix is the choice of a user who means such keys.
 */
export const guarded = <K>(prefix: string | undefined, fix: (id: K) => Fixed<K>): ((id: K) => Fixed<K>) => {
  if (prefix !== undefined) {
    if (prefix !== "" && prefixes.size < mostPrefixes) {
      prefixes.add(prefix)
      lengths.add(prefix.length)
    }
    return fix
  }
  return (id) => {
    const fixed = fix(id)
    const taken = typeof fixed.key === "string" ? prefixOf(fixed.key) : undefined
    if (taken === undefined) return fixed
    throw foreignKey(`the store with the prefix ${shown(taken)}`)
  }
}
