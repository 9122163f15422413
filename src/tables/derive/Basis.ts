/**
 * The **basis** of a cached query plan is a hash of all in PostgreSQL's catalog that the plan may depend on. After DDL,
 * a plan is kept if its basis is the same. So after `alter table users add age int`, only the statements that use
 * `users` are planned again.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Reach } from "../catalog/Reach.ts"
import type { Relation } from "../catalog/Relations.ts"
import type { Listed } from "./Listed.ts"

/**
 * Hashes a value as JSON. It omits each column's `distinct`, the estimated number of its different values, which
 * changes without DDL, and only helps to choose among analyses that are all correct.
 */
const hashOf = (value: unknown) =>
  Sha256.hex(
    JSON.stringify(value, (key, part) =>
      part instanceof Set ? [...part] : key === "distinct" && typeof part === "number" ? undefined : part
    )
  )

/**
 * Gives the basis of a statement from its reach: all tables, views and functions that it may use. The returned function
 * is valid while the catalog, and the columns that the triggers record, stay the same.
 */
export const make = (catalog: Catalog, listed: Listed): ((reach: Reach) => string) => {
  const familyHashes = new Map<Relation, string>()
  // Loose columns have a collation under which different texts are equal. `recordedOf` gives the columns whose values
  // the cache's triggers record with each change.
  const describe = (one: Relation) => [one, catalog.isChild(one), catalog.looseColumnsOf(one), listed.recordedOf(one)]
  const hashOfFamily = (root: Relation) =>
    familyHashes.getOrInsertComputed(root, () => hashOf(catalog.familyOf(root).map(describe)))
  // `unnamed` changes with whatever a statement may depend on without naming it.
  const { extensions, schemas, unnamed } = catalog.answer
  return ({ hidden, relations, ...reach }) =>
    hashOf([
      [extensions, schemas, unnamed],
      reach,
      // `tagOf` hashes the versions of all that a word names. So it also shows if a word of the statement that named
      // nothing has come to name a table or a function.
      [...reach.words, ...reach.definitions].map((word) => catalog.tagOf(word)),
      // `hidden` has the tables that the statement may read although its plan does not show how.
      [relations, hidden].map((some) => Array.from(some, hashOfFamily))
    ])
}
