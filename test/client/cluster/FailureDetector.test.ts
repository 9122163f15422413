import { assert, describe, expect, it } from "@effect/vitest"
import { Array as Arr, Effect, Fiber, Option, Schedule } from "effect"
import { Client, GhostDB, TestCluster } from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { inTime } from "../../support/inTime.ts"
import { client, failureOf, greet, isLive, revivals, scene, topologyWhere } from "../../support/scene.ts"
import * as TestClock from "../../support/TestClock.ts"

/** Answers HTTP 500 to commands on the given keys, and correctly to all others. */
const failing =
  (keys: ReadonlyArray<string>): HostileServer.Behaviour =>
  (exchange) =>
    HostileServer.hostilities[keys.includes(exchange.request.key) ? "answers HTTP 500" : "answers as it should"](
      exchange
    )

describe.concurrent("suspect failures", () => {
  it.live("three in a row from different commands kill a node that answers its pings", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene()
      yield* Effect.gen(function* () {
        yield* hostile.behave("answers HTTP 500")
        yield* failureOf(GhostDB.get(keys[0]))
        yield* failureOf(GhostDB.put(keys[0], 1))
        assert.isTrue(isLive(hostile)(yield* topologyNow))
        assert.strictEqual(yield* GhostDB.delete(keys[0]), "NOT_FOUND")
        assert.isFalse(isLive(hostile)(yield* topologyNow))
        assert.include(yield* GhostDB.ping, hostile.address)
      }).pipe(Effect.provide(context))
    })
  )

  it.live("those of one command count as one", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene({ retry: Schedule.recurs(9) })
      yield* Effect.gen(function* () {
        yield* hostile.behave("answers HTTP 500")
        const from = hostile.requests.length
        yield* failureOf(GhostDB.get(keys[0]))
        yield* failureOf(GhostDB.get(keys[0]))
        assert.isTrue(isLive(hostile)(yield* topologyNow))
        const since = hostile.requests.slice(from).map(({ command }) => command)
        assert.deepStrictEqual(since, [...Arr.replicate("get", 10), "ping", ...Arr.replicate("get", 10), "ping"])
      }).pipe(Effect.provide(context))
    })
  )

  it.effect("a node that has not answered is pinged even if the command has run out of time", () =>
    Effect.gen(function* () {
      const hostile = yield* HostileServer.make()
      yield* Effect.gen(function* () {
        yield* greet
        yield* hostile.behave("accepts and never answers", "badly")
        // The commands themselves never reach the threshold.
        const isDead = Effect.map(topologyNow, (topology) => !isLive(hostile)(topology))
        for (let i = 0; i < 100 && !(yield* isDead); i++) yield* inTime(failureOf(GhostDB.get("key")))
        assert.isTrue(yield* isDead)
      }).pipe(Effect.provide(client([hostile], { attemptTimeout: "1s", deadline: "1s", failureThreshold: 1e6 })))
    })
  )

  it.live("a batch gives up a failed node while it still waits for another", () =>
    Effect.gen(function* () {
      const { context, hostile, keys, others, sound } = yield* scene({ attemptTimeout: "1 hour", deadline: "1 hour" })
      yield* sound.behave("accepts and never answers")
      yield* hostile.stop
      const batch = yield* Effect.forkScoped(Effect.provide(GhostDB.getMany([...keys, ...others]), context))
      yield* Effect.provide(
        topologyWhere((topology) => !isLive(hostile)(topology)),
        context
      )
      assert.isTrue(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(batch.pollUnsafe()))))
    })
  )

  it.live("a success in between clears them", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene()
      yield* Effect.gen(function* () {
        yield* hostile.behave(failing([keys[0]]))
        for (let round = 0; round < 3; round++) {
          yield* failureOf(GhostDB.get(keys[0]))
          yield* failureOf(GhostDB.get(keys[0]))
          yield* GhostDB.get(keys[1] ?? "")
        }
        assert.isTrue(isLive(hostile)(yield* topologyNow))
      }).pipe(Effect.provide(context))
    })
  )

  it.live("a ping does not clear them", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene()
      yield* Effect.gen(function* () {
        yield* hostile.behave("answers HTTP 500")
        yield* failureOf(GhostDB.get(keys[0]))
        assert.include(yield* GhostDB.ping, hostile.address)
        yield* failureOf(GhostDB.get(keys[0]))
        assert.include(yield* GhostDB.ping, hostile.address)
        yield* GhostDB.get(keys[0])
        assert.isFalse(isLive(hostile)(yield* topologyNow))
      }).pipe(Effect.provide(context))
    })
  )

  it.live("a revived node is half-open: a single one before its first success kills it", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene(revivals)
      yield* Effect.gen(function* () {
        yield* hostile.behave("answers HTTP 500", "badly")
        yield* GhostDB.get(keys[0])
        assert.isFalse(isLive(hostile)(yield* topologyNow))
        yield* hostile.behave("answers HTTP 500", "well")
        yield* topologyWhere(isLive(hostile))
        // Its next revival may come before anyone sees it dead. But only its death leads to the other node's miss.
        const from = hostile.requests.length
        assert.deepStrictEqual(yield* GhostDB.get(keys[0]), Option.none())
        assert.isTrue(hostile.requests.slice(from).some(({ command }) => command === "get"))
      }).pipe(Effect.provide(context))
    })
  )

  it.live("a revived node that has served a command is treated like any other", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene(revivals)
      yield* Effect.gen(function* () {
        yield* hostile.behave(failing([keys[0]]), "badly")
        yield* GhostDB.ping
        yield* hostile.stop
        yield* GhostDB.get(keys[0])
        yield* hostile.start
        yield* topologyWhere(isLive(hostile))
        yield* hostile.behave(failing([keys[0]]))
        yield* GhostDB.get(keys[1] ?? "")
        yield* failureOf(GhostDB.get(keys[0]))
        yield* failureOf(GhostDB.get(keys[0]))
        assert.isTrue(isLive(hostile)(yield* topologyNow))
      }).pipe(Effect.provide(context))
    })
  )
})

it.effect(
  "a node that has missed one reply is found dead when it later hangs, though each command runs out of time",
  () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const deadAfterGet = Effect.gen(function* () {
        const get = yield* Effect.forkChild(Effect.flip(GhostDB.get("key")))
        yield* Effect.andThen(TestClock.adjust("5 seconds"), Fiber.join(get))
        return (yield* topologyNow).dead.length
      })
      yield* GhostDB.put("key", 1)
      yield* cluster.inject("node-1", "hang", { times: 1 })
      expect(yield* deadAfterGet).toBe(0)
      yield* cluster.inject("node-1", "hang")
      expect(yield* deadAfterGet).toBe(1)
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 1, client: { deadline: "1 second" } })))
)

it.effect("a node that never answers is found dead even if the transport ends no request", () =>
  Effect.gen(function* () {
    const transport = FakeTransport.layer(() => Effect.never)
    const db = yield* Effect.provide(Client.make({ nodes: ["a"], revive: Schedule.recurs(0) }), transport)
    const get = yield* Effect.forkChild(Effect.flip(db.get("key")))
    yield* Effect.andThen(TestClock.adjust("1 minute"), Fiber.join(get))
    const { dead } = yield* Effect.provideService(topologyNow, GhostDB, db)
    expect(dead).toMatchObject([{ node: "a", failure: { reason: "AttemptTimeout" } }])
  })
)
