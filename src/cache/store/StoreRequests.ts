/** Makes a store's lookups into requests, which Effect batches. */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Option from "effect/Option"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as Result from "effect/Result"
import { groupOf } from "../../core/backend/Service.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import * as Callers from "../../core/runtime/Callers.ts"
import * as Watched from "../context/Watched.ts"

interface Get<K, A, E, R> extends Request.Request<Option.Option<A>, E, R> {
  readonly _tag: "effect-ghostdb/Get"
  // `owner` and `group` keep the requests of different stores and clients apart. Requests are equal if their members
  // are, and one request cache may hold those of all stores and clients.
  readonly owner: object
  readonly group: string
  readonly key: K
}

/** Lookups as requests: concurrent ones are sent to the cluster together, without duplicate keys. */
export const make = <Self, K, A, E, R>(
  tag: Context.Service<Self, GhostDBService>,
  getMany: (keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, Result.Result<Option.Option<A>, E>>, never, Self | R>
): ((key: K) => Effect.Effect<Option.Option<A>, E, Self | R>) => {
  type Lookup = Get<K, A, E, Self | R>
  const lookup = Request.tagged<Lookup>("effect-ghostdb/Get")
  const resolver = RequestResolver.makeGrouped<Lookup, string>({
    key: ({ request }) => {
      Watched.announceRequest()
      return request.group
    },
    resolver: (entries) =>
      Effect.map(getMany(entries.map(({ request }) => request.key)), (results) => {
        for (const entry of entries) {
          const result = results.get(entry.request.key)
          if (result === undefined) continue
          entry.completeUnsafe(Result.match(result, { onFailure: Exit.fail, onSuccess: Exit.succeed }))
        }
      }).pipe(Effect.provideContext(entries[0].context))
  })
  return (key) =>
    Effect.flatMap(Effect.zip(tag, Effect.context<never>()), ([db, context]) => {
      const group = groupOf(db, () => Callers.ofContext(context))
      return Effect.request(lookup({ owner: resolver, group, key }), resolver)
    })
}
