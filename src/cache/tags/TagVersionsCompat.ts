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
 * The version id that an entry has recorded for a tag, given the fields of its record. Later releases write a single
 * field, which is that id, or a form with a random token, which `TagState.ts` compares itself. The result is undefined
 * if the id cannot be compared with `currentId`. The caller then judges the entry by the time of its load.
 */
export const recordedId = ([id = "", ownerId]: ReadonlyArray<string>, currentId: string): string | undefined => {
  // An entry that was stored while its tag's usual node was away also has the id that the tag had there.
  if (id === currentId || ownerId === currentId) return currentId
  // An absence is an id of the form `?<epoch>`, which stands for a missing version. A server without epochs gives a
  // bare `?`, which cannot be compared with another absence.
  return isAbsence(id) && isAbsence(currentId) && (id === "?" || currentId === "?") ? undefined : id
}

const latest = perOwner("TagVersions/unversioned", () => ({ expiresAt: -Infinity }))

/**
 * Remembers the latest expiry time among the entries that the client has read and that record no version for a tag.
 * `record` is what the entry has stored for that tag.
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
