/** How a near cache reads: it answers what it holds, and shares one request for each other key among its callers. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type {
  Backend,
  CommandError,
  KeyResult,
  Memory,
  Read,
  ReadManyOptions,
  ReadOptions,
  Results
} from "../../core/backend/Backend.js"
import * as Batch from "../../core/backend/Batch.js"
import * as Guesses from "../../core/backend/Guesses.js"
import * as ReadGroups from "../../core/backend/ReadGroups.js"
import * as ReservedKeys from "../../core/backend/ReservedKeys.js"
import * as Fibers from "../../core/runtime/Fibers.js"
import * as EnclosingLoads from "../tags/EnclosingLoads.js"
import type { Confirmations } from "./Confirmations.js"
import type { NearRequests } from "./NearRequests.js"

type AnyFiber = Fiber.RuntimeFiber<unknown, unknown>

/** The near cache's entries and the operations on them. */
export interface Tier {
  readonly requests: NearRequests
  /** The held value of a key, which counts as a hit. With `withTimeLeft`, it also says how much longer it is held. */
  readonly find: (key: string, withTimeLeft: boolean) => Read | undefined
  /**
   * Holds what a read with these options has found. The read was sent at `sentAt` of the monotonic clock. With `wasHeld`,
   * it has not insisted on the time left: an unchanged value keeps its known end, and a changed one may be dropped.
   */
  readonly hold: (key: string, read: Read, options: ReadOptions, sentAt: number, wasHeld: boolean) => void
  /** Whether a key is held. It does not count as a hit. */
  readonly has: (key: string) => boolean
  readonly memory: Pick<Memory, "find" | "keep" | "now" | "served">
  /** Counts keys that must be read from nodes. */
  readonly missed: (count: number) => void
  /** It is set if the near cache is consistent. */
  readonly confirmations: Confirmations | undefined
}

/** Whether the near cache handles this key. Invalid keys of untyped code are left to the client, which rejects them. */
const isNear = (key: string): boolean => typeof key === "string" && !ReservedKeys.isVolatile(key)

/**
 * Whether a read is inside a load, and so bypasses the near cache. The load would otherwise store an outdated value
 * from the near cache for all processes and for its whole TTL.
 */
const isInLoad = (caller: AnyFiber) => EnclosingLoads.of(caller).length > 0

const bypassesMemory = (options: ReadOptions | undefined) => options?.fresh === true || options?.skipsMemory === true

export type Reads = Pick<Backend, "get" | "getMany" | "peek">

