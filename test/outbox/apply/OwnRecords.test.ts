/** What a tracked transaction does with its records if something has changed by its end. The test plays both servers. */
// @ts-nocheck: The fakes have only the members that a transaction uses.
import { expect, it } from "@effect/vitest"
import { Effect, Result } from "effect"
import * as OwnRecords from "../../../src/outbox/apply/OwnRecords.ts"

const outage = Result.fail({ _tag: "NoMoreServers" })

/** A transaction with a record of two rules in the schema `ghostdb`. The layer last saw its outbox in `schema`. */
const setUp = ({ down = [], schema = "ghostdb" } = {}) =>
  Effect.gen(function* () {
    const calls = { removed: [], deleted: [], stuck: [], retries: 0 }
    const rows = Effect.succeed([{ xid: "7", list0: '2,["names","1","name"],["pages","2","page"]' }])
    const sql = {
      "@effect/sql-pg/PgClient": true,
      config: {},
      withoutTransforms: () => ({ unsafe: () => ({ unprepared: rows }) })
    }
    const targets = ["names", "pages"].map((name) => ({
      rule: { name, entriesOf: () => Result.succeed({ keys: [name], tags: [] }) },
      backend: {
        context: {},
        delete: () => Effect.sync(() => calls.removed.push(name) && [down.includes(name) ? outage : Result.succeed()])
      }
    }))
    const checkIfChanged = Effect.sync(() => {
      schema = "ghostdb"
    })
    const stepOf = yield* OwnRecords.start({
      applied: { deleteLater: (records) => Effect.sync(() => calls.deleted.push(...records.map(({ rule }) => rule))) },
      watch: {
        candidateSchemas: ["ghostdb", "public"],
        current: () => ({ schema }),
        used: Effect.void,
        checkIfChanged
      },
      health: { count: () => Effect.void },
      stuck: { add: (_, queues) => calls.stuck.push(...queues) },
      requestRetry: Effect.sync(() => calls.retries++),
      withoutRecords: Effect.void,
      sql,
      targets
    })
    const step = stepOf(sql)
    return {
      step,
      end: (isCommitted) =>
        Effect.as(
          Effect.flatMap(step, (after) => after(isCommitted)),
          calls
        )
    }
  })

const both = ["names", "pages"]

it.effect("a transaction has invalidated when it returns, although the outbox has just moved", () =>
  Effect.gen(function* () {
    const { end } = yield* setUp({ schema: "public" })
    expect(yield* end(true)).toEqual({ removed: both, deleted: both, stuck: [], retries: 0 })
  })
)

it.effect("a commit that has failed keeps its records, since it may still happen", () =>
  Effect.gen(function* () {
    const { end } = yield* setUp()
    expect(yield* end(false)).toEqual({ removed: both, deleted: [], stuck: [], retries: 2 })
  })
)

it.effect.each([true, false])(
  "an outage keeps the later rules' notes too, and only a commit ends hits: %s",
  (isCommitted) =>
    Effect.gen(function* () {
      const { end } = yield* setUp({ down: ["names"] })
      expect(yield* end(isCommitted)).toEqual({
        removed: both,
        deleted: [],
        stuck: isCommitted ? ["names"] : [],
        retries: 2
      })
    })
)

it.effect("a transaction that outlasts the layer asks for no records", () =>
  Effect.gen(function* () {
    const { step } = yield* Effect.scoped(setUp())
    expect(yield* step).toBeUndefined()
  })
)
