/**
 * COMPAT(0.2.0, data): Reads the tagged entries of releases up to 0.2.0, whose loads made no tag versions. A tag
 * without a version counted as never expired, and an entry recorded the absence as `?`, followed by the node's epoch if
 * it had one. The danger is that such an entry would be valid again if the tag version that `expireTags` wrote expired
 * first.
 *
 * A tag's **version** is a small entry on the server. A tagged entry stores the version's id in a text, its **record**,
 * and is valid only while the version has that id. A node's **epoch** changes whenever it may have lost a version.
 */
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { perOwner } from "../../core/model/perProcess.ts"
import { isAbsence } from "./TagIds.ts"

/**
 * The id to compare with `currentId`, given the fields of a record, which spaces separate:
 *
 * - `7f` or `?e1` gives that id.
 * - `?e1 7f` is from an entry that was stored while the tag's usual node, which had `7f`, was away. Either id is valid.
 * - `?` is a missing version on a server without epochs, and cannot be compared with another `?…`. The result is then
 *   undefined, and the entry is valid if its load is later than the version's time.
 */
export const recordedId = ([id = "", usualId]: ReadonlyArray<string>, currentId: string): string | undefined => {
  if (id === currentId || usualId === currentId) return currentId
  return isAbsence(id) && isAbsence(currentId) && (id === "?" || currentId === "?") ? undefined : id
}

const latest = perOwner("TagVersions/unversioned", () => ({ expiresAt: -Infinity }))

/**
 * Remembers the latest expiry time among the entries that the client has read and that record no version for a tag.
 * Their `record` of the tag is `?…`, or undefined if they have stored none for it.
 */
export const recordEntry = (
  context: ClientContext,
  record: string | undefined,
  expiresAt: number | undefined
): void => {
  if (expiresAt === undefined || (record !== undefined && !isAbsence(record))) return
  const known = latest(context)
  known.expiresAt = Math.max(known.expiresAt, expiresAt)
}

/**
 * The time until which a tag version from `expireTags` must live to keep invalid the entries that have recorded no
 * version. One such entry shows that there are others, which are assumed to outlive it by `margin` milliseconds at
 * most.
 */
export const versionsNeededUntil = (context: ClientContext, margin: number): number =>
  latest(context).expiresAt + margin
