/** The states in which a read may find a key: every combination of what can have happened to its entry and its tags. */

import { Effect } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as TestClock from "../../support/TestClock.ts"
import { busy, tapped } from "../../support/tapped.ts"
import type { Options, Reader } from "./readers.ts"
import { elsewhere } from "./scenes.ts"

/** The tags of a key. Each value ends with its key, so that they can come from either. */
export const tagsOf = (key: unknown) => [`team:${key}`, `user:${key}`] as const

export const sources = {
  "the key": { tags: (_, key) => tagsOf(key), staleFor: "1 hour" },
  "the value": { tags: (value) => tagsOf(value.split(" ").at(-1)), staleFor: "1 hour" }
} satisfies Record<string, Options>

export interface State {
  /** How many of its two tags the entry has recorded, if there is one. */
  readonly recorded: 0 | 1 | 2 | "absent"
  /** An entry is `"stale"` after its TTL, and `"kept"` after an `expire` with `keepStale`. */
  readonly entry: "fresh" | "stale" | "kept"
  /**
   * What has happened to the second tag since. Its version is `"unreadable"` through {@link withUnreadable}, and it is
   * `"spared"` if only the first tag has had a `keepStale`.
   */
  readonly tag: "untouched" | "expired" | "kept" | "unreadable" | "spared"
}

/** The key of a state, which names it in a failure. The number tells copies apart. */
export const keyOf = ({ entry, recorded, tag }: State, copy: number | string) => `${recorded}-${entry}-${tag}-${copy}`

export const absent: State = { recorded: "absent", entry: "fresh", tag: "untouched" }

export const statesWith = (...tags: ReadonlyArray<State["tag"]>): ReadonlyArray<State> => [
  absent,
  ...([0, 1, 2] as const).flatMap((recorded) =>
    (["fresh", "stale", "kept"] as const).flatMap((entry) => tags.map((tag) => ({ recorded, entry, tag })))
  )
]

/** How a read must take an entry. Only one that has recorded a tag is kept by that tag's `keepStale`. */
export const verdictOf = ({ entry, recorded, tag }: State): "miss" | State["entry"] => {
  if (recorded === "absent" || tag === "expired" || tag === "unreadable") return "miss"
  return tag === "untouched" ? entry : recorded >= (tag === "spared" ? 1 : 2) ? "kept" : "miss"
}

/** Brings keys into their states. Another process does that, after `warm` has run on the fresh entries. */
export const arrange = <R = never>(
  { key: one, store }: Reader,
  keys: ReadonlyMap<string, State>,
  warm: Effect.Effect<unknown, unknown, R> = Effect.void
) =>
  Effect.gen(function* () {
    const nameOf = (key: string) => one.replace("1", key)
    const where = (holds: (state: State) => boolean) => [...keys].flatMap(([key, state]) => (holds(state) ? key : []))
    const tagsWhere = (event: State["tag"], at: 0 | 1 = 1) =>
      where(({ tag }) => tag === event).map((key) => tagsOf(key)[at])
    const put = ([key, { entry, recorded }]: readonly [string, State]) =>
      recorded === "absent"
        ? Effect.void
        : store.put(nameOf(key), `cached ${key}`, {
            tags: tagsOf(key).slice(0, recorded),
            ttl: entry === "stale" ? "1 minute" : "1 hour"
          })
    const change = Effect.all([
      Effect.forEach(
        where(({ entry }) => entry === "kept"),
        (key) => store.expire(nameOf(key), { keepStale: true })
      ),
      GhostDB.expireTags(tagsWhere("expired")),
      GhostDB.expireTags([...tagsWhere("kept"), ...tagsWhere("spared", 0)], { keepStale: true })
    ])
    yield* Effect.all([elsewhere(Effect.forEach(keys, put)), TestClock.adjust(1), warm, TestClock.adjust("2 minutes")])
    yield* Effect.all([elsewhere(change), TestClock.adjust(1)])
  })

/** A client for which the server of some tags is down. */
export const withUnreadable = tapped((_, key, send) => (/user:.*unreadable/.test(key) ? busy : send))
