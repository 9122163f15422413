/**
 * Lets a writer read its own write when its table's change records (the triggers' log of changed rows) belong to
 * another cache, their owner. It invalidates their entries in this process's cache, and leaves the records for the
 * owner.
 *
 * That matters if the process is wrong, and its cache is in fact the owner, as can happen after a flush. The owner's
 * readers then use this very cache, and must see the write once the writer's call has returned.
 */
import * as Effect from "effect/Effect"
import type { QueryError } from "../../tables/connection/Session.ts"
import { unknownRows } from "../../tables/declare/TableTags.ts"
import type { CatalogWatch } from "../check/CatalogWatch.ts"
import { inOrder, prepare, type Target } from "./Apply.ts"
import type { Records } from "./Records.ts"

export interface Settings {
  readonly targets: ReadonlyArray<Target>
  readonly records: () => Records
  readonly watch: CatalogWatch
}

/** Applies the records of the transactions from the id `since` on. It gives the reason if the cache is down. */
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
