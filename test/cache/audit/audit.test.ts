/** Audits in production, by the option `audit`, and in tests, by `auditAll`. */

import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Option, Request, Schema } from "effect"
import { GhostDB, NearCache, Resolver, type TestCluster, Transactions } from "effect-ghostdb"
import * as Compare from "../../../src/cache/audit/Compare.ts"
import { counter, settle, valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { digestOf } from "../../support/digestOf.ts"
import { defectOf } from "../../support/exits.ts"
import { pass, refuse, test } from "../../support/logged.ts"
import * as Requests from "../../support/Requests.ts"

const options = {
  ttl: "1 hour",
  audit: 1,
  absenceTtl: "1 hour",
  failure: { schema: Schema.Literal("none"), ttl: "1 hour" }
} as const
const texts = GhostDB.store("text", Schema.String, options)
const pages = GhostDB.store("page", Schema.String, options)
const users = GhostDB.store("user", Schema.Struct({ name: Schema.String, at: Schema.Number }), {
  ...options,
  tags: ["users"]
})
const text = (row: string) => texts.getOrElse("1", Effect.succeed(row))
const user = (name: string) =>
  users.getOrElse(
    "1",
    Effect.map(Clock.currentTimeMillis, (at) => ({ name, at }))
  )
const batch = (rows: Record<string, string>) => texts.getOrElseMany(["1", "2"], () => Effect.succeed(rows))
const failure = valueOrError(texts.getOrElse("1", Effect.fail("none")))
const grace = Effect.all([pass(1100), pass(4900)])
const counts = Effect.map(GhostDB.storeStats, (all) => all.map(({ audited, outdated }) => [audited, outdated]))
const near = NearCache.layer({ capacity: 10, ttl: "1 hour", consistent: false })

interface Row extends Request.Request<string> {
  readonly _tag: "Row"
  readonly row: string
}
const resolver = Resolver.cached(
  Requests.makeBatched((requests: ReadonlyArray<Row>) =>
    Effect.forEach(requests, (request) => Requests.succeed(request, request.row), { discard: true })
  ),
  { store: texts, key: () => "1" }
)
const request = (row: string) => Effect.suspend(() => Effect.request(Request.tagged<Row>("Row")({ row }), resolver))
const memoized = (row: string) =>
  GhostDB.memoize("f", (_: number) => Effect.succeed(row), {
    ...options,
    args: Schema.Tuple([Schema.Number]),
    schema: Schema.String
  })(7)

const sets = GhostDB.store("roles", Schema.ReadonlySet(Schema.String), options)
const roles = (...names: ReadonlyArray<string>) => sets.getOrElse("1", Effect.succeed(new Set(names)))

const teams = GhostDB.store(
  "team",
  Schema.Struct({ rows: Schema.Array(Schema.Struct({ id: Schema.Number })) }),
  options
)
const team = (...ids: ReadonlyArray<number>) =>
  teams.getOrElse("1", Effect.succeed({ rows: ids.map((id) => ({ id })) }))

type Read = Effect.Effect<unknown, unknown, GhostDB>

/** A read before and after a change that nobody has invalidated, and a part of the report. */
const faults: Record<string, readonly [before: Read, after: Read, report: string]> = {
  "a member beside a time stamp": [
    user("Ann"),
    user("Bea"),
    'the key "user:1". It differs from a fresh load at $.name. '
  ],
  "the order of rows": [team(1, 2), team(2, 1), "$.rows[1].id. A list has the same items in another order"],
  "another row": [team(1, 2), team(2, 3), "$.rows[1].id. The entry"],
  "one key of a batch": [batch({ 1: "a", 2: "b" }), batch({ 1: "a", 2: "c" }), '"text:2"'],
  "a row that a batch no longer finds": [batch({ 1: "a", 2: "b" }), batch({ 1: "a" }), "leaves the key out"],
  "an item of a Set": [roles("a", "b"), roles("c", "a"), '"roles:1"'],
  "an absence": [batch({ 1: "a" }), batch({ 1: "a", 2: "b" }), "It holds that there is no value"],
  "a cached failure": [failure, valueOrError(text("a")), "It holds a failure"],
  "a deleted row whose failure the store would cache": [text("a"), failure, "It holds a value, and a fresh load fails"],
  "a cached function": [memoized("a"), memoized("b"), '"f:[7]"'],
  "a cached resolver": [request("a"), request("b"), '"text:1"'],
  "a tenant's entry": [
    GhostDB.withNamespace(user("Ann"), "acme"),
    GhostDB.withNamespace(user("Bea"), "acme"),
    'in the namespace "acme"'
  ],
  "a row that only a page reads": [pages.getOrElse("1", text("a")), pages.getOrElse("1", text("b")), '"text:1"']
}

for (const [what, [before, after, report]] of Object.entries(faults)) {
  // A tenant would end the hits of the tests that run beside it.
  describe(what, { concurrent: !what.includes("tenant") }, () => {
    test("is logged once it has differed for six seconds", (logged) =>
      Effect.gen(function* () {
        yield* Effect.all([before, pass(1000), before, grace, after, pass(1100), pass(4800)])
        expect(logged("audit")).toEqual([])
        yield* pass(100)
        const withDigest = report.replace(/"(\w+:[^"]+)"/, (_, key) => digestOf(key))
        expect(logged("audit")).toEqual([expect.stringContaining(withDigest)])
      }))

    test("is a defect in auditAll, even if that is caught inside", () =>
      Effect.gen(function* () {
        yield* GhostDB.auditAll(Effect.all([before, pass(1000), before]))
        expect(defectOf(yield* Effect.exit(GhostDB.auditAll(Effect.exit(after))))).toContain(report)
      }))
  })
}

