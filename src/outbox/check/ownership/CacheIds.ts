/**
 * Only one cache, the owner, gets the changes that a table's triggers record. The database names the owner by an id,
 * and this tells whether that id belongs to the cache of this `Outbox.layer`.
 *
 * Each layer makes up a random id, and stores it in its cache before it makes the id known. So an id belongs to the
 * cache in which it is found. A cache can have several ids, and layers never compete for a key. A layer remembers the
 * ids that it has found, and puts them back after a flush or an eviction, for the layers that start later.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as TagIds from "../../../cache/tags/TagIds.ts"
import type { Backend } from "../../../core/backend/Backend.ts"
import * as Batch from "../../../core/backend/Batch.ts"
import * as ReservedKeys from "../../../core/backend/ReservedKeys.ts"
import { perOwner } from "../../../core/model/perProcess.ts"
import * as Sha256 from "../../../core/model/Sha256.ts"
import { ttlForServer } from "../../../core/model/Ttl.ts"
import * as Election from "./Election.ts"

/** An id stays in the cache for this many milliseconds after it was stored. */
const lifetime = 30 * 86_400_000

/** An id has several keys, so that one is likely to outlive a node. */
const keysOf = (id: string) => [0, 1, 2, 3].map((copy) => ReservedKeys.ofOutbox(`cache/${copy}/${id}`))

/** It inherits `id`, the layer's own, and `owns`, which is undefined for an id until the cache has answered. */
export interface CacheIds extends Election.LayerCache {
  /** Looks for these ids in the cache, and puts back the missing ones that are known to belong to it. */
  readonly exchange: (ids: ReadonlyArray<string>) => Effect.Effect<void>
  /** Stores those of these ids that belong to the cache, which renews their lifetimes. */
  readonly store: (ids: ReadonlyArray<string>) => Effect.Effect<void>
}

/** Caches inside a process store no ids. They share one fixed id, and give way to any cache on a server. */
const ofProcess: CacheIds = {
  id: Election.inProcess,
  address: undefined,
  owns: (id) => id === Election.inProcess,
  exchange: () => Effect.void,
  store: () => Effect.void
}

/** Tells one `GhostDBMemory` from another, despite that shared id. All layers on one get the same random id. */
const memoryIdOf = perOwner("CacheIds", TagIds.random)

/** `backend` must not fail open, since an outage would then look like another cache. */
export const make = (backend: Backend): CacheIds => {
  const { address, isInProcess, isMemory } = backend.context
  if (isMemory === true) return { ...ofProcess, memory: memoryIdOf(backend.context) }
  if (isInProcess === true) return ofProcess
  const id = TagIds.random()
  /** For each id that the cache has answered for, whether it is one of this cache's. */
  const known = new Map<string, boolean>().set(id, true).set(Election.inProcess, false)

  const put = (keys: ReadonlyArray<string>) =>
    keys.length === 0
      ? Effect.void
      : Effect.asVoid(backend.put(keys.map((key) => ({ key, value: true, ttl: ttlForServer(lifetime) }))))
  const ownKeys = (ids: ReadonlyArray<string>) => ids.filter((one) => known.get(one)).flatMap(keysOf)

  const exchange = Effect.fnUntraced(function* (ids: ReadonlyArray<string>) {
    if (ids.length === 0) return
    const keys = ids.flatMap(keysOf)
    const reads = yield* backend.getMany(keys, { fresh: true })
    const answers = Batch.zip(
      keys,
      reads.map((read) => (Result.isSuccess(read) ? read.success._tag : undefined))
    )
    for (const one of ids.filter((one) => known.get(one) !== true)) {
      const copies = keysOf(one).map((key) => answers.get(key))
      // One stored copy proves an id. To rule it out, all copies must be missing, and no read may have failed.
      if (copies.includes("Hit") || !copies.includes(undefined)) known.set(one, copies.includes("Hit"))
    }
    yield* put(ownKeys(ids).filter((key) => answers.get(key) === "Miss"))
  })

  return {
    id,
    // A hash of the servers' addresses. A cache that was emptied has lost its ids, and by this it can succeed the
    // former owner at its address.
    get address() {
      return address && Sha256.hex(address()).slice(0, 16)
    },
    owns: (one) => known.get(one),
    exchange,
    store: (ids) => Effect.suspend(() => put(ownKeys(ids)))
  }
}
