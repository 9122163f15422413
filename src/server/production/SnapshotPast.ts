/**
 * Converts a node's `Past` to and from the members of its snapshot's first block, `about`. A **hint** is a key that the
 * node has written in the place of an unreachable node, which has yet to learn of that.
 *
 * | in `Past`    | in `about`                       | meaning                                                       |
 * | ------------ | -------------------------------- | ------------------------------------------------------------- |
 * | `leftAt`     | `until`                          | from when on the node may have missed writes                  |
 * | `hints`      | `owed.hints`                     | the hints that it has not delivered                           |
 * | `hintsSince` | `owed.since`, or `standsInSince` | from when on those are complete                               |
 * | `since`      | `since`                          | from when on it has lost no entry that records a tag's expiry |
 * | `epoch`      | `era`                            | a random name, which changes when it may have lost one        |
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Past } from "../handoff/StartState.ts"
import type * as WrittenSince from "./WrittenSince.ts"

const decodeOwed = Schema.decodeUnknownOption(
  Schema.Struct({
    since: Schema.Number,
    hints: Schema.Array(Schema.Tuple([Schema.String, Schema.NullOr(Schema.Array(Schema.String))]))
  })
)

/**
 * If there are hints, `standsInSince` is `now`, so that a reader which cannot decode `owed` does not believe that it
 * has them.
 */
export const aboutOf = ({ epoch, hints = [], hintsSince, leftAt, since }: Past, now: number): object => ({
  since,
  era: epoch,
  until: leftAt,
  ...(hints.length === 0 ? { standsInSince: hintsSince } : { standsInSince: now, owed: { since: hintsSince, hints } })
})

/**
 * `crash` is the record of the writes since the snapshot, which exists only if the last run did not stop cleanly.
 *
 * COMPAT(0.1.0, data): The first snapshots of that release have none of these members. Their nodes neither kept hints
 * nor got any, so an upgrade loses none: the node reports no gap in its hints, and has no absence that must be covered.
 */
export const pastOf = (
  about: Readonly<Record<string, unknown>>,
  crash: WrittenSince.Found | undefined,
  startedAt: number
): Past => {
  const time = (member: unknown) => (typeof member === "number" ? member : undefined)
  const lostTagVersion = crash?.lostTagVersion === true
  const owed = Option.getOrUndefined(decodeOwed(about.owed))
  return {
    since: lostTagVersion ? startedAt : (time(about.since) ?? 0),
    epoch: !lostTagVersion && typeof about.era === "string" ? about.era : undefined,
    leftAt: crash?.until ?? time(about.until),
    hintsSince: crash?.hasAllHints === false ? startedAt : (owed?.since ?? time(about.standsInSince) ?? 0),
    hints: owed?.hints
  }
}
