/** What a process does when a record meets it twice, or changes while it is applied. The test plays both servers. */
// @ts-nocheck: The fakes have only the members that a batch uses.
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Result, Scope } from "effect"
import * as AppliedRecords from "../../../src/outbox/apply/AppliedRecords.ts"
import * as Batches from "../../../src/outbox/apply/Batches.ts"
import { LocalLeases } from "../../../src/outbox/apply/LocalLeases.ts"
import * as Settle from "../../../src/outbox/apply/Settle.ts"
import { held, pass, started, stopTime } from "../stoppedTime.ts"
import { setLimits } from "../timeLimits.ts"

const health = { count: () => Effect.void, failed: () => Effect.void }

const recordOf = (id, more = {}) => ({ id, noted: "", rule: "users", xid: id, rows: [id], replicas: null, ...more })

const test = (name, setUp, body) =>
  it.live(name, () => Effect.flatMap(Effect.andThen(stopTime, setUp), Effect.fnUntraced(body)))

describe("a record that this process is applying", () => {
  const setUp = Effect.map(setLimits({ localLease: 500 }), () => {
    const [leases, holders] = [new LocalLeases(), []]
    const hold = (name, ...ids) =>
      started(
        leases.hold(
          ids.map((id) => recordOf(id)),
          () => held(holders, { name })
        )
      )
    return { hold, holders, names: () => holders.map(({ name }) => name) }
  })

  test("goes to one waiting writer at a time, however its holder ends", setUp, function* ({ hold, holders, names }) {
    for (const name of ["first", "second", "third"]) yield* hold(name, "1")
    yield* holders[0].fail("refused")
    expect(names()).toEqual(["first", "second"])
    yield* holders[1].answer()
    expect(names()).toEqual(["first", "second", "third"])
  })

  test("stays with the writer who has taken it from one that hung", setUp, function* ({ hold, holders, names }) {
    yield* Effect.all([hold("hung", "1"), hold("second", "1"), pass(510)])
    yield* Effect.all([holders[0].answer(), hold("third", "1")])
    expect(names()).toEqual(["hung", "second"])
  })

  it.live("does not hold up a writer who is about to wait when it is released", () =>
    Effect.gen(function* () {
      const [clock, leases, releases] = [yield* stopTime, new LocalLeases(), []]
      yield* started(leases.hold([recordOf("1")], (release) => releases.push(release) && Effect.never))
      const [second, now] = [leases.hold([recordOf("1")], () => Effect.succeed("applied")), clock()]
      // The writer reads the clock after it has found the lease, and before it waits.
      clock.mockImplementation(() => releases[0]() ?? now)
      expect(yield* started(second)).toEqual({ value: "applied" })
    })
  )

  test("holds a writer up only once, however many hang", setUp, function* ({ hold, names }) {
    yield* Effect.all([hold("first", "1"), hold("second", "2"), hold("both", "1", "2"), pass(490)])
    expect(names()).toEqual(["first", "second"])
    yield* pass(20)
    expect(names()).toEqual(["first", "second", "both"])
  })
})

describe("an applied record", () => {
  const setUp = Effect.gen(function* () {
    const [deletes, scope] = [[], yield* Scope.make()]
    const records = { remove: (keys) => held(deletes, { ids: keys.map(({ id }) => id) }) }
    const applied = yield* Scope.provide(
      AppliedRecords.make(() => records, health),
      scope
    )
    const deleteLater = (id) => Effect.andThen(applied.deleteLater([{ id, rule: "users", data: 7 }]), pass())
    const ids = () => deletes.map(({ ids }) => ids)
    return { applied, close: started(Scope.close(scope, Exit.void)), deleteLater, deletes, ids }
  })

  test(
    "is deleted again if its name has come back during its delete",
    setUp,
    function* ({ deleteLater, deletes, ids }) {
      yield* Effect.all([deleteLater("1"), deleteLater("1"), deleteLater("2")])
      yield* Effect.all([deletes[0].answer(), pass(25)])
      expect(ids()).toEqual([["1"], ["1", "2"]])
    }
  )

  test("does not pass for a later one of its name", setUp, function* ({ applied, deleteLater, deletes }) {
    const isKnown = () => applied.has(recordOf("1", { rows: ["7"] }))
    yield* deleteLater("1")
    expect(isKnown()).toBe(true)
    yield* deletes[0].answer()
    expect(isKnown()).toBe(false)
  })

  for (const ends of [["fail"], ["fail", "answer"]]) {
    const isDeleted = ends.at(-1) === "answer"
    const name = isDeleted
      ? "is deleted by a closing layer whose database has recovered"
      : "does not hold up a closing layer whose last delete has failed"
    test(name, setUp, function* ({ close, deleteLater, deletes, ids }) {
      for (const end of ends) {
        yield* Effect.all([pass(25), deleteLater("1")])
        yield* deletes.at(-1)[end]()
      }
      yield* Effect.all([deleteLater("2"), close])
      expect(ids().flat().includes("2")).toBe(isDeleted)
    })
  }
})

