/** When the loop that empties the outbox polls, and who takes the records. The test plays the lanes and the cache. */
// @ts-nocheck: The fakes have only the members that the loop uses.
import { expect, it } from "@effect/vitest"
import { Effect, Queue } from "effect"
import * as Cursor from "../../../src/outbox/apply/Cursor.ts"
import * as Drain from "../../../src/outbox/apply/Drain.ts"
import * as Notifications from "../../../src/outbox/apply/Notifications.ts"
import { held, pass, stopTime } from "../stoppedTime.ts"
import { defaults, setLimits } from "../timeLimits.ts"

const [names, pages] = [[], ["names"]].map((earlier, at) => ({
  lane: { rule: ["names", "pages"][at], earlier, isPostponed: false },
  position: 5,
  age: 0
}))

const [none, few] = [[], [names]].map((found) => ({ found, next: 9, needsPerLane: false }))
const many = (...found) => ({ found, next: 9, needsPerLane: true })

/** A loop that has sent its first poll. It sends further ones only for a reason, unless `pollInterval` is short. */
const setUp = (pollInterval = 3_600_000) =>
  Effect.gen(function* () {
    yield* Effect.andThen(stopTime, setLimits({ leasingPoll: defaults.leasingPoll }))
    const [polls, takes, batches, peeks, cache] = [[], [], [], [], { isSlow: false }]
    const { run, wake } = yield* Drain.make({
      pollInterval,
      lanes: {
        poll: held(polls, { isSweep: false }),
        sweep: held(polls, { isSweep: true }),
        take: (window) => held(takes, window)
      },
      batches: {
        applyLane: ({ lane }) => held(batches, lane),
        applyTaken: (_, deletesLater) => held(peeks, { deletesLater }),
        hasWaited: () => cache.isSlow
      },
      health: { polled: () => Effect.void, failed: () => Effect.void }
    })
    yield* Effect.andThen(Effect.forkScoped(run), pass())
    return { batches, cache, peeks, polls, takes, wake, rules: () => batches.map(({ rule }) => rule) }
  })

it.live("a commit during a poll gets one further poll, and does not wait for the pollInterval", () =>
  Effect.gen(function* () {
    const { polls, wake } = yield* setUp()
    yield* Effect.all([wake, polls[0].answer(none), pass(25)])
    yield* Effect.all([polls[1].answer(none), pass(1000)])
    expect(polls.length).toBe(2)
  })
)

it.live("a lane whose cache hangs takes no further batch until that has answered", () =>
  Effect.gen(function* () {
    const { batches, polls, rules } = yield* setUp()
    for (const at of [0, 1]) yield* Effect.all([polls[at].answer(many(names)), pass(210)])
    expect(rules()).toEqual(["names"])
    yield* Effect.all([batches[0].answer({ hasProgressed: true }), polls[2].answer(many(names))])
    expect(rules()).toEqual(["names", "names"])
  })
)

it.live("records that wait for an earlier rule are taken as soon as its batch has ended", () =>
  Effect.gen(function* () {
    const { batches, polls, rules } = yield* setUp()
    yield* Effect.all([polls[0].answer(many(names, pages)), pass(50)])
    yield* batches[1].answer({ isBlocked: true })
    expect(rules()).toEqual(["names", "pages"])
    yield* batches[0].answer({ hasProgressed: true })
    expect(rules()).toEqual(["names", "pages", "pages"])
  })
)

it.live("a backlog is polled without a pause, and later commits share their polls again", () =>
  Effect.gen(function* () {
    const { batches, polls, wake } = yield* setUp()
    yield* polls[0].answer(many(names))
    yield* batches[0].answer({ hasProgressed: true, isFull: true })
    yield* Effect.all([polls[1].answer(none), wake, pass(15)])
    expect(polls.length).toBe(2)
    yield* pass(10)
    expect(polls.length).toBe(3)
  })
)

