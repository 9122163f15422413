/**
 * Reads keys from the back end beneath a near cache, and holds what it finds in the near cache's **memory**, which
 * `Tier` gives access to. The keys include **tag versions**: small entries that show whether a tag has been expired.
 *
 * A **consistent** near cache, which is one with `tier.confirmations`, answers from memory only after the servers have
 * confirmed that they have reported all earlier writes.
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

/** Whether a read takes no answer from memory, nor from an earlier request. */
export const bypassesMemory = (options: ReadOptions | undefined): boolean =>
  options?.fresh === true || options?.skipsMemory === true

export const make = (backend: Backend, tier: Tier): Fetch => {
  // A consistent near cache must not read from a near cache or a raft follower beneath it, which may lag.
  const freshIfConsistent = tier.confirmations && { fresh: true, trustsMemory: false }

  /**
   * A near cache may keep a decoded value beside an entry's JSON, which all readers then share. This attaches the slot
   * for that value (`decoded`) to a fetched hit, so that what the caller decodes serves later hits too.
   */
  const withDecodedSlot = (key: string, read: Read): Read => {
    if (read._tag === "Miss" || ReservedKeys.isTagVersion(key)) return read
    const held = tier.peek(key, -Infinity)
    if (held?._tag !== "Hit" || held.value !== read.value || held.decoded === undefined) return read
    return Object.assign(new Hit(read.value), { decoded: held.decoded })
  }

  /** `heldVersions` are tag versions in memory. Most are unchanged, so the server need not say their TTLs again. */
  const fetchAndHold = (keys: ReadonlyArray<string>, options: ReadManyOptions, heldVersions: ReadonlySet<string>) => {
    const { fresh, isGuess, readTimeout, strict, withTimeLeft } = options
    const sentAt = tier.memory.now()
    // The TTL of a held version is still asked for if a near cache above this one needs it, and does not know it.
    const knowsTimeLeft = (key: string) =>
      heldVersions.has(key) && (withTimeLeft !== true || options.knowsTimeLeft?.(key) === true)
    const results = tier.requests.get(keys, {
      // Concurrent reads of a key share a request if they have the same `variant`: they handle outages and timeouts
      // alike, and both or neither have optional keys (`isGuess`), which may be left unread. A read that bypasses
      // memory shares none, since the request may be older than the read.
      variant: bypassesMemory(options)
        ? undefined
        : `${strict === true || !backend.failsOpen} ${readTimeout} ${isGuess !== undefined}`,
      hold: (key, read) => tier.hold(key, read, options, sentAt, heldVersions.has(key)),
      ask: (asked, onFound) => {
        const report = (index: number, result: KeyResult<Read>) =>
          onFound(index, Result.match(result, { onFailure: Exit.fail, onSuccess: Exit.succeed }))
        // An early failure is not final, because a back end that fails open replaces it at the end.
        const onResult: typeof report = (index, result) =>
          Result.isSuccess(result) ? report(index, result) : undefined
        return Effect.map(
          backend.getMany(asked, { ...options, ...freshIfConsistent, withTimeLeft: true, knowsTimeLeft, onResult }),
          (results) => results.forEach((result, at) => report(at, result))
        )
      }
    })
    // A read inside the computation of another cached value (`fresh`), or by a near cache above this one
    // (`withTimeLeft`), never gets a shared decoded value. A near cache that is not consistent shares decoded values
    // only on hits in memory.
    const mayShare = tier.confirmations !== undefined && fresh !== true && withTimeLeft !== true
    return Effect.flatMap(results, (exits) =>
      exits.every(Exit.isSuccess)
        ? Effect.succeed(
            exits.map(({ value }, at) => Result.succeed(mayShare ? withDecodedSlot(keys[at] ?? "", value) : value))
          )
        : Effect.forEach(exits, resultOf)
    )
  }

  return (keys, options = {}) => {
    // Keys that the caller only might need (`isGuess`) get no request of their own, and are left unread.
    if (options.isGuess !== undefined && keys.every(options.isGuess))
      return Effect.succeed(keys.map(() => Guesses.unread))
    tier.missed(keys.length)
    const readWithoutHolding = () => backend.getMany(keys, { ...options, ...freshIfConsistent })
    // The caller wants nothing held, as when an expiry of tags reads their versions only to replace them.
    if (options.holdFor === 0 && options.fresh === true) return readWithoutHolding()
    const now = tier.memory.now()
    const heldVersions = new Set<string>()
    const lacking: Array<string> = []
    for (const key of keys) {
      const held = tier.peek(key, now)
      if (held === undefined) lacking.push(key)
      else if (held._tag === "Hit" && ReservedKeys.isTagVersion(key)) heldVersions.add(key)
    }
    // A full memory may decline a rare read that would add several keys, as they would be evicted before their next
    // use.
    if (tier.admission.admits(lacking)) return fetchAndHold(keys, options, heldVersions)
    // The results will not be held. If memory has an entry for one of the keys, and is not consistent, it could serve
    // that old entry after this read has seen a new one. So the entries are dropped.
    if (tier.confirmations === undefined && lacking.length + heldVersions.size < keys.length)
      keys.filter((key) => !ReservedKeys.isTagVersion(key)).forEach(tier.drop)
    return readWithoutHolding()
  }
}

/** Turns a request's exit into a key's result. A typed error becomes a `Failure`, and any other is passed on. */
const resultOf = <A>(exit: Exit.Exit<A, CommandError>): Effect.Effect<KeyResult<A>> =>
  Exit.match(exit, {
    onSuccess: (value) => Effect.succeed(Result.succeed(value)),
    onFailure: (cause) =>
      Result.match(Result.flip(Cause.findError(cause)), {
        onFailure: (error) => Effect.succeed(Result.fail(error)),
        onSuccess: Effect.failCause
      })
  })
