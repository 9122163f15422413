/**
 * A write in a tenant's namespace also invalidates the same key or tag outside namespaces, "across the border". This
 * file retries that second part when it has failed, or has reached only a node that stands in for the key's owner.
 *
 * The retry must not be queued under the call's own keys: it would hide the value that a `put` has just stored, and a
 * later write would cancel it. So the queue gets aliases that no entry has, and a back end whose `delete` does the
 * missing work.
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

/** The alias of a key or tag outside namespaces. It looks like a tenant's, so reads skip loaded entries outside. */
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
      if (keys.length === 0 || !ClientContext.willClose(backend.context)) return Effect.void
      const removal = { backend: sender, kind: "entries", keys: keys.map(aliasOf) } as const
      const place = keyScopeOf(backend, caller)
      // These retries get a backlog of their own, since they may wait for a dead node while other removals succeed.
      return RetryQueue.of(backend.context).offer(`border ${place}`, removal.keys, (retries) =>
        retries.add(removal, place, unordered, unordered)
      )
    }).pipe(Effect.uninterruptible)
}

/**
 * Invalidates the entries that were loaded outside namespaces with these tags ("closes" the tags), unless the nodes
 * that own the tags are still dead.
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

/** Has a client close a tag on its owner too, if a tenant's expiry has closed it only on a stand-in node. */
export const retryOnOwners = (context: ClientContext.ClientContext): void => {
  GenerationWrites.hooksOf(context).onFallback ??= (decorated, keys) => {
    const backend = decorated.base ?? decorated
    const closing = () => make(backend, (keys) => closeOnOwners(backend, keys))
    return retriersOf.getOrInsertComputed(backend, closing)(keys)
  }
}
