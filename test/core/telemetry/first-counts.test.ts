/** Prometheus sees no increase in the first sample of a series, so a series must be there before its first count. */
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Series from "../../support/Series.ts"

it.effect("a store's first read begins every series that the dashboard or an alert needs", () =>
  Effect.gen(function* () {
    const name = "first counts"
    const store = GhostDB.store(name, Schema.String, { ttl: "1 hour", clearable: true })
    const read = store.getOrElse("1", Effect.succeed("Ann"))
    const own = Effect.map(Series.all, (all) => all.filter(({ labels }) => labels.store === name))
    yield* read
    const before = yield* own
    yield* Effect.all([read, store.clear, read, store.get("2"), Effect.flip(store.getOrElse("2", Effect.fail("no")))])
    const after = yield* own
    const invalidated = [before, after].map((all) => all.find(({ labels }) => labels.reason === "invalidated")?.count)
    expect([invalidated, after.length]).toEqual([[0, 1], before.length])

    expect(before.map(({ name }) => name.split(".").at(-1))).toEqual(
      expect.arrayContaining(["reloads", "unchanged", "audited", "outdated", "failed_audits"])
    )
    expect((yield* Series.all).map(({ name }) => name)).toEqual(
      expect.arrayContaining(["ghostdb.client.outages", "ghostdb.client.removals.dropped"])
    )
  }).pipe(Effect.provide(GhostDBTest))
)
