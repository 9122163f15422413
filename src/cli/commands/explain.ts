/** `ghostdb get --explain`: where an entry is, how old, how long it lasts, and what has ended it. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import * as Owners from "../../cache/context/Owners.js"
import { GhostDB } from "../../GhostDB.js"
import { shorten } from "../../model/shown.js"
import { type Located, locate } from "../../operator/Locate.js"
import * as Ring from "../../ring/Ring.js"
import { type ConnectionOptions, replicasOf, topologyNow, withConnections } from "../connection.js"
import * as Explain from "../Explain.js"
import { NegativeAnswer, UsageError } from "../exit.js"
import { escapeControls, print, span, toJson } from "../terminal/output.js"

/** Finds the node that serves a key. If that is a fallback node, it also names the dead owner. */
const placeOf = (key: string, replicas: number) =>
  Effect.map(topologyNow, ({ dead, leader, live }) => {
    const nodes = [...live, ...dead].map(({ node }) => node)
    const owners = Ring.owners(Ring.make(nodes, { replicas }), key)
    const [serving] = owners.flatMap((owner) => live.filter(({ node }) => node === owner))
    const [owner = ""] = owners
    const node = serving?.node ?? owner
    return serving !== undefined && Option.contains(serving.dialect, "raft")
      ? { node: Option.getOrElse(leader, () => node), replicated: true, standsInFor: null }
      : { node, replicated: false, standsInFor: node === owner ? null : owner }
  })

/** An entry as `--json` prints it. Null is unknown; the time left is below 0 when the TTL is over. */
const documentOf = ({ endedBy, entry, isExact, state, version }: Explain.Explained, located: Located, now: number) => {
  const left = isExact ? entry.expiresAt - now : located.keptFor
  return {
    version,
    kind: entry._tag.toLowerCase(),
    state,
    ageMillis: Number.isFinite(entry.loadedAt) ? Math.max(now - entry.loadedAt, 0) : null,
    leftMillis: left === Infinity ? ("forever" as const) : (left ?? null),
    tags: Owners.given(entry.tags),
    endedBy,
    value: entry.json
  }
}

type Line = readonly [name: string, text: string]

const states = {
  fresh: "fresh",
  stale: "stale: served during a reload for as long as its store's staleFor allows, otherwise a miss",
  ended: "ended: a miss for its store"
}

const causeOf = (cause: Explain.EndedBy, now: number, isGuess: boolean): Line => {
  const who = "tag" in cause ? `the tag ${toJson(cause.tag)}` : `the store ${toJson(cause.prefix)}`
  const done = "tag" in cause || cause.keepsStale ? "expired" : "cleared"
  const when =
    cause.at === null ? `which may have been ${done}: its version is gone` : `${done} ${span(now - cause.at)} ago`
  const doubt = "prefix" in cause && isGuess ? " (if its store is another, give --prefix)" : ""
  return [cause.keepsStale ? "stale by" : "ended by", `${who}, ${when}${doubt}`]
}

const timeLeft = ({ endedBy, leftMillis: left }: ReturnType<typeof documentOf>): string => {
  if (left === null) return "unknown: neither the entry nor this server tells"
  if (left !== "forever" && left <= 0) return `none: its TTL ended ${span(-left)} ago`
  if (left === "forever") return endedBy.length > 0 ? "none" : "forever"
  return endedBy.length > 0 ? `none; its TTL would have lasted ${span(left)} more` : span(left)
}

const linesOf = (entry: ReturnType<typeof documentOf>, now: number, isGuess: boolean): ReadonlyArray<Line> => [
  ["version", entry.version ?? ""],
  [entry.kind, entry.kind === "absence" ? "the loader had no value for this key" : shorten(toJson(entry.value))],
  ["state", states[entry.state]],
  ...entry.endedBy.map((cause) => causeOf(cause, now, isGuess)),
  ["age", entry.ageMillis === null ? "unknown: the entry does not record it" : span(entry.ageMillis)],
  ["time left", timeLeft(entry)],
  ["tags", entry.tags.map((tag) => toJson(tag)).join(", ")]
]

const block = (lines: ReadonlyArray<Line>): string =>
  lines.flatMap(([name, text]) => (text === "" ? [] : `${name.padEnd(11)}${escapeControls(text)}`)).join("\n")

/** `ghostdb get --explain` */
export const explain = (
  connection: ConnectionOptions,
  owner: Owners.Owner,
  key: string,
  prefix: string | undefined,
  json: boolean
) =>
  withConnections(
    connection,
    Effect.fnUntraced(function* (connections, nodes) {
      if (!key.startsWith(prefix ?? ""))
        return yield* new UsageError({ message: "KEY is the whole key, with --prefix" })
      const own = Owners.keyOf(owner, ReservedKeys.ofUser(key))
      const stored = yield* (yield* GhostDB).get(own)
      const found = Option.isSome(stored)
      const place = yield* placeOf(own, replicasOf(connection, nodes))
      const located = yield* locate(connections, place.node, own)
      const explained = found ? yield* Explain.explain(yield* GhostDB, owner, key, stored.value, prefix) : []
      const now = yield* Clock.currentTimeMillis
      const entries = explained.map((one) => documentOf(one, located, now))
      const standIn = place.standsInFor === null ? "" : `, in place of ${place.standsInFor}, which does not answer`
      const head: ReadonlyArray<Line> = [
        ["key", toJson(key)],
        ["node", `${place.node}${place.replicated ? ", and each other member of its raft cluster" : standIn}`],
        ["server", located.server ?? ""],
        ["state", entries.length > 0 ? "" : "missing: never stored, or deleted, expired or evicted"]
      ]
      yield* print(
        json
          ? toJson({ key, found, ...place, server: located.server ?? null, entries })
          : [head, ...entries.map((entry) => linesOf(entry, now, prefix === undefined))].map(block).join("\n\n")
      )
      if (!found) return yield* new NegativeAnswer({ message: "" })
    })
  )