describe("a batch", () => {
  const setUp = Effect.gen(function* () {
    const [removals, deletes, driver] = [[], [], { isShared: false }]
    const backend = { context: {}, delete: (keys) => Effect.as(held(removals, { keys }), keys.map(Result.succeed)) }
    const rule = { name: "users", entriesOf: (row) => Result.succeed({ keys: [row], tags: [] }) }
    const records = () => ({ remove: (keys) => held(deletes, { keys }) })
    const batches = Batches.make({
      applied: yield* AppliedRecords.make(records, health),
      checkReplicas: () => Effect.succeed(() => ""),
      sharesConnections: () => driver.isShared,
      targets: [{ backend, rule }],
      health,
      records
    })
    return { batches, deletes, driver, removals, settle: (...taken) => started(batches.applyTaken(taken, false)) }
  })

  test("is not applied again, nor held up, while its delete runs", setUp, function* ({ deletes, removals, settle }) {
    yield* Effect.all([settle(recordOf("1")), settle(recordOf("1"))])
    expect(deletes.length).toBe(0)
    yield* removals[0].answer()
    expect([removals.length, deletes.length]).toEqual([1, 2])
  })

  test("takes only the cache's time for a slow cache", setUp, function* ({ batches, removals, settle }) {
    yield* Effect.all([settle(recordOf("1")), pass(110)])
    expect([batches.hasWaited(100), batches.hasWaited(120)]).toEqual([true, false])
    yield* removals[0].answer()
    expect(batches.hasWaited(100)).toBe(false)
    const broken = yield* settle(recordOf("2"))
    yield* Effect.all([removals[1].fail("broken"), pass(110)])
    expect([broken, batches.hasWaited(100)]).toEqual([{ error: "broken" }, false])
  })

  test(
    "is deleted before its writer returns if the layer has borrowed a connection meanwhile",
    setUp,
    function* (fakes) {
      const { batches, deletes, driver, removals } = fakes
      const settled = yield* started(batches.applyTaken([recordOf("1")], true))
      driver.isShared = true
      yield* removals[0].answer()
      expect([settled, deletes.length]).toEqual([{}, 1])
    }
  )

  test("sends its writer round again only if an unleased record was not deleted", setUp, function* (fakes) {
    const cases = [
      { isUnleased: true, count: 0, isContested: true },
      { isUnleased: true, count: 1, isContested: false },
      { isUnleased: false, count: 0, isContested: false }
    ]
    for (const [at, { count, isContested, isUnleased }] of cases.entries()) {
      const settled = yield* fakes.settle(recordOf(`${at}`, { isUnleased }))
      yield* fakes.removals[at].answer()
      yield* fakes.deletes[at].answer({ count })
      expect(settled.value.isContested).toBe(isContested)
    }
  })
})

describe("a later rule's record is applied again", () => {
  /** Settles one record of each rule, while the cache of the rule `down` cannot be reached. It gives the kept rules. */
  const keptOf = (...taken) =>
    Effect.gen(function* () {
      const kept = []
      const batches = taken.map((record) => {
        const result = record.rule === "down" ? Result.fail({ _tag: "NoMoreServers", failures: [] }) : Result.succeed()
        const rule = { name: record.rule, entriesOf: (row) => Result.succeed({ keys: [row], tags: [] }) }
        return { taken: [record], target: { rule, backend: { context: {}, delete: () => Effect.succeed([result]) } } }
      })
      const settings = {
        checkReplicas: () => Effect.succeed(({ rule }) => (rule === "lagging" ? "0" : "1")),
        records: { update: (updates) => Effect.sync(() => kept.push(...updates.map(({ rule }) => rule))) },
        remove: () => Effect.succeed(false),
        health: { ...health, warn: () => Effect.void },
        stuck: { add: () => {} }
      }
      yield* Settle.settle(settings, batches, true)
      return kept
    })

  it.effect("if an earlier one of its transaction has just been postponed", () =>
    Effect.gen(function* () {
      const others = [recordOf("2", { rule: "own", xid: "1" }), recordOf("3", { rule: "other" })]
      expect(yield* keptOf(recordOf("1", { rule: "lagging" }), ...others)).toEqual(["lagging", "own"])
    })
  )

  it.effect("if an outage has made the remaining rules run side by side", () =>
    Effect.gen(function* () {
      const others = [recordOf("2", { rule: "names" }), recordOf("3", { rule: "pages", xid: "2" })]
      expect(yield* keptOf(recordOf("1", { rule: "down" }), ...others)).toEqual(["down", "names", "pages"])
    })
  )
})
