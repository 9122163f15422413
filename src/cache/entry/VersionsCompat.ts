/**
 * Finds the values that Effect 3 stored under an automatic version.
 *
 * COMPAT(0.12.0, data): On Effect 3, that release computed another automatic version for the same schema. A session
 * would be lost if that counted as a miss.
 *
 * A name does not show which Effect has computed it, and an entry does not show whether it was put or loaded. So a
 * value is only a candidate here, and its reader decodes it strictly. It has the key, expiry and tags of any other
 * entry, so every invalidation ends it.
 */
import * as Result from "effect/Result"
import type { Json } from "../../core/model/Json.ts"
import { exact, type Format, membersOf, nothing, versionsIn } from "./EntryFormat.ts"

/** Each new entry says which Effect has computed its automatic version. Another name then means another schema. */
export const marks = { effect: 4 } as const

/** An automatic version has 32 bits in base 36. One in 90,000 is shorter, as names that users choose often are. */
const automaticName = /^[\da-z]{4,7}$/

/**
 * The value under a key that may have no other source. A `put` leaves one version, and only loads add others, so a key
 * with several versions has a source.
 */
export const writtenValueIn = (json: Json): ReturnType<Format["read"]> | undefined => {
  const [only, ...others] = Object.entries(versionsIn(json))
  if (only === undefined || others.length > 0) return undefined
  const [name, stored] = only
  const { absentUntil, expiresAt } = membersOf(json)
  const hasUnnamed = expiresAt !== nothing.expiresAt || absentUntil !== undefined
  if (hasUnnamed || !automaticName.test(name) || "effect" in membersOf(stored)) return undefined
  const entry = Result.getOrUndefined(exact.read(stored))
  return entry?._tag === "Value" ? Result.succeed({ ...entry, isOfOtherVersion: true }) : undefined
}
