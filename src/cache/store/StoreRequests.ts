/** Makes a store's lookups of single keys into Effect's requests, so that concurrent ones share one `getMany`. */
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
  // `owner` is the store's resolver, and `group` names the client. Requests are equal if their members are, and one
  // request cache may hold those of all stores and clients, so the key alone would not tell them apart.
  readonly owner: object
  readonly group: string
  readonly key: K
}

/**
 * Makes the lookup of one key. `tag` finds the client. If a batch has several requests of one key, all but the first
 * get a `copy` of the value, so that no caller can change another's.
 */
export const make = <Self, K, A, E, R>(
  tag: Context.Service<Self, GhostDBService>,
  getMany: (keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, Result.Result<Option.Option<A>, E>>, never, Self | R>,
  copy: (value: A) => A
): ((key: K) => Effect.Effect<Option.Option<A>, E, Self | R>) => {
  type Lookup = Get<K, A, E, Self | R>
  const lookup = Request.tagged<Lookup>("effect-ghostdb/Get")
  const resolver = RequestResolver.makeGrouped<Lookup, string>({
    key: ({ request }) => {
      // The cache assumes that a batch may mix the callers of several tenants and loads, and takes precautions. This
      // runs in the caller's fiber, and says that its request needs none, since this resolver keeps them apart.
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
      // Only requests of one group share a batch, which runs with its first caller's services. A user's wrapper of the
      // client may read a tenant from those, so behind a wrapper the group also names the caller's services.
      const group = groupOf(db, () => CallerIdentity.ofContext(context))
      return Effect.request(lookup({ owner: resolver, group, key }), resolver)
    })
}