export const make = (backend: Backend, tier: Tier): Reads => {
  const { confirmations } = tier
  // A consistent near cache must not take its values from another near cache beneath it, which may be late.
  const beneath = confirmations !== undefined && backend.isNear ? { fresh: true } : undefined

  const held = (key: string, options: ReadOptions | undefined) =>
    bypassesMemory(options) || !isNear(key) ? undefined : tier.find(key, options?.withTimeLeft === true)

  const fetch = (keys: ReadonlyArray<string>, options: ReadManyOptions = {}): Results<Read> => {
    const { isGuess, readTimeout, strict } = options
    // Keys that the caller only might need (`isGuess`) get no request of their own, and are left unread.
    if (isGuess !== undefined && keys.every(isGuess)) return Effect.succeed(keys.map(() => Guesses.unread))
    const hasGuesses = isGuess !== undefined
    const sentAt = tier.memory.now()
    // Memory knows when the server ends the tag versions that it holds, and most of those that are read again are unchanged.
    const known = new Set(
      keys.filter((key) => ReservedKeys.isTagVersion(key) && tier.memory.find(key, sentAt)?._tag === "Hit")
    )
    // A near cache above this one may need the time left even so.
    const knowsTimeLeft = (key: string) =>
      known.has(key) && (options.withTimeLeft !== true || options.knowsTimeLeft?.(key) === true)
    tier.missed(keys.length)
    const results = tier.requests.get(keys, {
      // A read that bypasses memory shares no request, since that may be older than the read. Other reads share one only if they
      // handle outages and timeouts alike, and agree in having optional keys (`isGuess`), which may be left unread.
      variant: bypassesMemory(options)
        ? undefined
        : `${strict === true || !backend.failsOpen} ${readTimeout} ${hasGuesses}`,
      hold: (key, read) => tier.hold(key, read, options, sentAt, known.has(key)),
      ask: (asked, onFound) => {
        const report = (index: number, result: KeyResult<Read>) => onFound(index, Exit.fromEither(result))
        // An early failure is not final, because a back end that fails open replaces it at the end.
        const onResult: typeof report = (index, result) => (Either.isRight(result) ? report(index, result) : undefined)
        return Effect.map(
          backend.getMany(asked, { ...options, ...beneath, withTimeLeft: true, knowsTimeLeft, onResult }),
          (results) => results.forEach((result, at) => report(at, result))
        )
      }
    })
    return Effect.flatMap(results, (exits) =>
      exits.every(Exit.isSuccess)
        ? Effect.succeed(exits.map(({ value }) => Either.right(value)))
        : Effect.forEach(exits, resultOf)
    )
  }

  const get = (key: string, options: ReadOptions | undefined) => {
    const found = held(key, options)
    if (found !== undefined) return Effect.succeed(found)
    return isNear(key) ? Batch.only(fetch([key], options)) : backend.get(key, options)
  }

  const getMany = (keys: ReadonlyArray<string>, options: ReadManyOptions | undefined) => {
    // The caller's `onResult` counts positions among all keys, so it cannot be passed on with some of them.
    const { onResult: _, ...own } = options ?? {}
    const results: Array<KeyResult<Read>> = []
    const missing: Array<readonly [index: number, key: string]> = []
    const others: Array<readonly [index: number, key: string]> = []
    for (const [index, key] of keys.entries()) {
      const found = held(key, options)
      if (found !== undefined) results[index] = Either.right(found)
      else (isNear(key) ? missing : others).push([index, key])
    }
    const read = (places: typeof missing, get: typeof fetch) => {
      if (places.length === 0) return Effect.void
      const asked = places.map(([, key]) => key)
      return Effect.map(get(asked, own), (found) => {
        for (const [at, result] of found.entries()) results[places[at]?.[0] ?? 0] = result
      })
    }
    const [near, far] = [read(missing, fetch), read(others, backend.getMany)]
    const both = others.length === 0 ? near : Effect.all([near, far], { concurrency: "unbounded", discard: true })
    return Effect.as(both, results)
  }

  const memory: Memory = {
    ...tier.memory,
    accessOf: (caller) =>
      isInLoad(caller) ? "closed" : confirmations?.covers(caller) === false ? "unconfirmed" : "open",
    confirm: (readTimeout) =>
      Fibers.withCaller((caller) => confirmations?.confirm(caller, readTimeout) ?? Fibers.succeed(true)),
    bypassing: (readTimeout, read) =>
      confirmations === undefined
        ? read
        : Fibers.withCaller((caller) => (isInLoad(caller) ? read : confirmations.beside(caller, readTimeout, read)))
  }

  /** Runs a read of these keys if memory may answer the caller, or else with `fresh`, which bypasses memory. */
  const admitted = <A, E>(
    keys: ReadonlyArray<string>,
    options: ReadManyOptions | undefined,
    read: (options: ReadManyOptions | undefined) => Effect.Effect<A, E>
  ) =>
    Fibers.withCaller((caller) => {
      if (options?.fresh === true || keys.length === 0) return read(options)
      const fromServers = () => read({ ...options, fresh: true })
      if (isInLoad(caller)) return fromServers()
      if (confirmations === undefined || options?.skipsMemory === true) return read(options)
      const beside = (read: Effect.Effect<A, E>) => confirmations.beside(caller, options?.readTimeout, read)
      if (confirmations.covers(caller)) return beside(read(options))
      // A read that needs a server anyway gets all its keys there.
      if (!keys.every((key) => tier.has(key) || options?.isGuess?.(key) === true)) return beside(fromServers())
      const confirmed = confirmations.confirm(caller, options?.readTimeout)
      return Effect.flatMap(confirmed, (isConfirmed) =>
        ReadGroups.reading(caller, isConfirmed ? read(options) : fromServers())
      )
    })

  const peek = (key: string, caller?: AnyFiber) =>
    confirmations?.covers(caller) === false || (caller !== undefined && isInLoad(caller))
      ? undefined
      : held(key, undefined)

  return {
    peek: Object.assign(peek, { memory }),
    get: (key, options) => admitted([key], options, (options) => get(key, options)),
    getMany: (keys, options) => admitted(keys, options, (options) => getMany(keys, options))
  }
}

/** Turns a request's exit into a key's result: a typed error becomes a `Left`, and any other failure is passed on. */
const resultOf = <A>(exit: Exit.Exit<A, CommandError>): Effect.Effect<KeyResult<A>> =>
  Exit.match(exit, {
    onSuccess: (value) => Effect.succeed(Either.right(value)),
    onFailure: (cause) =>
      Either.match(Cause.failureOrCause(cause), {
        onLeft: (error) => Effect.succeed(Either.left(error)),
        onRight: Effect.failCause
      })
  })
