/** The budgets of a writer's wait, a miss and a confirmed hit. */
import { Effect } from "effect"
import { scriptIn } from "../builds.ts"
import type { Database } from "../guide/places.ts"
import { script } from "../processes.ts"
import { median } from "../report.ts"
import { seed } from "../service/data.ts"
import type { Message } from "../service/paths/rounds.ts"
import { steady } from "./steady.ts"
import type { Line } from "./verdict.ts"

const rounds = { warmUp: 4, measured: 3 }

const budgetsOf = Effect.fnUntraced(function* (from: string, part: string, places: Database["places"]) {
  const { place } = yield* places
  const { ask, receive } = yield* script(scriptIn(from, `service/paths/${part}`), [JSON.stringify(place)], steady(from))
  // The casts state what `service/paths/rounds.ts` sends.
  const labels = (yield* receive) as ReadonlyArray<string>
  const bytes = yield* Effect.forEach(labels, (label) => {
    const round = Effect.map(ask({ label, measure: "bytes" } satisfies Message), Number)
    return Effect.map(Effect.replicateEffect(round, rounds.warmUp + rounds.measured), (all) =>
      median(all.slice(rounds.warmUp))
    )
  })
  const counts = yield* Effect.forEach(labels, (label) => ask({ label, measure: "counts" } satisfies Message))
  return labels.map((label, at) => ({ label, bytes: bytes[at]!, counts: counts[at] as ReadonlyArray<number> }))
}, Effect.scoped)

/** A line for each path. `own` and `other` are staged builds. */
export const measure = Effect.fnUntraced(function* ({ placesWith }: Database, own: string, other: string) {
  const places = yield* placesWith("paths", seed)
  const lines = yield* Effect.forEach(["outbox", "pgcache"], (part) =>
    Effect.zipWith(
      budgetsOf(own, part, places),
      budgetsOf(other, part, places),
      (ofOwn, ofOther) =>
        ofOwn.map(
          ({ bytes, counts, label }, at): Line => ({
            label,
            own: bytes,
            other: ofOther[at]!.bytes,
            counts: [counts, ofOther[at]!.counts]
          })
        ),
      { concurrent: true }
    )
  )
  return lines.flat()
})