test("an alarm for a near hit has the age and the tags but no value, is counted, and removes the entry", (logged) =>
  Effect.gen(function* () {
    yield* Effect.all([user("Ann"), user("Ann"), pass(4000)])
    expect((yield* user("Bea")).name).toBe("Ann")
    yield* grace
    expect(logged(`is 10 s old, and has the tags ${digestOf("users")}`)).toEqual([expect.not.stringMatching(/Ann|Bea/)])
    expect(yield* counts).toEqual([[2, 1]])
    expect((yield* user("Bea")).name).toBe("Bea")
  }).pipe(Effect.provide(near)))

test("an outdated entry is reported although loads of a missing row keep failing", (logged) =>
  Effect.gen(function* () {
    const unknown = Effect.exit(texts.getOrElse("404", Effect.fail("not cached")))
    yield* text("a")
    for (let step = 0; step < 14; step++) yield* Effect.all([unknown, text("b"), pass(500)])
    expect(logged("audit")).toHaveLength(1)
  }))

describe("there is no alarm", () => {
  /** A load that fails is logged as an audit without a result, which is no alarm. */
  const isAlarm = (line: string) => !line.includes("has no result")
  const quiet = (title: string, body: Effect.Effect<unknown, unknown, GhostDB | TestCluster>) =>
    test(title, (logged) =>
      Effect.map(Effect.andThen(body, grace), () => expect(logged("audit").filter(isAlarm)).toEqual([]))
    )
  const lagging = GhostDB.store("lagging", Schema.String, { ttl: "1 second", audit: false })
  const stamps = GhostDB.store("stamp", Schema.Number, { ttl: "10 seconds" })
  const stamp = Effect.map(stamps.getOrElse("1", Clock.currentTimeMillis), String)
  const overLagging = (row: string) => pages.getOrElse("1", lagging.getOrElse("1", Effect.succeed(row)))
  const sessions = GhostDB.store("session", Schema.String, { ...options, transactional: false })

  quiet(
    "if the invalidation comes five seconds late",
    Effect.all([text("a"), text("b"), pass(5000), texts.delete("1")])
  )
  quiet(
    "if the same value is loaded anew meanwhile",
    Effect.all([text("a"), text("b"), pass(5000), texts.delete("1"), text("a")])
  )
  quiet(
    "while the invalidation waits for its retry",
    Effect.all([text("a"), text("b"), refuse("delete"), Effect.exit(texts.delete("1"))])
  )
  quiet(
    "for a value that keepStale has kept",
    Effect.all([user("Ann"), user("Bea"), GhostDB.expireTags(["users"], { keepStale: true })])
  )
  quiet(
    "in a transaction",
    Effect.all([sessions.put("1", "a"), Transactions.around(sessions.getOrElse("1", Effect.succeed("b")))])
  )
  quiet(
    "for a batch whose loader fails, which does not say for which key",
    Effect.all([batch({ 1: "a", 2: "b" }), texts.getOrElseMany(["1", "2"], () => Effect.fail("none"))])
  )
  quiet("for a load that fails", Effect.all([text("a"), texts.getOrElse("1", Effect.fail("down"))]))
  quiet(
    "for values that are equivalent",
    Effect.all([
      text("a"),
      texts.getOrElse("1", Effect.succeed("A"), {
        audit: { share: 1, equivalence: (a, b) => a.toLowerCase() === b.toLowerCase() }
      })
    ])
  )
  quiet("for a Set in another order", Effect.all([roles("a", "b"), roles("b", "a")]))
  quiet(
    "for a value that builds on the previous one",
    Effect.all([text("a"), texts.getOrElse("1", (previous) => Effect.succeed(`${Option.getOrNull(previous)}a`))])
  )
  quiet(
    "for the time stamp of an inner entry that was loaded again",
    Effect.all([pages.getOrElse("1", stamp), pass(20_000), stamp, pages.getOrElse("1", stamp)])
  )
  quiet(
    "for a store that may lag, or a page that is made of it, even in auditAll",
    GhostDB.auditAll(
      Effect.all([
        overLagging("a"),
        lagging.getOrElse("1", Effect.succeed("b")),
        pass(2000),
        overLagging("b"),
        lagging.put("1", "b"),
        overLagging("b")
      ])
    )
  )
  quiet(
    "for a near cache that is late",
    Effect.gen(function* () {
      const db = yield* GhostDB
      yield* Effect.provide(
        Effect.all([text("a"), text("a"), settle, inProcess(db)(texts.put("1", "b")), text("b"), grace]),
        near
      )
    })
  )
})

