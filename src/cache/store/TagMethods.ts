/**
 * `expireTags` and `invalidatingTags`, which stores and `GhostDB` itself both offer. They replace a tag's **version**,
 * a small entry on the server that the tag's entries must match. Each **owner** has its own: a tenant, `nobody` for
 * callers outside any namespace, and `everybody` for entries that all tenants share.
 */

import type * as Effect from "effect/Effect"
import type { CommandError } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as Service from "../../core/backend/Service.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import * as Namespaces from "../context/Namespaces.ts"
import * as Owners from "../context/Owners.ts"
import * as NodeKeeper from "../epochs/NodeKeeper.ts"
import type { Caller } from "../lookup/Caller.ts"
import { keepsStale } from "../options/checkOptions.ts"
import type { ExpireOptions, Expiry, StoreKeyOptions } from "../options/StoreOptions.ts"
import * as AfterWrite from "../removals/AfterWrite.ts"
import * as BorderRetries from "../removals/BorderRetries.ts"
import type { Operations } from "./Operations.ts"
import * as TransactionRule from "./TransactionRule.ts"
import * as Writes from "./Writes.ts"

/** Finds the client and the caller of a call. */
export type Enter<Self> = <B, F, S>(
  f: (service: GhostDBService, caller: Caller) => Effect.Effect<B, F, S>
) => Effect.Effect<B, F, S | Self>

/** Gives the keys of the tag versions that a call expires for an owner. */
type KeysOf = (owner: Owners.Owner) => ReadonlyArray<string>

const versionsOf = (iterable: Iterable<string>): KeysOf => {
  const tags = Batch.repeatable(iterable)
  return (owner) => Owners.expired(owner, Writes.distinctTags(tags))
}

/**
 * The methods need no namespace, since a caller outside any namespace reaches all tenants. `usual` are the write
 * operations outside a transaction.
 */
export const make = <Self>(
  withCaller: Enter<Self>,
  usual: Operations,
  options: TransactionRule.Options & Pick<StoreKeyOptions<Expiry>, "namespace">
) => {
  const ownerOf = ({ namespace: { owner } }: Caller) => {
    // Unless the store is common to all tenants, `everybody` means that the caller's tenant is unknown. An expiry for
    // all tenants would also destroy the values that the others have put, so it is refused.
    if (owner === Owners.everybody && options.namespace !== "common")
      throw Namespaces.ambiguousWrite("a tag or a store is expired")
    return owner
  }
  const backendOf = (service: GhostDBService) => {
    const backend = Service.backendOf(service)
    // The client starts to track the removals that nodes miss, and to repeat a tenant's expiry after a node's outage.
    NodeKeeper.use(backend.context)
    BorderRetries.retryOnOwners(backend.context)
    return backend
  }
  const expireVersions = (keysOf: KeysOf, expiry?: ExpireOptions): Effect.Effect<void, CommandError, Self> =>
    withCaller((service, caller) => {
      const { expire } = TransactionRule.operationsFor(caller, usual, options)
      return expire(backendOf(service), keysOf(ownerOf(caller)), keepsStale(expiry))
    })
  return {
    expireVersions,
    expireTags: (tags: Iterable<string>, expiry?: ExpireOptions) => expireVersions(versionsOf(tags), expiry),
    invalidatingTags: (tags: Iterable<string>) => {
      const keysOf = versionsOf(tags)
      return <A, E, R>(write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | Self> =>
        withCaller((service, caller) => {
          const [backend, keys] = [backendOf(service), keysOf(ownerOf(caller))]
          // `afterWrite` expires the tags, however the write ends. `source` describes the store for a retry of that.
          const { afterWrite, source } = TransactionRule.operationsFor(caller, usual, options)
          return AfterWrite.invalidating(write, { ...source, backend, kind: "tags", keys }, afterWrite)
        })
    }
  }
}
