/**
 * Reads keys from the back end beneath a near cache, and holds what it finds in the near cache's **memory**, whose
 * parts are the `Tier`. The keys include **tag versions**: small entries that show whether a tag has been expired.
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

  /** Gives a hit its held entry's slot for a decoded value, so that what the caller decodes is kept there. */
  const withSlot = (key: string, read: Read): Read => {
    if (read._tag === "Miss" || ReservedKeys.isTagVersion(key)) return read
    const held = tier.peek(key, -Infinity)
    if (held?._tag !== "Hit" || held.value !== read.value || held.decoded === undefined) return read
    return Object.assign(new Hit(read.value), { decoded: held.decoded })
  }

  /** `heldVersions` are tag versions in memory. Most are unchanged, so the server need not say their TTLs again. */
  const fetchAndHold = (keys: ReadonlyArray<string>, options: ReadManyOptions, heldVersions: ReadonlySet<string>) => {
    const { fresh, isGuess, readTimeout, strict, withTimeLeft } = options
    const sentAt = tier.memory.now()
    // A near cache above this one may need the time left even so.
    const knowsTimeLeft = (key: string) =>
      heldVersions.has(key) && (withTimeLeft !== true || options.knowsTimeLeft?.(key) === true)
    const results = tier.requests.get(keys, {
      // A read that bypasses memory shares no request, since that may be older than the read. Other reads share one
      // only if they handle outages and timeouts alike, and agree in having optional keys (`isGuess`), which may be
      // left unread.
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
    // A read inside a load (`fresh`), or by a near cache above this one (`withTimeLeft`), never gets a shared value. A
    // near cache that is not consistent shares only what memory answers.
    const mayShare = tier.confirmations !== undefined && fresh !== true && withTimeLeft !== true
    return Effect.flatMap(results, (exits) =>
      exits.every(Exit.isSuccess)
        ? Effect.succeed(
            exits.map(({ value }, at) => Result.succeed(mayShare ? withSlot(keys[at] ?? "", value) : value))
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
    // An expiry reads versions only to replace them, so they are not held.
    if (options.holdFor === 0 && options.fresh === true) return readWithoutHolding()
    const now = tier.memory.now()
    const heldVersions = new Set<string>()
    const lacking: Array<string> = []
    for (const key of keys) {
      const held = tier.peek(key, now)
      if (held === undefined) lacking.push(key)
      else if (held._tag === "Hit" && ReservedKeys.isTagVersion(key)) heldVersions.add(key)
    }
    if (tier.admission.admits(lacking)) return fetchAndHold(keys, options, heldVersions)
    // Memory that is not consistent must not serve its old entry after this read has seen a new one.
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
