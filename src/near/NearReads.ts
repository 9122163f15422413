/**
 * How a near cache reads: it answers from its **memory** (`tier`) if that is allowed, and fetches the other keys. A
 * consistent near cache first needs a **confirmation**: a round trip which shows that the servers have reported all
 * earlier writes. The reads inside `NearCache.together` are a **group** that shares one confirmation. Once that has
 * come, it **covers** the group's further reads, which need not wait.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as EnclosingLoads from "../cache/tags/EnclosingLoads.ts"
import type { Backend, KeyResult, Memory, Read, ReadManyOptions, ReadOptions } from "../core/backend/Backend.ts"
import * as Batch from "../core/backend/Batch.ts"
import * as ReadGroups from "../core/backend/ReadGroups.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import * as Fetch from "./Fetch.ts"
import * as PartialReads from "./PartialReads.ts"
import type { Tier } from "./Tier.ts"

type AnyFiber = Fiber.Fiber<unknown, unknown>

/**
 * Whether the near cache handles this key. It holds no volatile key, such as a lock, of which only the current value
 * matters. Invalid keys of untyped code are left to the client, which rejects them.
 */
const mayHold = (key: string): boolean =>
  typeof key === "string" && (ReservedKeys.isTagVersion(key) || !ReservedKeys.isVolatile(key))

/**
 * Whether a read is inside a load, and so bypasses the near cache. The load would otherwise store an outdated value
 * from the near cache for all processes and for its whole TTL.
 */
export const isInLoad = (caller: AnyFiber): boolean => EnclosingLoads.servedBy(caller).length > 0

export type Reads = Pick<Backend, "get" | "getMany" | "memory" | "peek">

export const make = (backend: Backend, tier: Tier): Reads => {
  const { confirmations } = tier
  const fetch = Fetch.make(backend, tier)
  const partial = confirmations && PartialReads.make(tier, confirmations, fetch)

  const held = (key: string, options: ReadOptions | undefined) =>
    Fetch.bypassesMemory(options) || !mayHold(key) ? undefined : tier.find(key, options?.withTimeLeft === true)

  const get = (key: string, options: ReadOptions | undefined) => {
    const found = held(key, options)
    if (found !== undefined) return Effect.succeed(found)
    return mayHold(key) ? Batch.only(fetch([key], options)) : backend.get(key, options)
  }

  const getMany = (keys: ReadonlyArray<string>, options: ReadManyOptions | undefined) => {
    // The caller's `onResult` counts positions among all keys, so it cannot be passed on with some of them.
    const { onResult: _, ...own } = options ?? {}
    const results: Array<KeyResult<Read>> = []
    const missing: Array<readonly [index: number, key: string]> = []
    const others: Array<readonly [index: number, key: string]> = []
    for (const [index, key] of keys.entries()) {
      const found = held(key, options)
      if (found !== undefined) results[index] = Result.succeed(found)
      else (mayHold(key) ? missing : others).push([index, key])
    }
    const read = (indexedKeys: typeof missing, get: typeof fetch) => {
      if (indexedKeys.length === 0) return Effect.void
      const asked = indexedKeys.map(([, key]) => key)
      return Effect.map(get(asked, own), (found) => {
        for (const [at, result] of found.entries()) results[indexedKeys[at]?.[0] ?? 0] = result
      })
    }
    const [near, far] = [read(missing, fetch), read(others, backend.getMany)]
    const both = others.length === 0 ? near : Effect.all([near, far], { concurrency: "unbounded", discard: true })
    return Effect.as(both, results)
  }

  const memory: Memory = {
    ...tier.memory,
    isConsistent: confirmations !== undefined,
    accessOf: (caller) =>
      isInLoad(caller) ? "closed" : confirmations?.covers(caller) === false ? "unconfirmed" : "open",
    confirm: (readTimeout) =>
      Effect.withFiber((caller) => confirmations?.confirm(caller, readTimeout) ?? Effect.succeed(true))
  }

  /**
   * Runs a read, after a confirmation if that is needed. If memory must not answer, the read gets `skipsMemory`, or
   * `fresh`, which also asks the leader of a raft cluster.
   */
  const whenMemoryAllowed = <A, E>(
    keys: ReadonlyArray<string>,
    options: ReadManyOptions | undefined,
    read: (options: ReadManyOptions | undefined) => Effect.Effect<A, E>
  ) =>
    Effect.withFiber((caller) => {
      if (options?.fresh === true || keys.length === 0) return read(options)
      if (isInLoad(caller)) return read({ ...options, fresh: true })
      const fromServers = () => read({ ...options, skipsMemory: true })
      if (confirmations === undefined || options?.skipsMemory === true) return read(options)
      // Runs a read without waiting. If the group has no confirmation, one is sent beside the read for the later reads.
      const beside = (read: Effect.Effect<A, E>) => confirmations.beside(caller, options?.readTimeout, read)
      if (confirmations.covers(caller)) return beside(read(options))
      // A read that needs a server anyway gets all its keys there. A guess, which is only prefetched, needs no server.
      const now = tier.memory.now()
      if (!keys.every((key) => tier.peek(key, now) !== undefined || options?.isGuess?.(key) === true))
        return beside(fromServers())
      const confirmed = confirmations.confirm(caller, options?.readTimeout)
      // Most waits cost a group its confirmation, since they may include a write. `reading` exempts this read's wait.
      return Effect.flatMap(confirmed, (isConfirmed) =>
        ReadGroups.reading(caller, isConfirmed ? read(options) : fromServers())
      )
    })

  const peek = (key: string, caller?: AnyFiber) =>
    confirmations?.covers(caller) === false || (caller !== undefined && isInLoad(caller))
      ? undefined
      : held(key, undefined)

  return {
    peek,
    memory,
    get: (key, options) => whenMemoryAllowed([key], options, (options) => get(key, options)),
    getMany: (keys, options) => {
      const ordinary = whenMemoryAllowed(keys, options, (options) => getMany(keys, options))
      // A store sets `trustsMemory` to read an entry with its tags' versions. `partial` then fetches only the keys that
      // memory lacks, while it confirms the others in the same round trip.
      if (partial === undefined || options?.trustsMemory !== true) return ordinary
      return Effect.withFiber((caller) =>
        isInLoad(caller) || !keys.every(mayHold) ? ordinary : partial(caller, keys, options)
      )
    }
  }
}
