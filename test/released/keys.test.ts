/** Keys with several spellings, such as a Set, whose items may come in any order. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDBTest } from "effect-ghostdb"
import { load, previous, type Release, runsCodeOf, sources } from "./releases.ts"

const byRoles = ({ GhostDB }: Release) =>
  GhostDB.forSchema(Schema.String, { prefix: "roles:", key: Schema.ReadonlySet(Schema.String), expiry: "exact" })

const neighbour = byRoles(await load(previous))
const own = byRoles(sources)

const unsorted = new Set(["viewer", "editor"])

it.effect("a Set that is not sorted is one entry for the previous release and the sources", () =>
  Effect.gen(function* () {
    for (const [one, other] of [
      [neighbour, own],
      [own, neighbour]
    ] as const) {
      yield* one.put(unsorted, "old")
      expect(yield* other.get(unsorted)).toEqual(Option.some("old"))
      yield* other.delete(unsorted)
      expect(yield* one.get(unsorted)).toEqual(Option.none())
    }
  }).pipe(Effect.provide(GhostDBTest))
)

if (runsCodeOf("0.1.0-7e3bb5f")) {
  const first = byRoles(await load("0.1.0-7e3bb5f"))

  it.effect("the sources read what 0.1.0 has stored for a sorted Set", () =>
    Effect.gen(function* () {
      yield* first.put(new Set(["editor", "viewer"]), "old")
      expect(yield* own.get(unsorted)).toEqual(Option.some("old"))
    }).pipe(Effect.provide(GhostDBTest))
  )
}
