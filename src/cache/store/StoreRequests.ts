/**
 * The method `request` of a store: a `get` that Effect can batch with others.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type * as Option from "effect/Option"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import { groupOf } from "../../core/backend/Service.js"
import type { GhostDBService } from "../../core/model/GhostDBService.js"
import * as Callers from "../../core/runtime/Callers.js"

interface Get<K, A, E> extends Request.Request<Option.Option<A>, E> {
  readonly _tag: "effect-ghostdb/Get"
  // Requests are equal if their members are, and one request cache may hold requests of all stores and clients. `owner`
  // and `group` keep those apart.
  readonly owner: object
  readonly group: string
  readonly key: K
}

/** Lookups as requests: those of one traversal are sent to the cluster together, without duplicate keys. */
export const make = <Self, K, A, E, R>(
  tag: Context.Tag<Self, GhostDBService>,
  getMany: (keys: Iterable<K>) => Effect.Effect<ReadonlyMap<K, Either.Either<Option.Option<A>, E>>, never, Self | R>
): ((key: K) => Effect.Effect<Option.Option<A>, E, Self | R>) => {
  const lookup = Request.tagged<Get<K, A, E>>("effect-ghostdb/Get")
  const resolver = RequestResolver.makeBatched((lookups: ReadonlyArray<Get<K, A, E>>) =>
    Effect.flatMap(getMany(lookups.map(({ key }) => key)), (results) =>
      Effect.forEach(
        lookups,
        (lookup) => {
          const result = results.get(lookup.key)
          return result === undefined ? Effect.void : Request.complete(lookup, Exit.fromEither(result))
        },
        { discard: true }
      )
    )
  )
  return (key) =>
    Effect.flatMap(Effect.zip(tag, Effect.context<Self | R>()), ([db, context]) => {
      const group = groupOf(db, () => Callers.ofContext(context))
      return Effect.request(
        lookup({ owner: resolver, group, key }),
        RequestResolver.mapInputContext(resolver, (_: Context.Context<never>) => context)
          // Equal for all requests of one traversal, so that they form a batch.
          .identified("effect-ghostdb/Get", resolver, group)
      )
    })
}
