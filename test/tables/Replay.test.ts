/** What an audit still asks once its time is up, or the session has changed. The test plays the database. */
// @ts-nocheck: The fakes have only the members that an audit uses.
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Replay from "../../src/tables/audit/Replay.ts"
import * as RowsRead from "../../src/tables/audit/RowsRead.ts"
import * as TablesReadCache from "../../src/tables/audit/TablesReadCache.ts"
import * as DeclaredTable from "../../src/tables/declare/DeclaredTable.ts"
import * as TableTags from "../../src/tables/declare/TableTags.ts"
import { held, pass, started, stopTime } from "../outbox/stoppedTime.ts"
import { setLimits } from "../outbox/timeLimits.ts"

const tableOf = (name, more) => ({ oid: name, schema: "public", name, family: [], referrers: [], ...more })

const statementsOf = (...texts) => texts.map((text) => ({ text, parameters: [] }))

/** Replays of one second at most, whose queries are examined when the test says so. */
const setUp = Effect.gen(function* () {
  yield* Effect.andThen(stopTime, setLimits({ auditDetails: 1000 }))
  const [sent, examined] = [[], []]
  const run = (text) =>
    Effect.sync(() => {
      sent.push(text.split(" ")[0])
      const table = tableOf("users", { policies: sent.includes("set") ? "active" : "skipped" })
      return [{ list: JSON.stringify([JSON.stringify([table])]) }]
    })
  const replay = Replay.make(Effect.succeed({ run }))
  const examine = ({ named }) => held(examined, { policies: named[0].policies })
  return { examined, sent, start: (...texts) => started(replay(statementsOf(...texts), [{ id: "users" }], examine)) }
})

it.live("an audit whose time is up keeps no connection for its further queries, nor takes one", () =>
  Effect.gen(function* () {
    const { examined, sent, start } = yield* setUp
    yield* Effect.all([start("select 1 from users", "select 2 from users"), start("select 3 from users"), pass(1010)])
    yield* examined[0].answer()
    expect(sent).toEqual(["begin", "select", "savepoint", "rollback"])
  })
)

it.live("a query after a load's setting is examined under that setting, which no undo takes back", () =>
  Effect.gen(function* () {
    const { examined, sent, start } = yield* setUp
    yield* start("select 1 from users", "set role tenant", "select 2 from users")
    yield* examined[0].answer()
    expect(examined.map(({ policies }) => policies)).toEqual(["skipped", "active"])
    expect(sent.slice(2)).toEqual(["savepoint", "set", "select", "savepoint"])
  })
)

it.effect.each([
  { reason: "the server has cancelled it", code: "57014", isLate: false, count: 1 },
  { reason: "the audit's time is up", code: "42803", isLate: true, count: 1 },
  { reason: "it cannot hide one of its tables", code: "42803", isLate: false, count: 3 }
])("a query is compared table by table only if that can help: $reason", ({ code, count, isLate }) =>
  Effect.gen(function* () {
    let queries = 0
    const where = new Map([["id", ["1"]]])
    const named = ["users", "teams"].map((name) => tableOf(name, { where, policies: "none" }))
    const query = {
      ...{ text: "select from users, teams", parameters: [], named, tables: named, undo: Effect.void },
      run: () => Effect.suspend(() => Effect.fail({ code, number: ++queries })),
      isLate: () => isLate && queries > 0
    }
    const ask = RowsRead.make((_, __, examine) => examine(query), [DeclaredTable.make("users", {}, {})])
    yield* ask([], TableTags.recorder(TableTags.ofTable(undefined, "users"), "id")(["1"]))
    expect(queries).toBe(count)
  })
)

it.effect("the tables of a query are asked for again after a failure, and after a change of the schema", () =>
  Effect.gen(function* () {
    const [kept, asked] = [TablesReadCache.make(), []]
    const question = { statements: new Map([["select from users", []]]), declared: [] }
    for (const [at, schema] of ["first", "first", "first", "second"].entries()) {
      const answer = { tables: [], unknown: new Map(at === 0 ? [["select from users", "timeout"]] : []) }
      const ask = Effect.sync(() => asked.push(at) && answer)
      yield* kept({ run: () => Effect.succeed([{ schema }]) }, question, ask)
    }
    expect(asked).toEqual([0, 1, 3])
  })
)
