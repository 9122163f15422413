/** What the queries on the records make of an answer from a database that has moved on. The test plays that database. */
// @ts-nocheck: The fakes have only the members that the queries use.
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as QueryFunction from "../../../src/outbox/apply/QueryFunction.ts"
import * as Records from "../../../src/outbox/apply/Records.ts"
import { xidSpan } from "../../../src/outbox/declare/Names.ts"

it.effect("a peek does not pass for complete once the ids of records have wrapped around", () =>
  Effect.gen(function* () {
    const seenAt = (next) => {
      const answer = () => Effect.succeed([{ snapshot: `${next}:${next}:`, seen: "[]" }])
      const records = Records.make({}, { schema: "ghostdb", ownerStatus: {} }, "", answer)
      return Effect.map(records.peek(["users"], { from: xidSpan - 2, open: [] }, undefined, 200), ({ seen }) => seen)
    }
    expect([yield* seenAt(xidSpan - 1), yield* seenAt(xidSpan)]).toEqual([[], undefined])
  })
)

it.effect("the layer's function is called again if a migration has put it back just after a refusal", () =>
  Effect.gen(function* () {
    let [catalogHash, calls] = ["damaged", 0]
    const autocommit = () => (calls++ === 0 ? Effect.fail({ code: "42883" }) : Effect.succeed([]))
    const installed = { queryFunctions: { includes: () => true }, schema: "ghostdb", serverInfo: { startedAt: "" } }
    const run = QueryFunction.make({ autocommit }, () => ({ ...installed, catalogHash }))
    const sendText = () => {
      catalogHash = "migrated"
      return Effect.succeed([])
    }
    for (let count = 0; count < 2; count++) yield* run("poll", [], { column: "" }, sendText)
    expect(calls).toBe(2)
  })
)
