/**
 * Keeps a process from deleting or postponing change records (the triggers' log of changed rows) that another cache
 * needs. Each table's queue of records is owned by one cache, and this process's cache may have lost it while the
 * process was paused.
 *
 * The epoch is a fencing token: a number in the database that grows with each change of an owner. Each write compares
 * it with the epoch that the process knows, in the same query. If they are equal, the records were committed before any
 * other cache became the owner. Before its first delete, an owner also announces in the database that it deletes
 * records, so the next owner invalidates their table. Leasing a record needs no such check: a lease that outlasts a
 * change of the owner only delays the new owner.
 */
import * as Effect from "effect/Effect"
import type { Query, QueryError } from "../../tables/connection/Session.ts"
import { type CatalogWatch, derived } from "../check/CatalogWatch.ts"
import type { FencedWrite } from "./QueryGuards.ts"
import type { Records } from "./Records.ts"

/**
 * Fences the writes of `records`: each leaves out other caches' queues, and is repeated if the epoch has changed. A
 * record's `rule` names its queue.
 */
export const around = (records: () => Records, watch: CatalogWatch): (() => Records) => {
  const write = Effect.fnUntraced(function* <A extends { readonly rule: string }>(
    all: ReadonlyArray<A>,
    send: (own: ReadonlyArray<A>) => Query<FencedWrite>
  ): Effect.fn.Return<FencedWrite, QueryError> {
    while (true) {
      const { epoch, unowned, unannounced } = watch.current().ownerStatus
      const own = all.filter(({ rule }) => !unowned.includes(rule))
      if (own.length === 0) return { count: 0, epoch }
      const toAnnounce = unannounced.filter((queue) => own.some(({ rule }) => rule === queue))
      if (toAnnounce.length > 0) yield* watch.checkAndAnnounce(toAnnounce)
      else {
        const result = yield* send(own)
        if (result.epoch === epoch) return result
        yield* watch.checkEpoch(result.epoch)
      }
    }
  })
  const writes: Pick<Records, "remove" | "update"> = {
    remove: (keys) => write(keys, (own) => records().remove(own)),
    update: (updates) => write(updates, (own) => records().update(own))
  }
  // An outbox without an ownership table has no epoch.
  return derived(watch, ({ ownerStatus }) =>
    ownerStatus.epoch === undefined ? records() : { ...records(), ...writes }
  )
}
