/** How a near cache reads. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type * as Option from "effect/Option"
import * as Intent from "../backend/Intent.js"
import type * as ManyKeys from "../backend/ManyKeys.js"
import * as ReservedKeys from "../backend/ReservedKeys.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { Json } from "../model/Json.js"
import type { NearQuery, NearRequests } from "./NearRequests.js"

/** The near cache's entries and the operations on them. */
export interface Tier {
  readonly requests: NearRequests
  /** The held value of a key; counts a hit if there is one. */
  readonly find: (key: string) => Option.Option<Json> | undefined
  /** Counts keys that must be read from nodes. Returns the total so far. */
  readonly missed: (count: number) => number
}

/** Whether the near cache handles this key. Invalid keys of untyped code are left to the client, which rejects them. */
export const isNear = (key: string): boolean => typeof key === "string" && !ReservedKeys.isVolatile(key)

/** How to read keys with an intent, after this many misses. A `fresh` read must not share an older request. */
export const asking = (intent: Intent.Intent, misses: number, ask: NearQuery["ask"]): NearQuery => {
  const { fresh, holdFor = Infinity, strict } = intent
  return {
    variant: fresh === true ? `fresh ${misses}` : strict === true ? "strict" : "",
    holdFor,
    ask
  }
}

/** Reads keys from the near cache, and the others from the nodes. */
export const make = (nodes: ManyKeys.ManyKeys, tier: Tier): ManyKeys.ManyKeys["get"] => {
  const fetch = (keys: ReadonlyArray<string>, intent: Intent.Intent) =>
    tier.requests.get(
      keys,
      asking(intent, tier.missed(keys.length), (asked, onFound) => {
        const onResult = (index: number, result: ManyKeys.KeyResult<Option.Option<Json>>) =>
          onFound(index, Exit.fromEither(result))
        return Effect.map(
          // A client that fails open decides about failures at the end.
          nodes.get(asked, (index, result) => (Either.isRight(result) ? onResult(index, result) : undefined)),
          (results) => results.forEach((result, at) => onResult(at, result))
        )
      })
    )

  return (keys) =>
    Effect.flatMap(Intent.current, (intent) => {
      const results: Array<ManyKeys.KeyResult<Option.Option<Json>>> = []
      const missing: Array<readonly [index: number, key: string]> = []
      const others: Array<readonly [index: number, key: string]> = []
      for (const [index, key] of keys.entries()) {
        const found = !isNear(key) || intent.fresh === true ? undefined : tier.find(key)
        if (found !== undefined) results[index] = Either.right(found)
        else (isNear(key) ? missing : others).push([index, key])
      }
      const read = (
        places: typeof missing,
        get: (keys: ReadonlyArray<string>) => Effect.Effect<ReadonlyArray<ManyKeys.KeyResult<Option.Option<Json>>>>
      ) =>
        places.length === 0
          ? Effect.void
          : Effect.map(get(places.map(([, key]) => key)), (found) => {
              for (const [at, result] of found.entries()) results[places[at]?.[0] ?? 0] = result
            })
      const near = read(missing, (keys) => Effect.flatMap(fetch(keys, intent), Effect.forEach(resultOf)))
      const far = read(others, nodes.get)
      const both = others.length === 0 ? near : Effect.all([near, far], { concurrency: "unbounded", discard: true })
      return Effect.as(both, results)
    })
}

/** An expected error of the command is the key's result. */
const resultOf = <A>(exit: Exit.Exit<A, NoMoreServers | KeyError>): Effect.Effect<ManyKeys.KeyResult<A>> =>
  Exit.match(exit, {
    onSuccess: (value) => Effect.succeed(Either.right(value)),
    onFailure: (cause) =>
      Either.match(Cause.failureOrCause(cause), {
        onLeft: (error) => Effect.succeed(Either.left(error)),
        onRight: Effect.failCause
      })
  })
