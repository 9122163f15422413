/**
 * A write in a tenant's namespace also invalidates what callers without a tenant ("outside") have loaded under the same
 * key or tag. For example, a session is cached before its tenant is known, and the tenant's logout must end it. This
 * file retries that second part, "across the border", when it has failed, or has reached only a node that stands in for
 * the key's **owner**, the node that normally holds the key.
 *
 * It uses the client's `RetryQueue` of failed removals. Reads treat a queued key as removed, and a later write of the
 * key cancels its retry. So the call's own keys must not be queued, which would also hide the value that a `put` has
 * just stored. The queue gets aliases that no entry has, and a back end whose `delete` does the missing work.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Results } from "../../core/backend/Backend.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Owners from "../context/Owners.ts"
import * as DeadOwners from "../partitions/DeadOwners.ts"
import * as GenerationWrites from "../tags/GenerationWrites.ts"
import { keyScopeOf } from "./Invalidation.ts"
import * as RetryQueue from "./RetryQueue.ts"

/**
 * The alias of a key or tag outside namespaces: the same key in the namespace `*`. While it is queued, reads take it
 * for a tenant's pending removal, and so ignore the entries that were loaded outside, but not those that were put.
 */
const aliasOf = (key: string): string => ReservedKeys.inNamespace(Owners.everybody, key)

/** These retries keep no order, and no write cancels them, so they need neither a call number nor a time of sending. */
const unordered = 0

/** Makes a function that queues keys, for which `send` is then called until it reports no outage. */
export const make = (
  backend: Backend,
  send: (keys: ReadonlyArray<string>) => Results<unknown>
): ((keys: ReadonlyArray<string>) => Effect.Effect<void>) => {
  const sender: Backend = {
    ...backend,
    delete: (aliases) =>
      Effect.map(send(aliases.map((alias) => ReservedKeys.outOfNamespace(alias).text)), (all) =>
        all.map(Result.map(() => "REMOVED" as const))
      )
  }
  return (keys) =>
    Effect.withFiber((caller) => {
      // Nothing is retried for a client that is never closed, since nothing would end the background work.
      if (keys.length === 0 || !ClientContext.willClose(backend.context)) return Effect.void
      const removal = { backend: sender, kind: "entries", keys: keys.map(aliasOf) } as const
      // Tells callers apart if a user's wrapper of the client may give their equal keys different entries.
      const place = keyScopeOf(backend, caller)
      // These retries get a backlog of their own, since they may wait for a dead node while other removals succeed.
      return RetryQueue.of(backend.context).offer(`border ${place}`, removal.keys, (retries) =>
        retries.add(removal, place, unordered, unordered)
      )
    }).pipe(Effect.uninterruptible)
}

/**
 * Invalidates the entries that were loaded outside namespaces with these tags, which is called closing the tags. A tag
 * whose owner is dead before or after the write (`outageOf`) fails with that outage, and so stays in the queue.
 */
const closeOnOwners = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
  const before = keys.map((key) => DeadOwners.outageOf(backend, key))
  const due = keys.filter((_, at) => before[at] === undefined)
  const closed = yield* Effect.result(GenerationWrites.close(backend, due))
  return keys.map((key, at) => {
    const outage = before[at] ?? DeadOwners.outageOf(backend, key)
    return outage === undefined ? closed : Result.fail(outage)
  })
})

const retriersOf = new WeakMap<Backend, ReturnType<typeof make>>()

/**
 * Sets the hook that is called when a tenant's expiry has closed tags only on a stand-in node, which does not pass that
 * on. The hook queues the tags until their owners are back. `base` is the back end beneath any middleware for writes.
 */
export const retryOnOwners = (context: ClientContext.ClientContext): void => {
  GenerationWrites.hooksOf(context).onFallback ??= (decorated, keys) => {
    const backend = decorated.base ?? decorated
    const closing = () => make(backend, (keys) => closeOnOwners(backend, keys))
    return retriersOf.getOrInsertComputed(backend, closing)(keys)
  }
}