it.live("a backlog that makes no progress is not taken again without a pause", () =>
  Effect.gen(function* () {
    const { batches, polls, rules, wake } = yield* setUp()
    yield* polls[0].answer(many(names))
    yield* Effect.all([batches[0].answer({ hasPostponed: true, isFull: true }), pass(100), wake, pass()])
    yield* Effect.all([polls[1].answer(many(names)), pass(150)])
    expect([rules(), polls.length]).toEqual([["names"], 2])
  })
)

it.live("a poll that has left older records out is soon followed by another", () =>
  Effect.gen(function* () {
    const { polls } = yield* setUp()
    yield* Effect.all([polls[0].answer({ ...none, isPartial: true }), pass(210)])
    expect(polls.length).toBe(2)
  })
)

it.live("while the cache is slow, even a few records are taken lane by lane", () =>
  Effect.gen(function* () {
    const { cache, polls, rules, takes } = yield* setUp()
    cache.isSlow = true
    yield* Effect.all([polls[0].answer(few), pass(5)])
    expect([rules(), takes]).toEqual([["names"], []])
  })
)

it.live("a slow poll leaves the records to their writers first, and leases only those that are left then", () =>
  Effect.gen(function* () {
    const { peeks, polls, takes } = yield* setUp()
    yield* Effect.all([pass(100), polls[0].answer(few), pass(190)])
    expect(takes).toEqual([])
    yield* pass(20)
    yield* takes[0].answer({ taken: ["small"], rest: { found: [{ position: 7 }] } })
    yield* takes[1].answer({ taken: ["large"] })
    expect(peeks).toMatchObject([{ deletesLater: true }, { deletesLater: false }])
    expect(takes).toMatchObject([
      { since: 0, before: 9, isLeased: false },
      { since: 7, before: 9, isLeased: true }
    ])
  })
)

it.live("a restored record is taken although this server has not reached its transaction", () =>
  Effect.gen(function* () {
    const { polls, takes } = yield* setUp()
    yield* Effect.all([polls[0].answer({ ...few, next: 5 }), pass(5)])
    expect(takes).toMatchObject([{ before: Cursor.maxXid, isLeased: true }])
  })
)

it.live("a poll that fails brings the sweep forward, since another server may answer next", () =>
  Effect.gen(function* () {
    const { polls } = yield* setUp(6000)
    for (const at of [0, 1]) yield* Effect.all([polls[at].answer(none), pass(6010)])
    yield* Effect.all([polls[2].fail("lost"), pass(6000)])
    yield* Effect.all([polls[3].answer(none), pass(6010)])
    expect(polls.map(({ isSweep }) => isSweep)).toEqual([true, false, false, false, true])
  })
)

it.live("a sweep that fails is soon tried again, whatever has failed before the last success", () =>
  Effect.gen(function* () {
    const { polls, wake } = yield* setUp()
    const end = (way, value) => Effect.suspend(() => polls.at(-1)[way](value))
    yield* Effect.all([end("fail"), pass(410), end("answer", none), wake, pass(25)])
    yield* Effect.all([end("answer", none), pass(60_000), wake, pass(1000), end("fail"), pass(2000)])
    yield* Effect.all([end("answer", none), wake, pass()])
    expect(polls.slice(-3).map(({ isSweep }) => isSweep)).toEqual([true, false, true])
  })
)

it.live("a listening layer notifies itself only until it has heard a notification", () =>
  Effect.gen(function* () {
    yield* stopTime
    const [queue, notifies] = [yield* Queue.unbounded(), []]
    const executeUnprepared = (text) =>
      Effect.as(
        Effect.sync(() => text.includes("pg_notify") && notifies.push(text)),
        []
      )
    const listen = () => Effect.succeed(queue)
    const sql = { config: {}, listen, reserve: Effect.succeed({ executeUnprepared }) }
    yield* Notifications.start({ sql, listen: true, pollInterval: 5000, withoutNotify: () => [], wake: Effect.void })
    yield* Effect.all([pass(700), Queue.offer(queue, "listening"), pass(5000)])
    expect(notifies.length).toBe(2)
  })
)
