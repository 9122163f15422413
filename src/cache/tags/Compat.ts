/**
 * COMPAT(0.2.0, data): Reads the tagged entries of releases up to 0.2.0, whose loads made no tag versions. A tag without
 * a version counted as never expired, and an entry recorded that absence as `?`, followed by the node's epoch if it had
 * one. Such an entry is valid again when the version of an expiry is gone.
 */
import type { ClientContext } from "../../backend/ClientContext.js"
import { perOwner } from "../../model/perProcess.js"
import { isAbsence } from "./TagIds.js"

/**
 * The id to compare with the current one, for a record without a token. It is undefined if only times can decide. For
 * the records of later releases it is always their one field.
 */
export const recordedId = ([id = "", ownerId]: ReadonlyArray<string>, currentId: string): string | undefined => {
  // An entry that was stored on a fallback node also has the id that the tag had on its owner.
  if (id === currentId || ownerId === currentId) return currentId
  // Of two absences, one from a server without epochs says nothing about the other.
  return isAbsence(id) && isAbsence(currentId) && (id === "?" || currentId === "?") ? undefined : id
}

const latest = /* @__PURE__ */ perOwner("TagVersions/unversioned", () => ({ expiresAt: -Infinity }))

/** Notes when an entry that the client has read expires, if it has recorded no version of a tag. */
export const noteEntry = (context: ClientContext, record: string | undefined, expiresAt: number | undefined): void => {
  if (expiresAt === undefined || (record !== undefined && !isAbsence(record))) return
  const known = latest(context)
  known.expiresAt = Math.max(known.expiresAt, expiresAt)
}

/**
 * The time until which the version of an expiry must live to keep such entries invalid. One of them shows that there
 * are others, which are assumed to outlive it by `margin` milliseconds at most.
 */
export const versionsNeededUntil = (context: ClientContext, margin: number): number =>
  latest(context).expiresAt + margin
