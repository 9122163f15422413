/** The polls and confirmations of one node through its failures. The test plays the node. */
import { expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Queue } from "effect"
import type { Reply } from "../../src/core/model/Wire.ts"
import * as NodeWrites from "../../src/near/NodeWrites.ts"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import * as TestClock from "../support/TestClock.ts"

const news = (Next: string, Keys: ReadonlyArray<string> | null, rest: object = {}): Reply => ({
  status: 200,
  body: JSON.stringify({ Next, More: false, Owed: [], Keys, ...rest })
})

const failure: Reply = { status: 502, body: "" }
const ofOlderNode: Reply = { status: 200, body: '{"Message":"Pong!"}' }

/** A connection whose requests wait for `answer`. `positions` has the position that each of them has named. */
const line = Effect.map(Queue.unbounded<Reply>(), (replies) => {
  const [positions, released] = [Array.of<unknown>(), Array.of<string>()]
  return {
    positions,
    released,
    answer: (...some: ReadonlyArray<Reply>) => Effect.andThen(Queue.offerAll(replies, some), settle),
    release: (node: string) => Effect.sync(() => void released.push(node)),
    post: (_node: string, _command: string, body: string) => {
      positions.push(JSON.parse(body).After)
      return Queue.take(replies)
    }
  }
})

/** Follows a node that has answered its first poll. `poll` answers the open one, and waits 500 ms for the next. */
const following = Effect.gen(function* () {
  const lines = yield* Effect.all({ polls: line, confirmations: line })
  const reports: Array<NodeWrites.Report> = []
  const checks = { count: 0 }
  const check = Effect.sync(() => void checks.count++)
  const follower = { report: reports.push.bind(reports), check, allConfirm: () => true }
  const { confirm, listen } = NodeWrites.make(lines, "node", yield* Clock.Clock, follower)
  const poll = (reply: Reply) => Effect.all([lines.polls.answer(reply), TestClock.adjust(500), settle])
  yield* Effect.andThen(start(listen), poll(news("0", null)))
  reports.length = 0
  const confirmBy = (...replies: ReadonlyArray<Reply>) =>
    Effect.andThen(lines.confirmations.answer(...replies), confirm)
  return { ...lines, checks, confirm, confirmBy, poll, reports }
})

it.effect("a confirmation reports each of its replies: keys, a flush, and what the node owes", () =>
  Effect.gen(function* () {
    const { confirmBy, confirmations, reports } = yield* following
    const more = { More: true }
    const replies = [news("1", ["a", "b"], more), news("2", null, more), news("2", [], { Owed: ["x", "y"] })]
    expect(yield* confirmBy(...replies)).toBe("Confirmed")
    expect(reports).toMatchObject([{ keys: ["a", "b"] }, { keys: null }, { keys: [], owed: ["x", "y"] }])
    expect(confirmations.positions).toEqual(["0", "1", "2"])
    expect(yield* confirmBy(news("3", ["c"], more), failure)).toBe("Silent")
  })
)

it.effect("only a poll that has brought all writes lets near caches answer for longer", () =>
  Effect.gen(function* () {
    const { poll, reports } = yield* following
    yield* Effect.forEach([news("1", ["a"], { More: true }), news("2", ["b"])], poll)
    expect(reports).toMatchObject([{ until: NodeWrites.trustTime }, { until: 500 + NodeWrites.trustTime }])
  })
)

it.effect("after each failed poll, nothing is confirmed until a poll has begun afresh", () =>
  Effect.gen(function* () {
    const { confirm, confirmBy, confirmations, poll, polls, reports } = yield* following
    for (const life of ["second", "third"]) {
      const earlier = yield* start(confirm)
      yield* Effect.andThen(poll(failure), confirmations.answer(news("late", ["a"])))
      expect([yield* Fiber.join(earlier), yield* confirm]).toEqual(["Silent", "Silent"])
      yield* poll(news(life, null))
      expect(yield* confirmBy(news(life, []))).toBe("Confirmed")
      expect(reports.splice(0)).toMatchObject([{ _tag: "Silent" }, { keys: null }])
    }
    expect(polls.positions).toEqual([undefined, "0", undefined, "second", undefined, "third"])
  })
)

it.effect("a node that cannot confirm is asked again once another has taken its place", () =>
  Effect.gen(function* () {
    const { confirm, confirmBy, poll } = yield* following
    expect(yield* confirmBy(ofOlderNode)).toBe("Unable")
    expect(yield* Effect.andThen(poll(news("1", ["a"])), confirm)).toBe("Unable")
    yield* poll(news("new", null))
    expect(yield* confirmBy(news("new", []))).toBe("Confirmed")
  })
)

it.effect("a write that both a confirmation and a poll bring drops its key once", () =>
  Effect.gen(function* () {
    const { confirmBy, poll, reports } = yield* following
    yield* Effect.andThen(confirmBy(news("1", ["a"])), poll(news("1", ["a"])))
    expect(reports).toMatchObject([{ keys: ["a"] }, { keys: [] }])
  })
)

it.effect("the next poll does not wait while the node has more writes, or long while it owes some", () =>
  Effect.gen(function* () {
    const { confirmBy, polls } = yield* following
    yield* polls.answer(news("1", [], { More: true }), news("2", [], { More: true }))
    expect(polls.positions.at(-1)).toBe("2")
    yield* Effect.all([
      confirmBy(news("2", [])),
      confirmBy(news("2", [], { Owed: ["x"] })),
      polls.answer(news("3", []))
    ])
    yield* Effect.andThen(TestClock.adjust(25), settle)
    expect(polls.positions.at(-1)).toBe("3")
  })
)

it.effect("a failed poll closes both connections, which may hang, and lets the client look for the node", () =>
  Effect.gen(function* () {
    const { checks, confirmations, poll, polls } = yield* following
    yield* Effect.forEach([failure, ofOlderNode], poll)
    expect([polls.released, confirmations.released, checks.count]).toEqual([["node"], ["node"], 1])
  })
)
