/**
 * How a near cache reads: it answers from its **memory** (`tier`) if that is allowed, and fetches the other keys. A
 * consistent near cache first needs a **confirmation**: a round trip which shows that the servers have reported all
 * earlier writes.
 *
 * Each read needs its own, except in a **group**, which is the effect inside `NearCache.together`. A group's
 * confirmation **covers** its further reads until the group writes, or waits for anything that may have included a
 * write. That is every wait except those inside `ReadGroups.reading`, which `confirmations.beside` also uses.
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
import type { Confirmations } from "./NearConfirmations.ts"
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

type ReadWith<A, E> = (options: ReadManyOptions | undefined) => Effect.Effect<A, E>

/** Runs a read of a consistent near cache. It waits for a confirmation only if memory could then answer it all. */
const readConsistently = <A, E>(
  tier: Tier,
  confirmations: Confirmations,
  caller: AnyFiber,
  keys: ReadonlyArray<string>,
  options: ReadManyOptions | undefined,
  read: ReadWith<A, E>
): Effect.Effect<A, E> => {
  // `beside` runs a read at once. It asks for a confirmation for the group's later reads only if the group has none.
  if (confirmations.covers(caller)) return confirmations.beside(caller, options?.readTimeout, read(options))
  const fromServers = () => read({ ...options, skipsMemory: true })
  const now = tier.now()
  // A guess is a tag's version that is prefetched in case the entry needs it, so the read can do without it.
  const needsServer = keys.some((key) => tier.entries.peek(key, now) === undefined && options?.isGuess?.(key) !== true)
  if (needsServer) return confirmations.beside(caller, options?.readTimeout, fromServers())
  return Effect.flatMap(confirmations.confirm(caller, options?.readTimeout), (isConfirmed) =>
    ReadGroups.reading(caller, isConfirmed ? read(options) : fromServers())
  )
}

export type Reads = Pick<Backend, "get" | "getMany" | "memory" | "peek">

export const make = (backend: Backend, tier: Tier): Reads => {
  const { confirmations, entries } = tier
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
    find: entries.find,
    watch: entries.watch,
    keep: entries.keep,
    now: tier.now,
    served: tier.served,
    isConsistent: confirmations !== undefined,
    accessOf: (caller) =>
      isInLoad(caller) ? "closed" : confirmations?.covers(caller) === false ? "unconfirmed" : "open",
    confirm: (readTimeout) =>
      Effect.withFiber((caller) => confirmations?.confirm(caller, readTimeout) ?? Effect.succeed(true))
  }

  /** Runs a read with the options that keep memory from answering it, if memory must not. */
  const guarded = <A, E>(keys: ReadonlyArray<string>, options: ReadManyOptions | undefined, read: ReadWith<A, E>) =>
    Effect.withFiber((caller) => {
      if (options?.fresh === true || keys.length === 0) return read(options)
      if (isInLoad(caller)) return read({ ...options, fresh: true })
      if (confirmations === undefined || options?.skipsMemory === true) return read(options)
      return readConsistently(tier, confirmations, caller, keys, options, read)
    })

  const peek = (key: string, caller?: AnyFiber) =>
    confirmations?.covers(caller) === false || (caller !== undefined && isInLoad(caller))
      ? undefined
      : held(key, undefined)

  return {
    peek,
    memory,
    get: (key, options) => guarded([key], options, (options) => get(key, options)),
    getMany: (keys, options) => {
      const ordinary = guarded(keys, options, (options) => getMany(keys, options))
      // A store sets `trustsMemory` to read an entry with its tags' versions. `partial` then fetches only the keys that
      // memory lacks, while it confirms the others in the same round trip.
      if (partial === undefined || options?.trustsMemory !== true) return ordinary
      return Effect.withFiber((caller) =>
        isInLoad(caller) || !keys.every(mayHold) ? ordinary : partial(caller, keys, options)
      )
    }
  }
}
