/** How often a channel polls a busy node, by the test's clock. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Stream } from "effect"
import { CacheNode, Client, Invalidations } from "effect-ghostdb"
import { settle } from "../support/cache.ts"
import { inProcess } from "../support/clusters.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import * as TestClock from "../support/TestClock.ts"
import { nearCacheOn, noAnswer } from "./processes.ts"

const step = Effect.all([settle, TestClock.adjust(25), settle])

/** A consistent near cache that holds a key. Its node does not count as in this process, so polls keep their gaps. */
const setUp = Effect.gen(function* () {
  const node = yield* CacheNode.make({})
  const network = { polls: 0, failsPings: false }
  const transport = FakeTransport.layer((_, command, body) => {
    if (command === "writes") network.polls++
    return command === "ping" && network.failsPings ? noAnswer : node.handle(command, body)
  })
  const client = yield* Effect.provide(Client.make({ nodes: ["node"] }), transport)
  yield* client.put("held", 1)
  const invalidations = yield* inProcess(client)(Invalidations.throughNodes)
  const read = (yield* nearCacheOn(client, { invalidations, consistent: true })).db.get("held")
  /** Counts the polls in a time in which a key is written, and `each` runs, every 25 ms. */
  const pollsIn = Effect.fnUntraced(function* (millis: number, each: Effect.Effect<unknown, unknown>) {
    const before = network.polls
    yield* Effect.replicateEffect(Effect.all([each, client.put("busy", 1), step]), millis / 25)
    return network.polls - before
  })
  yield* pollsIn(100, read)
  return { client, invalidations, network, pollsIn, read }
})

it.effect("polls are rare while confirmations flow, and frequent again afterwards", () =>
  Effect.gen(function* () {
    const { pollsIn, read } = yield* setUp
    expect(yield* pollsIn(600, read)).toBe(2)
    yield* pollsIn(600, Effect.void)
    expect(yield* pollsIn(300, Effect.void)).toBe(12)
  })
)

it.effect("a confirmation that fails brings the next poll forward", () =>
  Effect.gen(function* () {
    const { network, pollsIn, read } = yield* setUp
    expect(yield* pollsIn(25, read)).toBe(0)
    network.failsPings = true
    expect(yield* pollsIn(25, read)).toBeGreaterThan(0)
  })
)

it.effect("an ordinary near cache on the same channel hears of each write within 25 ms, from its start on", () =>
  Effect.gen(function* () {
    const { client, invalidations, pollsIn, read } = yield* setUp
    const ordinary = Effect.gen(function* () {
      const { db, stats } = yield* nearCacheOn(client, { invalidations })
      for (const value of [1, 2, 3]) {
        yield* Effect.all([read, db.get("key")])
        expect(yield* stats).toMatchObject({ size: 1 })
        yield* Effect.all([client.put("key", value), step])
        expect(yield* db.get("key")).toEqual(Option.some(value))
      }
    })
    yield* Effect.scoped(ordinary)
    expect(yield* pollsIn(600, read)).toBe(2)
  })
)

it.effect("a consistent near cache runs the stream with which a program has copied its channel", () =>
  Effect.gen(function* () {
    const { client, invalidations } = yield* setUp
    const heard: Array<Invalidations.Invalidation> = []
    const stream = Stream.tap(invalidations.stream, (message) => Effect.sync(() => heard.push(message)))
    const { db } = yield* nearCacheOn(client, { invalidations: { ...invalidations, stream }, consistent: true })
    yield* Effect.all([db.get("held"), client.put("held", 2)])
    expect(yield* db.get("held")).toEqual(Option.some(2))
    expect(heard).toContainEqual(expect.objectContaining({ keys: ["held"] }))
  })
)
