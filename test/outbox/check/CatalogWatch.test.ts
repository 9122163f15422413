/** When a layer reads its installation again, and what it keeps of a check that fails. The database is a stand-in. */
import { expect, it } from "@effect/vitest"
import { Effect, Exit } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as CatalogWatch from "../../../src/outbox/check/CatalogWatch.ts"
import { checkInterval } from "../../../src/outbox/check/Health.ts"
import * as TestClock from "../../support/TestClock.ts"

const setUp = Effect.gen(function* () {
  const database = {
    stamp: "first",
    rough: "first",
    start: "1",
    epoch: "1",
    negotiation: Exit.void as Exit.Exit<void, string>
  }
  const found = () => ({
    exactVersion: database.stamp,
    coarseVersion: database.rough,
    serverInfo: { startedAt: database.start }
  })
  const checked: Array<string> = []
  const watch = yield* CatalogWatch.make({
    rules: [Outbox.table("members")],
    query: () => Effect.sync(() => [{ ...database }]),
    read: () => Effect.sync(found),
    negotiator: {
      update: () => Effect.sync(() => ({ ownerStatus: { epoch: database.epoch }, exit: database.negotiation }))
    },
    health: { checked: () => Effect.void, failed: () => Effect.void },
    onChecked: ({ exactVersion }: ReturnType<typeof found>) => Effect.sync(() => checked.push(exactVersion)),
    installation: { ...found(), ownerStatus: { epoch: "1" } }
  } as never)
  return { checked, database, watch }
})

for (const [what, change, checks] of [
  ["a migration of its own objects", { stamp: "second" }, ["second"]],
  ["another server", { start: "2" }, ["first"]],
  ["only another program's rule", {}, []]
] as const) {
  it.effect(`after ${what}, a layer makes ${checks.length} check, and knows the new coarse version`, () =>
    Effect.gen(function* () {
      const { checked, database, watch } = yield* setUp
      Object.assign(database, { rough: "second", ...change })
      yield* watch.checkIfChanged
      expect([checked, watch.current().coarseVersion]).toEqual([checks, "second"])
    })
  )
}

it.effect("of two queries that report a new epoch, only the first causes a check", () =>
  Effect.gen(function* () {
    const { checked, database, watch } = yield* setUp
    database.epoch = "2"
    yield* Effect.forEach(["2", "2"], watch.checkEpoch)
    expect(checked).toHaveLength(1)
  })
)

it.effect("a check whose ownership cannot be written fails, but counts for the catalog, and is repeated", () =>
  Effect.gen(function* () {
    const { checked, database, watch } = yield* setUp
    Object.assign(database, { stamp: "second", negotiation: Exit.fail("the disk is full") })
    expect([yield* Effect.flip(watch.check), checked.splice(0)]).toEqual(["the disk is full", ["second"]])

    yield* Effect.all([Effect.forkChild(watch.run), watch.used, TestClock.adjust(checkInterval)])
    database.negotiation = Exit.void
    for (const _ of [1, 2]) yield* TestClock.adjust(checkInterval)
    expect(checked).toHaveLength(2)
  })
)