describe("an audit does no harm", () => {
  const keys = Array.from({ length: 20 }, (_, at) => `${at}`)
  const fill = texts.putMany(keys.map((key) => [key, "a"] as const))

  test("it is off by default", () =>
    Effect.gen(function* () {
      const { effect, state } = yield* counter
      const read = GhostDB.store("count", Schema.Number, { ttl: 60 }).getOrElse("1", effect)
      yield* Effect.all([read, read, grace])
      expect(state.runs).toBe(1)
    }))

  test("four loads run at a time, which no caller waits for or joins, and which end after a minute", () =>
    Effect.gen(function* () {
      const { close, effect, state } = yield* counter
      yield* Effect.andThen(fill, close)
      for (const key of keys) expect(yield* texts.getOrElse(key, Effect.map(effect, String))).toBe("a")
      yield* Effect.andThen(settle, texts.delete("1"))
      expect(yield* text("b")).toBe("b")
      yield* pass(60_000)
      expect(state).toEqual({ runs: 4, interrupted: 4 })
    }))

  test("audits stop while loads fail, and go on afterwards", () =>
    Effect.gen(function* () {
      const { effect, state } = yield* counter
      const reads = Effect.forEach(keys, (key) =>
        Effect.andThen(texts.getOrElse(key, Effect.andThen(effect, Effect.die("down"))), GhostDB.awaitIdle)
      )
      yield* Effect.all([fill, reads, pass(4900), reads])
      expect(state.runs).toBe(1)
      yield* Effect.all([pass(100), reads])
      expect(state.runs).toBe(2)
    }))

  test("audits whose loads fail or hang are counted, and each store warns once", (logged) =>
    Effect.gen(function* () {
      const reads = Effect.all([
        texts.getOrElse("1", Effect.fail("no such row")),
        pages.getOrElse("1", Effect.never),
        pass(60_000)
      ])
      yield* Effect.all([fill, pages.put("1", "a"), reads, reads])
      expect(yield* GhostDB.storeStats).toMatchObject([
        { store: "text", audited: 0, failedAudits: 2 },
        { store: "page", audited: 0, failedAudits: 2 }
      ])
      expect(logged("has no result")).toEqual([
        expect.stringMatching(/store "text".*no such row/s),
        expect.stringMatching(/store "page".*not ended in time/s)
      ])
    }))

  test("near hits are not audited while the cache is away", () =>
    Effect.gen(function* () {
      const { effect, state } = yield* counter
      yield* Effect.all([text("a"), text("a"), settle, refuse("get")])
      expect(yield* texts.getOrElse("1", Effect.map(effect, String))).toBe("a")
      yield* grace
      expect(state.runs).toBe(0)
    }).pipe(Effect.provide(near)))

  test("awaitIdle waits for its load, and not for its pause", () =>
    Effect.gen(function* () {
      yield* Effect.all([text("a"), text("b"), GhostDB.awaitIdle])
      expect(yield* counts).toEqual([[1, 0]])
    }))

  test("it stores nothing, and gives no tags to the load around it", () =>
    Effect.gen(function* () {
      const load = Effect.as(Effect.all([GhostDB.dependsOn(["audit"]), user("Ann"), pages.put("primed", "x")]), "a")
      yield* Effect.andThen(text("a"), GhostDB.auditAll(pages.getOrElse("1", texts.getOrElse("1", load))))
      expect(yield* users.get("1")).toEqual(Option.none())
      yield* GhostDB.expireTags(["audit", "users"])
      expect([...(yield* pages.getSomes(["1", "primed"])).keys()]).toEqual(["1"])
    }))

  test("its load stores nothing by any method, but its removals are carried out", () =>
    Effect.gen(function* () {
      const writes = Effect.all([
        texts.put("1", "a"),
        texts.add("2", "a"),
        texts.putMany([["3", "a"]]),
        texts.addMany([["4", "a"]]),
        texts.delete("5")
      ])
      yield* Effect.all([pages.put("1", "a"), texts.put("5", "a"), pages.getOrElse("1", Effect.as(writes, "a")), grace])
      expect(yield* texts.getSomes(keys)).toEqual(new Map())
    }))
})

