/** Resolves a batch of requests, identified by their keys, with a cache in front. */

import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import * as ManyKeys from "../backend/ManyKeys.js"
import * as Outage from "../backend/Outage.js"
import * as PerClient from "../backend/PerClient.js"
import * as Calls from "../cache/flight/SingleFlight.js"
import * as StoreKeys from "../cache/keys/StoreKeys.js"
import type { Expiry, Written } from "../cache/options/StoreOptions.js"
import * as Marks from "../cache/tags/SeenVersions.js"
import type { GhostDB, Store } from "../GhostDB.js"
import * as Fence from "../model/Fence.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import type { Ttl } from "../model/Ttl.js"

/** A batch whose requests succeed with `A` and fail with `F`. */
export interface ResolverBatch<A, F, E extends ParseError, R, X extends Expiry, G, K> {
  readonly db: GhostDBService
  readonly store: Store<A, E, R, X, G, Written, K>
  /** 0: do not store successes. Undefined: the store's. */
  readonly ttl: Ttl | undefined
  readonly keys: Iterable<K>
  /** Resolves the requests that are not in the store. */
  readonly ask: (keys: ReadonlyArray<K>) => Effect.Effect<ReadonlyArray<readonly [key: K, Exit.Exit<A, F>]>>
  /** Receives the result of a key. */
  readonly finish: (key: K, result: Exit.Exit<A, F>) => void
}

/**
 * Looks a batch up, resolves the missing requests, and stores the successes. Requests whose lookup fails are resolved
 * too.
 */
export const resolve = <A, F, E extends ParseError, R, X extends Expiry, G, K>({
  ask,
  db: provided,
  finish,
  keys,
  store,
  ttl
}: ResolverBatch<A, F, E, R, X, G, K>): Effect.Effect<void, never, GhostDB | R> =>
  Effect.gen(function* () {
    const { client: db = provided, stamps } = StoreKeys.factsOf(store)
    const calls = Calls.of(PerClient.of(db))
    const lookups = yield* Effect.catchAllDefect(store.getMany(keys), (defect) =>
      Effect.as(Outage.recordNotRead(PerClient.of(db), defect), new Map<K, never>())
    )
    const missing: Array<K> = []
    const unserved = new Set<K>()
    for (const key of keys) {
      const lookup = lookups.get(key)
      if (lookup !== undefined && Either.isRight(lookup) && Option.isSome(lookup.right)) {
        finish(key, Exit.succeed(lookup.right.value))
        continue
      }
      missing.push(key)
      if (lookup !== undefined && Either.isLeft(lookup) && Outage.isOutage(lookup.left)) {
        unserved.add(key)
        yield* Outage.record(PerClient.of(db), lookup.left)
      }
    }
    const begun = missing.map((request) => {
      const lookup = lookups.get(request)
      const key = StoreKeys.keyOf(store, request)
      const fence = lookup !== undefined && Either.isRight(lookup) ? Fence.of(lookup.right) : undefined
      return { request, key, call: calls.watch(key), fence }
    })
    yield* Effect.gen(function* () {
      const fences = ttl === 0 ? [] : yield* ManyKeys.fences(db, begun, false)
      const start = yield* Marks.begin(db, ttl === 0 || missing.length === unserved.size ? [] : stamps)
      const results = new Map(yield* ask(missing))
      const found = begun.flatMap((one, at) => {
        const result = results.get(one.request)
        return ttl !== 0 && result !== undefined && Exit.isSuccess(result) && !unserved.has(one.request)
          ? [{ ...one, fence: fences[at], value: result.value }]
          : []
      })
      const stored = calls.store(found, (wanted) =>
        store.putMany(
          wanted.map(({ request, value }) => [request, value] as const),
          { ttl }
        )
      )
      yield* Effect.catchAllCause(Marks.since(start, stored), (cause) =>
        Cause.isInterruptedOnly(cause)
          ? Effect.failCause(cause)
          : Outage.recordNotStored(PerClient.of(db), found[0]?.key ?? "", cause)
      )
      for (const [key, result] of results) finish(key, result)
    }).pipe(
      Effect.ensuring(
        Effect.sync(() => {
          for (const { call } of begun) calls.end(call)
        })
      )
    )
  })
