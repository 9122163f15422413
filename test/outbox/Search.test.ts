import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import type * as Notes from "../../src/outbox/apply/Notes.ts"
import * as Search from "../../src/outbox/apply/Search.ts"

it.effect("a search of no lanes leaves a cursor from which a peek can start", () =>
  Effect.gen(function* () {
    const moment = { snapshot: { next: 700, running: [] }, coarseVersion: "" }
    const notes: Pick<Notes.Notes, "heads"> = { heads: () => Effect.succeed({ ...moment, heads: [] }) }
    const settings = {
      notes: notes as Notes.Notes,
      lanes: [],
      rules: [],
      cursors: Search.start,
      window: undefined
    }
    expect((yield* Search.searchPerLane(settings)).cursors.ofAll).toEqual({ from: 700, open: [] })
  })
)