describe("auditAll", () => {
  const plain = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 3600 })

  test("counts a load that fails where the entry has a value", () =>
    Effect.gen(function* () {
      yield* plain.put("1", 1)
      const exit = yield* Effect.exit(GhostDB.auditAll(plain.getOrElse("1", Effect.fail("no such row"))))
      expect(defectOf(exit)).toContain("It holds a value, and a fresh load fails")
    }))

  test("lets a query of 600 ms finish under its 5-second timeout", () =>
    Effect.gen(function* () {
      const query = Effect.promise(() => new Promise<number>((resolve) => setTimeout(resolve, 600, 1)))
      yield* plain.put("1", 1)
      expect(yield* GhostDB.auditAll(plain.getOrElse("1", Effect.timeout(query, "5 seconds")))).toBe(1)
    }))

  test("finishes a load that sleeps on the test clock, and ignores values that are the current time", () =>
    Effect.gen(function* () {
      const loads = [
        Effect.delay(Effect.succeed(1), "1 second"),
        Clock.currentTimeMillis,
        Effect.sync(() => Date.now())
      ]
      const reads = Effect.forEach(loads, (load, at) => plain.getOrElse(`${at}`, load))
      const first = yield* Effect.forkChild(reads)
      yield* Effect.all([pass(1000), pass(5000)])
      expect(yield* GhostDB.auditAll(reads)).toEqual(yield* Fiber.join(first))
      expect(yield* counts).toEqual([[3, 0]])
    }))
})

it.each<readonly [string, unknown, ReadonlyArray<unknown>, ReadonlyArray<Compare.Path>]>([
  ["a member that is gone, and a new one", { a: 1 }, [{ b: 1 }, { b: 1 }], [["a"], ["b"]]],
  [
    "a list that has grown, whose items have stamps",
    [{ at: 0 }],
    [
      [{ at: 1 }, { at: 1 }],
      [{ at: 2 }, { at: 2 }]
    ],
    [[]]
  ],
  [
    "rows in a new order",
    [1, 2],
    [
      [2, 1],
      [2, 1]
    ],
    [[0], [1]]
  ],
  [
    "rows in any order",
    [1, 2, 3],
    [
      [3, 1, 2],
      [3, 2, 1]
    ],
    []
  ],
  [
    "other rows in any order",
    [1, 2, 4],
    [
      [3, 1, 2],
      [3, 2, 1]
    ],
    [[]]
  ],
  [
    "lists of any length",
    [1],
    [
      [2, 2],
      [2, 2, 2]
    ],
    []
  ]
])("the paths that differ, for %s", (_, cached, loads, paths) => {
  expect(Compare.differences(cached, loads)).toEqual(paths)
})
