/** The list of stuck records, with several tables and transactions. The test plays the database. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB, GhostDBTest, TestCluster } from "effect-ghostdb"
import * as PendingRemovals from "../../../src/cache/flight/PendingRemovals.ts"
import * as FailOpen from "../../../src/core/backend/FailOpen.ts"
import * as ReadGroups from "../../../src/core/backend/ReadGroups.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import type { Records } from "../../../src/outbox/apply/Records.ts"
import { settle } from "../../../src/outbox/apply/Settle.ts"
import * as StuckRecords from "../../../src/outbox/apply/StuckRecords.ts"
import * as Health from "../../../src/outbox/check/Health.ts"
import * as DeclaredTable from "../../../src/tables/declare/DeclaredTable.ts"
import * as TableTags from "../../../src/tables/declare/TableTags.ts"
import { refuse } from "../../support/logged.ts"
import { recorder } from "../../support/recorder.ts"

const tables = ["users", "teams", "posts"]
const rules = tables.map((name) => ({ ...DeclaredTable.make(name, {}, {}), name }))

const setUp = Effect.gen(function* () {
  const cache = Service.backendOf(yield* GhostDB).context
  /** `notes` has the transactions whose records wait, by table. `meanwhile` runs while an answer is on its way. */
  const database = {
    records: {} as Record<string, ReadonlyArray<number>>,
    next: 100,
    counts: true,
    meanwhile: () => {}
  }
  const { add, check } = yield* StuckRecords.make({
    cache,
    rules,
    // The list's own loop stops at its warning, so only the test asks the database.
    health: { ...(yield* Health.make([], 200)), warn: () => Effect.never, failed: Effect.die },
    unapplied: (ranges) =>
      Effect.sync(() => {
        const waiting = [...ranges].filter(([table, { before = Infinity, since }]) =>
          database.records[table]?.some((xid) => since <= xid && xid < before)
        )
        database.meanwhile()
        return database.counts ? { rules: waiting.map(([table]) => table), next: database.next } : undefined
      })
  })
  const hidden = () =>
    rules.flatMap((rule) => {
      const [fromAll, fromWhere] = TableTags.keysOfAllReaders(rule).map((key) => PendingRemovals.of(cache).has(key))
      expect(fromWhere).toBe(fromAll)
      return fromAll ? [rule.name] : []
    })
  /** The tables that stay hidden after a check that finds these records. */
  const hiddenWith = (records: typeof database.records) =>
    Effect.suspend(() => {
      database.records = records
      return Effect.map(check, hidden)
    })
  return { add, check, database, hidden, hiddenWith }
})

const test = (name: string, body: (list: Effect.Success<typeof setUp>) => Effect.Effect<void>) =>
  it.effect(name, () => Effect.provide(Effect.flatMap(setUp, body), GhostDBTest))

const of = (...xids: ReadonlyArray<number>) => StuckRecords.rangeOf(xids.map(String))

test("each table is hidden until its own records are applied, in each incident", ({ add, hiddenWith }) =>
  Effect.gen(function* () {
    for (const last of tables) {
      add(of(10), ["users"])
      add(of(20), ["teams", "posts"])
      expect(yield* hiddenWith({ users: [10], teams: [20], posts: [20] })).toEqual(tables)
      expect(yield* hiddenWith({ [last]: [10, 20] })).toEqual([last])
      expect(yield* hiddenWith({})).toEqual([])
    }
  }))

test("any reported transaction keeps its table hidden, and none before or after them", ({ add, hiddenWith }) =>
  Effect.gen(function* () {
    for (const reports of [[of(20, 9, 30, 21)], [of(20), of(9), of(30), of(21)]]) {
      for (const range of reports) add(range, ["teams"])
      for (const xid of [20, 9, 30]) expect(yield* hiddenWith({ teams: [xid] })).toEqual(["teams"])
      expect(yield* hiddenWith({ teams: [8, 31] })).toEqual([])
    }
  }))

test("a report without an end has the transactions up to the next check", ({ add, database, hiddenWith }) =>
  Effect.gen(function* () {
    add(of(10))
    add({ since: 20, before: undefined })
    expect(yield* hiddenWith({ users: [99], teams: [99] })).toEqual(["users", "teams"])
    database.next = 200
    expect(yield* hiddenWith({ users: [100], teams: [99] })).toEqual(["teams"])
  }))

test("an answer does not end a report that came after its query", ({ add, database, hiddenWith }) =>
  Effect.gen(function* () {
    for (const table of tables) {
      add(of(10))
      database.meanwhile = () => add(of(20), [table])
      expect(yield* hiddenWith({})).toEqual([table])
    }
  }))

test("a request needs a new confirmation each time that a table is shown again", ({ add, hiddenWith }) =>
  Effect.gen(function* () {
    const since = Effect.withFiber((fiber) => Effect.succeed(ReadGroups.sinceOf(fiber)))
    const restarts: Array<boolean> = []
    add(of(10))
    for (const records of [{ teams: [10] }, { teams: [10] }, {}]) {
      const [before, , after] = yield* Effect.all([since, ReadGroups.readingInForks(hiddenWith(records)), since])
      restarts.push(after !== before)
    }
    expect(restarts).toEqual([true, false, true])
  }).pipe(ReadGroups.run))

test("an answer that does not count ends nothing", ({ add, database, hiddenWith }) =>
  Effect.gen(function* () {
    add(of(10))
    database.counts = false
    expect(yield* hiddenWith({})).toEqual(tables)
  }))

test("after a failover to lower transaction ids, all earlier records count", ({ add, hiddenWith }) =>
  Effect.gen(function* () {
    add(of(500))
    expect(yield* hiddenWith({ teams: [5] })).toEqual(tables)
    expect(yield* hiddenWith({ teams: [5], posts: [100] })).toEqual(["teams"])
  }))

test("a report from the server's next transaction on is not taken for a failover", ({ add, hiddenWith }) =>
  Effect.gen(function* () {
    add({ since: 100, before: undefined })
    expect(yield* hiddenWith({ teams: [5] })).toEqual([])
  }))

it.effect("a batch that the cache refuses reports each transaction of each of its tables", () =>
  Effect.gen(function* () {
    const { hiddenWith, ...stuck } = yield* setUp
    const backend = FailOpen.strict(Service.backendOf(yield* GhostDB))
    const record = { noted: "", rows: [TableTags.unknownRows], replicas: null, isOutOfOrder: false }
    const takenOf = (rule: string) => ["10", "20"].map((xid) => ({ ...record, rule, id: xid, xid }))
    const batches = rules.map((rule) => ({ target: { backend, rule }, taken: takenOf(rule.name) }))
    // Refused records need no other query.
    const records = { update: () => Effect.succeed({ count: 0, epoch: undefined }) } as Pick<
      Records,
      "update"
    > as Records
    const health = yield* Health.make([], 200)
    yield* refuse("put")
    yield* settle(
      { remove: () => Effect.succeed(false), checkReplicas: () => Effect.succeed(() => ""), health, records, stuck },
      batches,
      false
    )
    expect(yield* hiddenWith({ users: [10], teams: [20], posts: [20] })).toEqual(tables)
  }).pipe(Effect.provide([TestCluster.layer({ nodes: 1 }), recorder().layer]))
)

it.effect("a list that has closed hides no table", () =>
  Effect.gen(function* () {
    const { add, hidden } = yield* Effect.scoped(Effect.tap(setUp, ({ add }) => Effect.sync(() => add(of(10)))))
    add(of(20))
    expect(hidden()).toEqual([])
  }).pipe(Effect.provide(GhostDBTest))
)
