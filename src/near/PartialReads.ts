/**
 * How a consistent near cache reads an entry and its tags' **versions** (small entries that show whether a tag was
 * expired) if its memory holds only some of them. Memory may answer only after a **confirmation**: a round trip by
 * which the servers show that they have reported all earlier writes. So the read fetches the missing keys and asks for
 * a confirmation at the same time, and then takes the rest from memory. Both take one round trip together.
 *
 * The reads in one `NearCache.together` are a **group** that shares a confirmation, so a read may have one already. A
 * group loses it whenever it waits, since it may have learned of a write, except for waits in `ReadGroups.reading`.
 */

import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type { KeyResult, Read, ReadManyOptions, Results } from "../core/backend/Backend.ts"
import * as Guesses from "../core/backend/Guesses.ts"
import * as ReadGroups from "../core/backend/ReadGroups.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import type { Fetch } from "./Fetch.ts"
import type { Confirmations } from "./NearConfirmations.ts"
import type { Tier } from "./Tier.ts"

/** Reading fewer keys than this again costs less than a confirmation. */
const minKeysToConfirm = 8

/** A read waits so many milliseconds longer for its confirmation than for its keys: a hung server costs one timeout. */
const grace = 50

const withinGrace = (confirmed: Effect.Effect<boolean>): Effect.Effect<boolean> =>
  !Exit.isExit(confirmed) ? Effect.map(Effect.timeoutOption(confirmed, grace), Option.contains(true)) : confirmed

const alreadyConfirmed = () => Effect.succeed(true)

type Fetched = ReadonlyMap<string, KeyResult<Read> | undefined>

const haveEntriesFailed = (keys: ReadonlyArray<string>, fetched: Fetched): boolean => {
  const entries = keys.filter((key) => !ReservedKeys.isTagVersion(key))
  return entries.length > 0 && entries.every((key) => fetched.get(key)?._tag === "Failure")
}

type PartialRead = (
  caller: Fiber.Fiber<unknown, unknown>,
  keys: ReadonlyArray<string>,
  options: ReadManyOptions
) => Results<Read>

export const make = (tier: Tier, confirmations: Confirmations, fetch: Fetch): PartialRead => {
  const { find, isYoung, peek } = tier.entries
  /**
   * The keys to fetch: none, unless memory lacks one. Then a request is sent anyway, and so it also renews the versions
   * that are past half of their time in memory (not `isYoung`): each would otherwise take a request when it expires. It
   * also asks for entries that memory holds as misses, since only a server's miss has the token that guards a load.
   */
  const toFetch = (keys: ReadonlyArray<string>): ReadonlyArray<string> => {
    const now = tier.now()
    const due = keys.filter((key) =>
      ReservedKeys.isTagVersion(key) ? !isYoung(key, now) : peek(key, now)?._tag !== "Hit"
    )
    return due.some((key) => peek(key, now) === undefined) ? due : []
  }

  /** Fetches keys by a new request. It shares none that is under way, whose reply may be older than the entry. */
  const fromServers = (keys: ReadonlyArray<string>, options: ReadManyOptions): Results<Read> =>
    keys.length === 0 ? Effect.succeed([]) : fetch(keys, { ...options, skipsMemory: true })

  /**
   * Completes the results from memory. Keys that memory has lost meanwhile take a second request, as do all of its keys
   * without a confirmation. `Guesses.unread` is a miss that says that the key was not read.
   */
  const complete = (
    keys: ReadonlyArray<string>,
    fetched: Fetched,
    isConfirmed: boolean,
    options: ReadManyOptions
  ): Results<Read> => {
    const now = tier.now()
    const results = keys.map((key) => {
      const held = isConfirmed && !fetched.has(key) ? find(key, now) : undefined
      return held === undefined ? fetched.get(key) : Result.succeed(held)
    })
    const lost = keys.filter((_, at) => results[at] === undefined)
    tier.served(keys.length - fetched.size - lost.length)
    return Effect.mapEager(fromServers(lost, options), (others) => {
      let next = 0
      return results.map((result) => result ?? others[next++] ?? Guesses.unread)
    })
  }

  /** Fetches the keys in `asked`, and takes the others from memory once `confirmed` has given true. */
  const fromBoth = (
    keys: ReadonlyArray<string>,
    asked: ReadonlyArray<string>,
    options: ReadManyOptions,
    confirmed: () => Effect.Effect<boolean>
  ): Results<Read> => {
    // A guess is a version that is prefetched in case the entry needs it, and that a slow server may leave unread. If
    // only guesses are to be fetched, memory could not answer without them, so they count as needed.
    const { isGuess } = options
    const forAsked = isGuess !== undefined && asked.every(isGuess) ? { ...options, isGuess: undefined } : options
    return Effect.flatMapEager(fromServers(asked, forAsked), (results) => {
      const fetched = new Map(asked.map((key, at) => [key, results[at]]))
      // Without their entries the versions are of no use, and asking for them could take a second timeout.
      if (results.some(Result.isFailure) && haveEntriesFailed(keys, fetched))
        return Effect.succeed(keys.map((key) => fetched.get(key) ?? Guesses.unread))
      return Effect.flatMapEager(withinGrace(confirmed()), (hasCome) => complete(keys, fetched, hasCome, options))
    })
  }

  return (caller, keys, options) => {
    const asked = toFetch(keys)
    const inMemory = keys.length - asked.length
    if (confirmations.covers(caller)) {
      if (inMemory > 0) return ReadGroups.reading(caller, fromBoth(keys, asked, options, alreadyConfirmed))
    } else if (inMemory >= minKeysToConfirm) {
      // This asks for a confirmation now. It gives a function that waits for it, unless the servers hang.
      const confirmed = confirmations.ahead(caller, options.readTimeout)
      if (confirmed !== undefined) return ReadGroups.reading(caller, fromBoth(keys, asked, options, confirmed))
    }
    // Memory cannot help, so all keys are fetched. `beside` meanwhile gets a confirmation for the group's later reads.
    return confirmations.beside(caller, options.readTimeout, fromServers(keys, options))
  }
}
