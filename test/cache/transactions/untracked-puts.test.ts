/** An untracked commit spares what was put, which may be an old row unless the store says what its values are. */
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { recorder } from "../../support/recorder.ts"
import { untrackedTransaction } from "../../support/untracked.ts"

it.effect.each([{}, { transactional: true }, { transactional: false }])("a store with %j", (more) => {
  const { layer, lines } = recorder()
  const rows = GhostDB.store("row", Schema.String, { ttl: "1 hour", ...more })
  return Effect.gen(function* () {
    yield* Effect.andThen(rows.put("a", "old"), untrackedTransaction()(rows.delete("a")))
    expect(JSON.stringify(lines).includes("put before the commit stays")).toBe(!("transactional" in more))
  }).pipe(Effect.provide([GhostDBTest, layer]))
})
