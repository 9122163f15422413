/**
 * The prefixes of this process's stores. A store without a prefix can spell any key, so whoever chooses its keys could
 * read or overwrite another store's entries. Its keys are therefore checked against these.
 */
import * as Cause from "effect/Cause"
import * as StorePrefixes from "../../core/backend/StorePrefixes.ts"
import { shown } from "../../core/model/shown.ts"
import type { Fixed } from "./StoreKeys.ts"

/** The refusal of a key that belongs to another store. A read then goes without the cache. */
export class ForeignKey extends Cause.IllegalArgumentError {}

export const foreignKey = (owner: string): ForeignKey =>
  new ForeignKey(
    `a store without a prefix has got a key of ${owner}: give it a prefix of its own, or prefix: "" if it is meant to reach that store's entries`
  )

/**
 * Notes a store's prefix, and gives the function that makes its keys. Without a prefix, that throws on a key of another
 * store. An empty prefix is the choice of a user who means such keys.
 */
export const guarded = <K>(prefix: string | undefined, fix: (id: K) => Fixed<K>): ((id: K) => Fixed<K>) => {
  if (prefix !== undefined) {
    StorePrefixes.add(prefix)
    return fix
  }
  return (id) => {
    const fixed = fix(id)
    const taken = typeof fixed.key === "string" ? StorePrefixes.of(fixed.key) : undefined
    if (taken === undefined) return fixed
    throw foreignKey(`the store with the prefix ${shown(taken)}`)
  }
}
