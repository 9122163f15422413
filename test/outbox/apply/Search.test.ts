import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import type * as Records from "../../../src/outbox/apply/Records.ts"
import * as Search from "../../../src/outbox/apply/Search.ts"

it.effect("a search of no lanes leaves a cursor from which a peek can start", () =>
  Effect.gen(function* () {
    const moment = { snapshot: { next: 700, running: [] }, coarseVersion: "" }
    const records: Pick<Records.Records, "heads"> = { heads: () => Effect.succeed({ ...moment, heads: [] }) }
    const settings = {
      records: records as Records.Records,
      lanes: [],
      rules: [],
      cursors: Search.start,
      wanted: undefined
    }
    expect((yield* Search.searchPerLane(settings)).cursors.forPeek).toEqual({ from: 700, open: [] })
  })
)
