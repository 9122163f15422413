/**
 * Notices when a tenant writes a key that also has a **written** entry (one that was put, not loaded) **outside**, that
 * is, in no tenant's namespace. The tenant's write leaves that entry alone, since it may have no other source. But it
 * may also be the session that was `put` before its tenant was known, and that a logout is meant to end.
 *
 * `BorderChecks.ts` decides whether such a write is refused with a defect, or only gets a warning.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend } from "../../core/backend/Backend.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as WithReadTimeout from "../../core/backend/WithReadTimeout.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import * as StoreUse from "../context/StoreUse.ts"
import * as Entries from "../entry/Entries.ts"
import * as Freshness from "../entry/Freshness.ts"
import * as PlainCopies from "../partitions/PlainCopies.ts"
import * as Warnings from "../Warnings.ts"

/** A check waits at most this many milliseconds for its answer. */
const readTimeout = 500

/** The store as callers outside any namespace see it. */
interface Outside<A, R> {
  readonly client: Backend
  readonly entries: Entries.Entries<A, R>
  /** Whether the tenant's write also removes the key's entry outside, if a load has stored that entry. */
  readonly removesLoaded: boolean
}

/** The check expects no tags, so the read prefetches nothing for them. */
const noTags = { named: [], guessed: [] }

/** The written entries that a `get` outside any namespace would find under these keys of a tenant. */
const writtenOutside = Effect.fnUntraced(function* <A, R>(
  { client, removesLoaded, entries }: Outside<A, R>,
  keys: ReadonlyArray<string>
) {
  const outside = keys.map((key) => ReservedKeys.outOfNamespace(String(key)).text)
  // Plain JSON does not show whether it was put. If this client has loaded it, the tenant's write removes it anyway.
  const isFromLoad =
    removesLoaded && !entries.format.hasEnvelope ? PlainCopies.beforeRead(client.context, outside) : undefined
  // `strict` makes an outage an error instead of a miss. The other options bypass a near cache: if it kept these
  // misses, it would answer later reads of the keys with them.
  const options = { strict: true, skipsMemory: true, holdFor: 0 } as const
  const reads = yield* Entries.findMany(WithReadTimeout.within(client, readTimeout), entries, outside, noTags, options)
  const now = yield* Clock.currentTimeMillis
  return reads.map(Result.getOrUndefined).flatMap((found) => {
    if (found?._tag !== "Found" || isFromLoad?.(found.key, found.json) === true) return []
    const freshness = Freshness.of(found, now, Freshness.withoutReloads)
    return freshness._tag === "Fresh" && !freshness.entry.isLoaded ? [freshness.entry] : []
  })
})

const warn = <A, R>({ client: { context }, entries: { name } }: Outside<A, R>): Effect.Effect<void> => {
  // One warning is enough, so the flag spares later writes the request of `warnIfAny`.
  StoreUse.of(context, name.text).isWarned = true
  return Warnings.tenantWriteLeftOutsideEntry(context, name.text)
}

export const warnIfAny = <A, R>(outside: Outside<A, R>, keys: ReadonlyArray<string>): Effect.Effect<void> =>
  Effect.flatMap(writtenOutside(outside, keys), (found) => (found.length === 0 ? Effect.void : warn(outside)))

/**
 * Like {@link warnIfAny}, but dies. It only warns if the entries' envelopes all lack `writtenAt`, the time of a `put`,
 * since such entries may come from a load after all.
 */
export const refuse = Effect.fnUntraced(function* <A, R>(outside: Outside<A, R>, keys: ReadonlyArray<string>) {
  const { format, name } = outside.entries
  const found = yield* writtenOutside(outside, keys)
  if (found.length === 0) return
  if (format.hasEnvelope && found.every(({ writtenAt }) => writtenAt === undefined)) return yield* warn(outside)
  return yield* Effect.die(
    illegal(
      `a tenant invalidates a key of the store ${shown(name.text)}, whose entry outside any namespace may be an only copy, and stays: to end it, use GhostDB.withoutNamespace or give the store namespace: "common"; to leave it, namespace: "optional"`
    )
  )
})
