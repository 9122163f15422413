/**
 * Describes a cache entry for `ghostdb get --explain` and `ghostdb ui`: as a JSON document, and as labelled lines of
 * text. An entry's **inner keys** are those that its load has read from the cache, so that a write of one ends it.
 */
import * as Owners from "../../cache/context/Owners.ts"
import { span, toJson } from "../terminal/output.ts"
import type * as InspectEntry from "./InspectEntry.ts"

/**
 * An entry as `--json` prints it. Null means unknown, and the time left is below 0 when the TTL is over. `keptFor` is
 * how long the server keeps the key, which is the time left of an entry that does not record its own end.
 */
export const documentOf = (explained: InspectEntry.Explained, keptFor: number | undefined, now: number) => {
  const { endedBy, entry, isExact, state, version } = explained
  const left = isExact ? entry.expiresAt - now : keptFor
  return {
    version,
    kind: entry._tag.toLowerCase(),
    state,
    ageMillis: Number.isFinite(entry.loadedAt) ? Math.max(now - entry.loadedAt, 0) : null,
    leftMillis: left === Infinity ? ("forever" as const) : (left ?? null),
    tags: Owners.userTagsOf(entry.tags),
    endedBy,
    value: entry.json
  }
}

export type Line = readonly [name: string, text: string]

const states = {
  fresh: "fresh",
  stale: "stale: served during a reload for as long as its store's staleFor allows, otherwise a miss",
  ended: "ended: a miss for its store",
  distrusted: "distrusted: its server may have missed a removal, so its store loads it again"
}

const causeOf = (cause: InspectEntry.EndedBy, now: number, hint: string | undefined): Line => {
  const [who, verb] =
    "tag" in cause
      ? [`the tag ${toJson(cause.tag)}`, "expired"]
      : "key" in cause
        ? [`the inner key ${toJson(cause.key)}`, "written"]
        : [`the store ${toJson(cause.prefix)}`, "cleared"]
  const done = cause.keepsStale ? "expired" : verb
  const when =
    cause.at === null ? `which may have been ${done}: its version is gone` : `${done} ${span(now - cause.at)} ago`
  const doubt = "prefix" in cause && hint !== undefined ? ` (if the entry is of another store, ${hint})` : ""
  return [cause.keepsStale ? "stale by" : "ended by", `${who}, ${when}${doubt}`]
}

export const timeLeft = ({
  endedBy,
  leftMillis: left
}: Pick<ReturnType<typeof documentOf>, "endedBy" | "leftMillis">): string => {
  if (left === null) return "unknown: neither the entry nor this server tells"
  if (left !== "forever" && left <= 0) return `none: its TTL ended ${span(-left)} ago`
  if (left === "forever") return endedBy.length > 0 ? "none" : "forever"
  return endedBy.length > 0 ? `none; its TTL would have lasted ${span(left)} more` : span(left)
}

/** `hint` is given if the entry's store was guessed, and tells the user how to name the right one. */
export const linesOf = (
  entry: ReturnType<typeof documentOf>,
  now: number,
  { hint, indent }: { readonly hint: string | undefined; readonly indent?: number }
): ReadonlyArray<Line> => {
  const lines: ReadonlyArray<Line> = [
    ["version", entry.version ?? ""],
    [entry.kind, entry.kind === "absence" ? "the loader had no value for this key" : toJson(entry.value, indent)],
    ["state", states[entry.state]],
    ...entry.endedBy.map((cause) => causeOf(cause, now, hint)),
    ["age", entry.ageMillis === null ? "unknown: the entry does not record it" : span(entry.ageMillis)],
    ["time left", timeLeft(entry)],
    ["tags", entry.tags.map((tag) => toJson(tag)).join(", ")]
  ]
  return lines.filter(([, text]) => text !== "")
}

export const missing = "missing: never stored, or deleted, expired or evicted"
