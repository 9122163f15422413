/**
 * Reads keys from the back end beneath a near cache, and holds the replies in the near cache's **memory**. Three groups
 * of a read's options matter here:
 *
 * - `fresh` and `skipsMemory` forbid an answer from before the read began. `fresh` also asks a raft cluster's leader.
 * - `isGuess` names keys that are only prefetched, and may be left unread.
 * - `withTimeLeft` asks for each hit's TTL, except for the keys of `knowsTimeLeft`. A near cache above this one
 *   sets both, and other readers, such as a gateway, only the first.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import type {
  Backend,
  CommandError,
  KeyResult,
  Read,
  ReadManyOptions,
  ReadOptions,
  Results
} from "../core/backend/Backend.ts"
import * as Guesses from "../core/backend/Guesses.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import { Hit } from "../core/model/Answer.ts"
import type { Tier } from "./Tier.ts"

/** Reads keys from the back end, even if memory has them, and counts them as misses. */
export type Fetch = (keys: ReadonlyArray<string>, options?: ReadManyOptions) => Results<Read>

export const bypassesMemory = (options: ReadOptions | undefined): boolean =>
  options?.fresh === true || options?.skipsMemory === true

/**
 * Concurrent reads of a key share a request if this text is equal: they handle outages and timeouts alike, and both or
 * neither may leave keys unread. A read that bypasses memory shares none, since the request may be older than the read.
 */
const variantOf = ({ failsOpen }: Backend, options: ReadManyOptions): string | undefined =>
  bypassesMemory(options)
    ? undefined
    : `${options.strict === true || !failsOpen} ${options.readTimeout} ${options.isGuess !== undefined}`

const beforeAnyExpiry = -Infinity

/**
 * With `shareValues`, memory has a slot beside each entry for its decoded value. This gives a fetched hit the slot of
 * the entry that was just held for it, so that what the caller decodes serves later hits too.
 */
const withDecodedSlot = ({ entries }: Tier, key: string, read: Read): Read => {
  if (read._tag === "Miss" || ReservedKeys.isTagVersion(key)) return read
  const held = entries.peek(key, beforeAnyExpiry)
  if (held?._tag !== "Hit" || held.value !== read.value || held.decoded === undefined) return read
  return Object.assign(new Hit(read.value), { decoded: held.decoded })
}

export const make = (backend: Backend, tier: Tier): Fetch => {
  const isConsistent = tier.confirmations !== undefined
  // A consistent near cache serves no old value, so it must not read from a near cache or a raft follower, which lag.
  const withoutLag = isConsistent ? { fresh: true, trustsMemory: false } : undefined

  /**
   * `heldVersions` are the keys that memory has as tag versions, the small entries that show whether a tag has been
   * expired. Most are unchanged, so their TTLs are not asked for again, unless the caller needs them.
   */
  const fetchAndHold = (keys: ReadonlyArray<string>, options: ReadManyOptions, heldVersions: ReadonlySet<string>) => {
    const needsTimeLeft = options.withTimeLeft === true
    const sentAt = tier.now()
    const knowsTimeLeft = (key: string) =>
      heldVersions.has(key) && (!needsTimeLeft || options.knowsTimeLeft?.(key) === true)
    const results = tier.requests.get(keys, {
      variant: variantOf(backend, options),
      hold: (key, read) => tier.hold(key, read, options, sentAt, heldVersions.has(key)),
      ask: (asked, onFound) => {
        const report = (index: number, result: KeyResult<Read>) =>
          onFound(index, Result.match(result, { onFailure: Exit.fail, onSuccess: Exit.succeed }))
        // An early failure is not final, because a back end that fails open replaces it at the end.
        const onResult: typeof report = (index, result) =>
          Result.isSuccess(result) ? report(index, result) : undefined
        return Effect.map(
          backend.getMany(asked, { ...options, ...withoutLag, withTimeLeft: true, knowsTimeLeft, onResult }),
          (results) => results.forEach((result, at) => report(at, result))
        )
      }
    })
    // A `fresh` read takes nothing from memory, and a hit with a slot lacks the TTL. A near cache that is not
    // consistent shares decoded values only on hits in memory.
    const getsSlot = isConsistent && options.fresh !== true && !needsTimeLeft
    return Effect.flatMap(results, (exits) =>
      exits.every(Exit.isSuccess)
        ? Effect.succeed(
            exits.map(({ value }, at) =>
              Result.succeed(getsSlot ? withDecodedSlot(tier, keys[at] ?? "", value) : value)
            )
          )
        : Effect.forEach(exits, resultOf)
    )
  }

  const fetchOnly: Fetch = (keys, options) => backend.getMany(keys, { ...options, ...withoutLag })

  return (keys, options = {}) => {
    // Guesses get no request of their own.
    if (options.isGuess !== undefined && keys.every(options.isGuess))
      return Effect.succeed(keys.map(() => Guesses.unread))
    tier.missed(keys.length)
    // The caller wants nothing held, as when an expiry of tags reads their versions only to replace them.
    if (options.holdFor === 0 && options.fresh === true) return fetchOnly(keys, options)
    const now = tier.now()
    const heldVersions = new Set<string>()
    const lacking: Array<string> = []
    for (const key of keys) {
      const held = tier.entries.peek(key, now)
      if (held === undefined) lacking.push(key)
      else if (held._tag === "Hit" && ReservedKeys.isTagVersion(key)) heldVersions.add(key)
    }
    if (tier.admission.admits(lacking)) return fetchAndHold(keys, options, heldVersions)
    // Memory is full, and has declined the results. Unless it is consistent, it could serve an old entry after this
    // read has seen a new one, so those entries are dropped.
    const holdsEntries = lacking.length + heldVersions.size < keys.length
    if (!isConsistent && holdsEntries) keys.filter((key) => !ReservedKeys.isTagVersion(key)).forEach(tier.drop)
    return fetchOnly(keys, options)
  }
}

const resultOf = <A>(exit: Exit.Exit<A, CommandError>): Effect.Effect<KeyResult<A>> =>
  Exit.match(exit, {
    onSuccess: (value) => Effect.succeed(Result.succeed(value)),
    onFailure: (cause) => {
      const error = Cause.findError(cause)
      return Result.isSuccess(error) ? Effect.succeed(Result.fail(error.success)) : Effect.failCause(error.failure)
    }
  })
