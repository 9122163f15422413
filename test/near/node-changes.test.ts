/** What the channel through nodes tells near caches while its nodes come, go and fail. The test plays the nodes. */
import { describe, expect, it } from "@effect/vitest"
import { DateTime, Effect, Fiber, Latch, Option, Queue, Stream } from "effect"
import type { Backend, LongPollConnections } from "../../src/core/backend/Backend.ts"
import type { Timed } from "../../src/core/backend/Channel.ts"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../src/core/backend/Service.ts"
import type { Topology } from "../../src/core/model/Topology.ts"
import type { Reply } from "../../src/core/model/Wire.ts"
import { trustTime } from "../../src/near/NodeWrites.ts"
import * as ThroughNodes from "../../src/near/ThroughNodes.ts"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import * as TestClock from "../support/TestClock.ts"
import { makeServer } from "./processes.ts"

let position = 0

const news = (Keys: ReadonlyArray<string> | null, Owed: ReadonlyArray<string> = []): Reply => ({
  status: 200,
  body: JSON.stringify({ Next: `${position++}`, More: false, Owed, Keys })
})

const failure: Reply = { status: 502, body: "" }
const ofOlderNode: Reply = { status: 200, body: '{"Message":"Pong!"}' }

const topologyOf = (live: string, { dead = "", since = 0 } = {}): Topology => {
  const state = { dialect: Option.none(), since: DateTime.makeUnsafe(since) }
  return {
    live: Array.from(live, (node) => ({ ...state, node })),
    dead: Array.from(dead, (node) => ({ ...state, node, failure: { node, reason: "Reset", detail: "" } })),
    placement: "ring",
    leader: Option.none()
  }
}

/** A channel that has heard of the nodes `a` and `b`. They confirm at once, and their polls wait for `answer`. */
const beginningWith = Effect.fnUntraced(function* (first: Topology) {
  const network = yield* (yield* makeServer()).connect()
  const queue = Queue.unbounded<Reply>()
  const polls: Record<string, Queue.Queue<Reply>> = yield* Effect.all({ a: queue, b: queue, c: queue })
  const [topologies, releases] = [yield* Queue.unbounded<Topology>(), yield* Latch.make(true)]
  const line: LongPollConnections = {
    release: () => releases.await,
    post: (node, command, body) =>
      command === "ping" && body.includes("After") ? Effect.sync(() => news([])) : Queue.take(polls[node]!)
  }
  const plain = Service.backendOf(network.db)
  const admin = { ...plain.admin, topology: Stream.fromQueue(topologies) }
  const backend: Backend = { ...plain, admin, connect: () => Effect.succeed(line) }
  const answer = (node: string, reply: Reply) => Effect.andThen(Queue.offer(polls[node]!, reply), settle)
  const change = (topology: Topology) => Effect.andThen(Queue.offer(topologies, topology), settle)
  const making = yield* start(ThroughNodes.make(backend))
  yield* Effect.all([change(first), answer("a", news(null)), answer("b", news(null))])
  const channel = yield* Fiber.join(making)
  const subscribe = Effect.suspend(() => {
    const messages: Array<Timed> = []
    return Effect.as(start(channel.direct!.listen((message) => messages.push(message))), messages)
  })
  const messages = yield* subscribe
  return {
    ...network,
    change,
    channel,
    releases,
    subscribe,
    /** Lets time pass, so that the node is polled, and answers. */
    answer: (node: string, reply: Reply) => Effect.all([TestClock.adjust(500), settle, answer(node, reply)]),
    heard: <E>(effect: Effect.Effect<unknown, E>) =>
      Effect.suspend(() => {
        messages.length = 0
        return Effect.map(effect, () => [...messages])
      }),
    confirms: Effect.suspend(() => {
      let isRefused = false
      const ticket = position++
      channel.confirm!(ticket, () => {
        isRefused = true
      })
      return Effect.map(settle, () => (isRefused ? "refused" : messages.some(({ confirms }) => confirms === ticket)))
    })
  }
})

const setUp = beginningWith(topologyOf("ab"))

const silence = { _tag: "All", silent: true }
const afresh = { _tag: "All", until: expect.any(Number) }

describe("near caches drop everything", () => {
  it.effect("when a node has been away, however briefly, and not when nothing has changed", () =>
    Effect.gen(function* () {
      const { change, heard } = yield* setUp
      const back = heard(change(topologyOf("ab", { since: 1 })))
      expect(yield* Effect.all([back, back])).toEqual([[afresh], []])
    })
  )

  it.effect("when a dead node joins or leaves the list, and learn whether it goes unheard", () =>
    Effect.gen(function* () {
      const { change, heard } = yield* setUp
      expect(yield* heard(change(topologyOf("ab", { dead: "c" })))).toEqual([{ ...afresh, isPartial: true }])
      expect(yield* heard(change(topologyOf("ab")))).toEqual([afresh])
    })
  )

  it.effect("when they subscribe, if a node has been dead from the start", () =>
    Effect.gen(function* () {
      const { subscribe } = yield* beginningWith(topologyOf("ab", { dead: "c" }))
      expect(yield* subscribe).toEqual([{ ...afresh, isPartial: true }])
    })
  )

  it.effect("when they subscribe after a report, and only then", () =>
    Effect.gen(function* () {
      const { answer, subscribe } = yield* setUp
      const first = (...replies: ReadonlyArray<Reply>) =>
        Effect.andThen(
          Effect.forEach(replies, (reply) => answer("a", reply)),
          Effect.map(subscribe, ([message]) => message?._tag)
        )
      expect(yield* Effect.all([first(news([])), first(news(["key"]), news([]))])).toEqual(["Keys", "All"])
    })
  )
})

