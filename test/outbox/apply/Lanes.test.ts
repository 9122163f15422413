/** What a search for records makes of a change that comes before its answer. The test plays the database. */
// @ts-nocheck: The fakes have only the members that the lanes use.
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Cursor from "../../../src/outbox/apply/Cursor.ts"
import * as Lanes from "../../../src/outbox/apply/Lanes.ts"

/** The lanes of one rule. The server's `error` and `meanwhile` apply to its next query, and each query takes an id. */
const setUp = (initial = {}) => {
  const server = {
    next: 100,
    running: [],
    records: [],
    taken: [],
    version: "1",
    epoch: "1",
    unowned: [],
    checks: 0,
    ...initial
  }
  const read = () => ({
    coarseVersion: server.version,
    exactVersion: server.version,
    ownerStatus: { epoch: server.epoch, unowned: server.unowned },
    horizon: server.next,
    broken: []
  })
  let known = read()
  const check = Effect.sync(() => {
    server.checks++
    known = read()
  })
  const answer = (found) =>
    Effect.suspend(() => {
      const { epoch, error, meanwhile = Effect.void, running, version } = server
      server.error = server.meanwhile = undefined
      const result = { ...found, epoch, coarseVersion: version, snapshot: { next: server.next++, running } }
      return Effect.andThen(meanwhile, error === undefined ? Effect.succeed(result) : Effect.fail(error))
    })
  const recordsIn = (cursor) =>
    server.records
      .filter((xid) => Cursor.covers(cursor, xid))
      .map((xid) => ({ rule: "users", xid, position: xid, age: 60, size: 1, postponed: null, replicas: null }))
  const records = {
    peek: (rules, cursor) => answer({ taken: server.taken, seen: rules.length === 0 ? [] : recordsIn(cursor) }),
    heads: (parts) => answer({ heads: parts.map(({ cursor, isPostponed }) => (isPostponed ? [] : recordsIn(cursor))) })
  }
  const watch = { current: () => known, used: Effect.void, check, checkIfChanged: check, checkEpoch: () => check }
  const lanes = Lanes.make({ targets: [{ rule: { name: "users" } }], records: () => records, watch })
  const take = (since = 0) => lanes.take({ since, before: undefined, isLeased: false, awaitsReplicas: true })
  return {
    check,
    lanes,
    server,
    take,
    looks: { poll: lanes.poll, sweep: lanes.sweep, writer: Effect.map(take(), ({ rest }) => rest) },
    unapplied: lanes.unapplied(new Map([["users", { since: 0, before: undefined }]]))
  }
}

const positionsOf = ({ found }) => found.map(({ position }) => position)

const timeout = { message: "no answer" }

/** Each event leaves a record behind the cursors. */
const events = {
  "a move of the outbox": { change: { version: "2" } },
  "a move of the outbox that fails its query": { change: { version: "2", error: { code: "42P01" } } },
  "a failover to lower transaction ids": { change: { next: 10 } },
  "the end of another cache's claim": { initial: { unowned: ["users"] }, change: { epoch: "2", unowned: [] } }
}

for (const [event, { change, initial }] of Object.entries(events)) {
  for (const look of ["poll", "sweep", "writer"]) {
    it.effect(`a ${look} misses no record after ${event}`, () =>
      Effect.gen(function* () {
        const { looks, server } = setUp(initial)
        yield* looks.poll
        Object.assign(server, change, { records: [5] })
        if (look === "writer") expect(yield* looks.writer).toBeUndefined()
        expect([positionsOf(yield* looks[look]), server.checks]).toEqual([[5], 1])
      })
    )
  }
}

for (const look of ["poll", "sweep", "writer"]) {
  it.effect(`a ${look}'s late answer from before a move of the outbox hides no moved record`, () =>
    Effect.gen(function* () {
      const { looks, server } = setUp()
      yield* looks.poll
      server.meanwhile = Effect.suspend(() => {
        Object.assign(server, { version: "2", records: [5] })
        return looks.poll
      })
      yield* looks[look]
      expect(positionsOf(yield* looks.poll)).toEqual([5])
    })
  )

  it.effect(`a ${look}'s answer that another has overtaken is not taken for a failover`, () =>
    Effect.gen(function* () {
      const { lanes, looks, server } = setUp()
      server.meanwhile = looks.poll
      yield* looks[look]
      expect([server.checks, lanes.horizon()]).toEqual([0, 101])
    })
  )
}

