/**
 * A write in a tenant's namespace also invalidates what callers without a tenant ("outside") have loaded under the same
 * key or tag. This file retries that second part, "across the border", in the client's queue of failed removals:
 *
 * 1. Acme puts `session:7` in its namespace, but the removal of the loaded `session:7` outside fails.
 * 2. Reads treat a queued key as removed. Queueing either real key could hide a value that was put, so the queue gets
 *    an **alias** that no entry has: `session:7` in the namespace `*`.
 * 3. Reads outside take that for a tenant's pending removal, and so ignore a loaded `session:7`, but not a put one.
 * 4. The queue deletes the alias through a special back end, whose `delete` does the missing work for `session:7`.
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

const aliasOf = (key: string): string => ReservedKeys.inNamespace(Owners.everybody, key)

/** Makes a function that queues keys from outside. `send` is their missing work, and runs until it meets no outage. */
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
      const keyScope = keyScopeOf(backend, caller)
      // These retries get a backlog of their own, since they may wait for a dead node while other removals succeed.
      return RetryQueue.of(backend.context).offer(`border ${keyScope}`, removal.keys, (backlog) =>
        // They keep no order, and no write cancels them.
        backlog.add(removal, { keyScope, number: 0, sentAt: 0 })
      )
    }).pipe(Effect.uninterruptible)
}

/**
 * Invalidates the entries that were loaded outside namespaces with these tags, which is called closing the tags. A tag
 * whose usual node is dead before or after the write fails with that outage, and so stays in the queue.
 */
const closeOnUsualNodes = Effect.fnUntraced(function* (backend: Backend, keys: ReadonlyArray<string>) {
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
 * Sets the hook that is called when a tenant's expiry has closed tags only on a fallback node, which does not pass that
 * on. The hook queues the tags until their usual nodes are back. `base` is the back end beneath any middleware.
 */
export const retryOnOwners = (context: ClientContext.ClientContext): void => {
  GenerationWrites.hooksOf(context).onFallback ??= (decorated, keys) => {
    const backend = decorated.base ?? decorated
    const closing = () => make(backend, (keys) => closeOnUsualNodes(backend, keys))
    return retriersOf.getOrInsertComputed(backend, closing)(keys)
  }
}