describe("near caches hold nothing, and get no confirmation,", () => {
  it.effect("until a new node has answered", () =>
    Effect.gen(function* () {
      const { answer, change, confirms, heard } = yield* setUp
      expect([yield* heard(change(topologyOf("abc"))), yield* confirms]).toEqual([[silence], "refused"])
      expect([yield* heard(answer("c", news([]))), yield* confirms]).toEqual([[afresh], true])
    })
  )

  it.effect("while no node is live", () =>
    Effect.gen(function* () {
      const { change, confirms, heard } = yield* setUp
      expect([yield* heard(change(topologyOf("", { dead: "ab" }))), yield* confirms]).toEqual([[silence], "refused"])
    })
  )

  it.effect("while a node owes writes to a live one", () =>
    Effect.gen(function* () {
      const { answer, confirms, heard } = yield* setUp
      expect(yield* heard(answer("a", news([], ["c"])))).toMatchObject([{ _tag: "Keys" }])
      expect([yield* heard(answer("a", news([], ["b"]))), yield* confirms]).toEqual([[silence], "refused"])
      expect(yield* heard(answer("a", news([])))).toEqual([afresh])
    })
  )

  it.effect("until they have read the notice board anew, each time that they need it", () =>
    Effect.gen(function* () {
      const { answer, confirms, during, heard } = yield* setUp
      const withoutBoard = <E>(effect: Effect.Effect<unknown, E>) => heard(during(() => Effect.never, effect))
      yield* Effect.all([answer("a", failure), answer("a", ofOlderNode), answer("a", news(null)), answer("a", failure)])
      expect([yield* withoutBoard(answer("a", ofOlderNode)), yield* confirms]).toEqual([[], "refused"])
    })
  )
})

it.effect("no confirmation leaves a node out before the near caches know that it has gone", () =>
  Effect.gen(function* () {
    const { change, confirms, heard, releases } = yield* setUp
    const meanwhile = yield* Effect.andThen(Effect.all([releases.close, change(topologyOf("a"))]), confirms)
    const messages = yield* heard(Effect.andThen(releases.open, settle))
    expect([meanwhile, messages, yield* confirms]).toEqual(["refused", [afresh], true])
  })
)

it.effect("a late reply of a node that has gone does not bring it back", () =>
  Effect.gen(function* () {
    const { answer, change, heard } = yield* setUp
    expect(yield* Effect.andThen(change(topologyOf("a")), heard(answer("b", failure)))).toEqual([])
  })
)

it.effect("a busy node does not let near caches answer for the keys of one that hangs", () =>
  Effect.gen(function* () {
    const { answer, heard } = yield* setUp
    const messages = yield* heard(Effect.all([answer("a", news(["one"])), answer("a", news(["two"]))]))
    expect(messages.map(({ until }) => until)).toEqual([trustTime, trustTime])
  })
)

describe("other processes learn from the notice board", () => {
  const noticesIn = ({ db }: Effect.Success<typeof setUp>) =>
    Effect.andThen(
      Effect.andThen(TestClock.adjust(150), settle),
      Effect.map(db.get(ReservedKeys.notices), Option.getOrNull)
    )

  it.effect("of a write from before this process knew that it needs the board", () =>
    Effect.gen(function* () {
      const scene = yield* setUp
      const publish = (key: string) => scene.channel.publish({ _tag: "Keys", keys: [key] })
      yield* Effect.all([publish("reported"), scene.answer("a", failure), publish("unreported")])
      yield* scene.answer("a", ofOlderNode)
      expect(yield* noticesIn(scene)).toMatchObject([{ keys: ["unreported"] }])
    })
  )

  it.effect("to drop everything when the board may have moved to another node", () =>
    Effect.gen(function* () {
      const scene = yield* setUp
      yield* Effect.all([scene.answer("a", failure), scene.answer("a", ofOlderNode), scene.change(topologyOf("a"))])
      expect(yield* noticesIn(scene)).toMatchObject([{ keys: null }])
    })
  )
})

it.effect("near caches that share a channel hear at once of each other's writes while it needs the board", () =>
  Effect.gen(function* () {
    const { answer, channel, heard } = yield* setUp
    yield* Effect.all([answer("a", failure), answer("a", ofOlderNode)])
    const write = { _tag: "Keys", keys: ["key"], from: "one" } as const
    expect(yield* heard(Effect.andThen(channel.publish(write), settle))).toMatchObject([write])
  })
)