it.effect.each(["poll", "writer"])("a %s's late answer hides no restored note that a sweep has found", (look) =>
  Effect.gen(function* () {
    const { looks, server } = setUp()
    yield* looks.poll
    Object.assign(server, { records: [5], meanwhile: looks.sweep })
    expect(positionsOf(yield* looks[look])).toEqual([])
    expect(positionsOf(yield* looks.poll)).toEqual([5])
  })
)

it.effect("a sweep that fails hides no record that the polls have reached meanwhile", () =>
  Effect.gen(function* () {
    const { looks, server } = setUp({ records: [5], error: timeout })
    server.meanwhile = looks.poll
    yield* Effect.flip(looks.sweep)
    const result = yield* looks.poll
    expect([positionsOf(result), result.isPartial, server.checks]).toEqual([[5], false, 0])
  })
)

it.effect("while no sweep ends, polls keep to the new records, and all others see the old ones too", () =>
  Effect.gen(function* () {
    const { looks, server, take, unapplied } = setUp({ records: [5, 100], error: timeout })
    yield* Effect.flip(looks.sweep)
    yield* take(50)
    expect(positionsOf(yield* looks.poll)).toEqual([100])
    server.records = [5]
    expect([(yield* unapplied).rules, positionsOf(yield* looks.writer)]).toEqual([["users"], [5]])
    expect([(yield* looks.poll).isPartial, server.checks]).toEqual([false, 0])
  })
)

it.effect.each(["a move of the outbox", "a failover to lower transaction ids"])(
  "stuck notes do not pass for applied after %s",
  (event) =>
    Effect.gen(function* () {
      const { looks, server, unapplied } = setUp()
      yield* looks.poll
      Object.assign(server, events[event].change, { records: [5] })
      expect(yield* unapplied).toBeUndefined()
      expect((yield* unapplied).rules).toEqual(["users"])
    })
)

it.effect("nor after a move that a periodic check has found first", () =>
  Effect.gen(function* () {
    const { check, looks, server, unapplied } = setUp()
    yield* looks.poll
    Object.assign(server, { version: "2", records: [5] })
    yield* check
    expect((yield* unapplied).rules).toEqual(["users"])
  })
)

it.effect("the snapshots of a former server do not hide the lag of a record", () =>
  Effect.gen(function* () {
    const { looks, server } = setUp({ running: [5] })
    yield* looks.poll
    Object.assign(server, { next: 10, running: [], records: [5] })
    expect((yield* looks.poll).found[0].age).toBe(60)
  })
)

it.effect("a writer still gets the records that it has leased with an outdated answer", () =>
  Effect.gen(function* () {
    const { server, take } = setUp({ taken: [{ xid: "5" }] })
    server.version = "2"
    expect(yield* take()).toEqual({ taken: [{ xid: "5" }], rest: undefined })
  })
)

it.effect("a question about stuck records counts although a poll overtakes it, or no transaction has ended", () =>
  Effect.gen(function* () {
    const { looks, server, unapplied } = setUp()
    server.meanwhile = looks.poll
    expect([yield* unapplied, server.checks]).toEqual([{ rules: [], next: 100 }, 0])
  })
)

it.effect("polls after a failed sweep take their records lane by lane, from the time at which it began", () =>
  Effect.gen(function* () {
    const { looks, server, take } = setUp({ records: [100], error: timeout })
    server.meanwhile = take(50)
    yield* Effect.flip(looks.sweep)
    expect(positionsOf(yield* looks.poll)).toEqual([100])
    expect(yield* looks.poll).toMatchObject({ isPartial: true, needsPerLane: true })
  })
)

it.effect("a sweep leaves a record to a peek only if that would see it", () =>
  Effect.gen(function* () {
    const { looks, server } = setUp()
    yield* looks.poll
    server.records = [100]
    expect((yield* looks.sweep).needsPerLane).toBe(false)
    server.records = [5]
    expect((yield* looks.sweep).needsPerLane).toBe(true)
  })
)
