/** Makes a store's lookups into requests, which Effect batches. */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import * as Result from "effect/Result"
import { groupOf } from "../../core/backend/Service.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import * as CallerIdentity from "../../core/runtime/CallerIdentity.ts"
import * as Watched from "../context/Watched.ts"

interface Get<K, A, E, R> extends Request.Request<Option.Option<A>, E, R> {
  readonly _tag: "effect-ghostdb/Get"
  // `owner` and `group` keep the requests of different stores and clients apart. Requests are equal if their members
  // are, and one request cache may hold those of all stores and clients.
  readonly owner: object
  readonly group: string
  readonly key: K
}

/** Concurrent requests are sent together, without duplicate keys. Each further request of a key gets a `copy`. */
export const make = <Self, K, A, E, R>(
  tag: Context.Service<Self, GhostDBService>,
  getMany: (keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, Result.Result<Option.Option<A>, E>>, never, Self | R>,
  copy: (value: A) => A
): ((key: K) => Effect.Effect<Option.Option<A>, E, Self | R>) => {
  type Lookup = Get<K, A, E, Self | R>
  const lookup = Request.tagged<Lookup>("effect-ghostdb/Get")
  const resolver = RequestResolver.makeGrouped<Lookup, string>({
    key: ({ request }) => {
      // Declares that this resolver keeps the callers of different tenants and loads apart, as most do not.
      Watched.announceRequest()
      return request.group
    },
    resolver: (entries) =>
      Effect.map(getMany(entries.map(({ request }) => request.key)), (results) => {
        const seen = new Set<unknown>()
        const copyIfSeen = (value: A) => (seen.size < seen.add(value).size ? value : copy(value))
        // A caller may go on as soon as its request is completed, so all copies are made first.
        const exits = entries.map(({ request }) => {
          const result = results.get(request.key)
          return (
            result &&
            Result.match(Result.map(result, Option.map(copyIfSeen)), { onFailure: Exit.fail, onSuccess: Exit.succeed })
          )
        })
        for (const [at, exit] of exits.entries()) if (exit !== undefined) entries[at]?.completeUnsafe(exit)
      }).pipe(Effect.provideContext(entries[0].context))
  })
  return (key) =>
    Effect.flatMap(Effect.zip(tag, Effect.context<never>()), ([db, context]) => {
      const group = groupOf(db, () => CallerIdentity.ofContext(context))
      return Effect.request(lookup({ owner: resolver, group, key }), resolver)
    })
}
