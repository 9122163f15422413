/**
 * Triggers log a table's changed rows as **change records**. Whoever invalidates a record's entries deletes the record,
 * so only one cache can consume a table's records: their **owner**. This file serves a writer whose process uses
 * another cache. It reads the records, invalidates their entries in this process's cache, and leaves the records for
 * the owner.
 *
 * That matters when the process only believes that the owner is another cache, as can happen after a flush. The owner's
 * readers then use this very cache, and must see the write once the writer's call has returned.
 */
import * as Effect from "effect/Effect"
import type { QueryError } from "../../tables/connection/Session.ts"
import { unknownRows } from "../../tables/declare/TableTags.ts"
import type { CatalogWatch } from "../check/CatalogWatch.ts"
import { inOrder, prepare, type Target } from "./Apply.ts"
import type { Records } from "./Records.ts"

export interface Settings {
  /** Each rule, which maps a table's changed rows to cache entries, with the back end that holds those entries. */
  readonly targets: ReadonlyArray<Target>
  readonly records: () => Records
  readonly watch: CatalogWatch
}

/**
 * Invalidates the entries for the unowned records of the transactions from the id `since` on. It gives the outage's
 * message if the cache is down, and otherwise undefined.
 */
export const apply = Effect.fnUntraced(function* (
  { records, targets, watch }: Settings,
  since: number
): Effect.fn.Return<string | undefined, QueryError> {
  const { unowned } = watch.current().ownerStatus
  const found = yield* records().read(unowned, since)
  const changes = targets
    .filter(({ rule }) => unowned.includes(rule.name))
    .map((target) => ({
      target,
      // If the records were too many to read, the whole table is invalidated.
      rows: found?.flatMap(({ rows, rule }) => (rule === target.rule.name ? rows : [])) ?? [unknownRows]
    }))
  let reason: string | undefined
  yield* inOrder(yield* prepare(changes.filter(({ rows }) => rows.length > 0)), ([, applying]) =>
    Effect.map(applying, ({ outage }) => {
      reason ??= outage?.message
      return outage === undefined
    })
  )
  return reason
})
