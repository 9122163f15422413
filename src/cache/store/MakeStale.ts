/**
 * A store's `expire` with `keepStale`. It rewrites the entry with an expiry in the past, under a **fence**: a token by
 * which the server refuses the rewrite if anybody else has written the key since it was read.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, CommandError } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import type { Json } from "../../core/model/Json.ts"
import { illegal } from "../../core/model/shown.ts"
import type * as Entries from "../entry/Entries.ts"
import * as Fill from "../flight/Fill.ts"
import * as KeyVersions from "../tags/KeyVersions.ts"
import { maxAttempts } from "./Writes.ts"

/**
 * Ends the TTL of a value at once, so that it is served as a stale one. Any other entry is removed. Of several calls at
 * once, one rewrites the entry, and the others find their work done.
 */
export const makeStale = Effect.fnUntraced(function* <A, R>(
  backend: Backend,
  { format, settings }: Entries.Entries<A, R>,
  key: string
): Effect.fn.Return<void, CommandError> {
  if (!format.hasEnvelope) throw illegal('keepStale: only a store with expiry: "exact" has this')
  /** True once somebody else has written the key during this call, which keeps all earlier loads from storing. */
  let wasWritten = false
  const rewrite = Effect.fnUntraced(function* (fill: Fill.Fill) {
    const read = yield* backend.get(key, { fresh: true })
    const old = read._tag === "Hit" ? Result.getOrUndefined(format.read(read.value)) : undefined
    if (old?._tag !== "Value" || old.isOfOtherVersion === true) return "has no value"
    // `isKept` marks an entry that has been made stale, here by a concurrent call.
    if (wasWritten && old.isKept === true) return "is stale"
    const now = yield* Clock.currentTimeMillis
    const expiresAt = Math.min(old.expiresAt, now) - 1
    // The cast is safe, because the value was read as JSON. Even an expired entry must be changed (hence the `- 1`),
    // since that is how a load on Redis sees a write.
    const value = format.write({ ...old, json: old.json as Json, expiresAt, isKept: true })
    const ttl = format.ttl(Math.max(old.expiresAt - now, 1), settings.staleFor)
    // Only the server's refusal proves a write: the rewrite must be sent at all (`isWanted`), and with a fence.
    const isConditional = fill.isWanted(key) && fill.isFenced(key)
    // The key's own version, which the entries that were computed from it have recorded, is made stale below.
    const answer = yield* Effect.fromResult(
      (yield* fill.store([{ key, value, ttl }], { keepsVersions: true })).get(key) ?? Result.succeed("REFUSED")
    )
    wasWritten ||= isConditional && answer === "REFUSED"
    return answer === "STORED" ? "is stale" : "is unchanged"
  })
  for (let attempt = 0; attempt < maxAttempts && typeof key === "string"; attempt++) {
    // `isExpiry` keeps concurrent calls in this process from cancelling each other.
    const entry = yield* Fill.replace(backend, key, { isExact: true, isExpiry: true }, rewrite)
    if (entry === "is stale") return yield* KeyVersions.makeStale(backend, key)
    if (entry === "has no value") break
  }
  yield* Batch.only(backend.delete([key]))
})
