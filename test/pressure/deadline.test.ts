import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Clock, Duration, Effect, Exit, Fiber, Layer, Option, Schedule } from "effect"
import { FetchHttpClient } from "effect/http"
import { Client, type ClientOptions, GhostDB, HttpClientTransport, SocketTransport, TestCluster } from "effect-ghostdb"
import * as Later from "../../src/core/runtime/Later.ts"
import * as Clocks from "../support/Clocks.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import * as HostileServer from "../support/HostileServer.ts"
import * as TestClock from "../support/TestClock.ts"
import { until } from "../support/until.ts"

/** Catches hangs. Everything here ends after a second or two, unless the machine is busy. */
const hangs = "100 seconds"

const transports = {
  sockets: SocketTransport.layer,
  HttpClient: Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)
}

const silentCluster = Effect.fnUntraced(function* (count: number) {
  const nodes = yield* Effect.all(Arr.makeBy(count, () => HostileServer.make()))
  yield* Effect.forEach(nodes, ({ behave }) => behave("accepts and never answers", "badly"))
  return nodes.map(({ address }) => address)
})

for (const [name, transport] of Object.entries(transports)) {
  describe.concurrent(`over ${name}, on silent nodes, in an uninterruptible region`, () => {
    const ends = (command: Effect.Effect<unknown, unknown, GhostDB>, options: Partial<ClientOptions>) =>
      Effect.gen(function* () {
        // One after the other, this many nodes would take a minute.
        const nodes = yield* silentCluster(75)
        const settings = { nodes, attemptTimeout: "400 millis", metrics: false, ...options } as const
        const layer = Layer.provide(Client.layer(settings), transport)
        const ended = yield* Effect.uninterruptible(Effect.exit(command)).pipe(
          Effect.provide(layer),
          Later.endInBackground,
          Effect.timeoutOption(hangs)
        )
        assert.isTrue(Option.isSome(ended))
      })
    for (const [name, command] of Object.entries<Effect.Effect<unknown, unknown, GhostDB>>({
      get: GhostDB.get("key"),
      put: GhostDB.put("key", 1),
      flush: GhostDB.flush,
      ping: GhostDB.ping,
      leader: GhostDB.leader,
      metrics: GhostDB.getSnitchMetrics
    })) {
      it.live(`${name} ends at its deadline`, () => ends(command, { deadline: "1 second" }))
    }
    it.live("a long delay of the retry schedule ends at the deadline too", () =>
      ends(GhostDB.get("key"), { deadline: "1 second", retry: Schedule.spaced("1 minute") })
    )
  })
}

describe.concurrent("while a raft cluster has no leader", () => {
  const withoutMajority = Effect.gen(function* () {
    const cluster = yield* TestCluster
    yield* GhostDB.put("key", 1)
    yield* Effect.forEach(cluster.nodes.slice(0, 2), cluster.stop)
  })

  it.effect("a delete in a finalizer ends at the deadline, and so does the scope", () =>
    Effect.gen(function* () {
      yield* withoutMajority
      const scope = yield* Effect.acquireRelease(Effect.void, () => Effect.ignore(GhostDB.delete("key"))).pipe(
        Effect.scoped,
        Effect.forkChild
      )
      yield* TestClock.adjust("6 seconds")
      assert.isTrue(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(scope.pollUnsafe()))))
    }).pipe(Effect.provide(TestCluster.layer({ dialect: "raft" })))
  )

  it.effect("a write in an uninterruptible region names the members that have no leader", () =>
    Effect.gen(function* () {
      yield* withoutMajority
      const fiber = yield* Effect.forkChild(Effect.uninterruptible(Effect.flip(GhostDB.put("key", 2))))
      yield* TestClock.adjust("6 seconds")
      const exit = Option.getOrThrow(yield* Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe())))
      assert.isTrue(Exit.isSuccess(exit))
      assert.include(String(Exit.isSuccess(exit) ? exit.value : ""), "NotLeader")
    }).pipe(Effect.provide(TestCluster.layer({ dialect: "raft" })))
  )
})

describe.concurrent("the wall clock steps an hour", () => {
  const hour = 3_600_000

  for (const [name, by] of [
    ["back", -hour],
    ["ahead", hour]
  ] as const) {
    it.live(`${name}: commands on a silent node end as usual`, () =>
      Effect.gen(function* () {
        const { clock, step } = yield* Clocks.settable
        const node = yield* HostileServer.make()
        yield* node.behave("accepts and never answers", "badly")
        const nodes = [node.address]
        // The deadline is long: on a busy machine the default one could pass before the attempts have timed out.
        const options = { nodes, attemptTimeout: "300 millis", deadline: "1 minute" } as const
        yield* Effect.gen(function* () {
          const fiber = yield* Effect.forkChild(Effect.timed(Effect.flip(GhostDB.get("key"))))
          yield* until("the node is asked", () => node.requests.length > 0)
          yield* step(by)
          const [duration, error] = yield* Fiber.join(fiber)
          assert.include(String(error), "AttemptTimeout")
          assert.isAbove(Duration.toMillis(duration), 500)
        }).pipe(
          Effect.provide(Layer.provide(Client.layer(options), SocketTransport.layer)),
          Effect.provideService(Clock.Clock, clock),
          Effect.timeout(hangs)
        )
      })
    )

    it.live(`${name}: a raft write waits for its leader, which answers after some refusals`, () =>
      Effect.gen(function* () {
        const { clock, step } = yield* Clocks.settable
        let refusals = 0
        const raft = (Status: number, Message: string) => ({
          status: 200,
          body: JSON.stringify({ Gobj: { Key: "", Value: 1, TTL: "-1" }, Status, Message, Error: "" })
        })
        const transport = FakeTransport.layer((_, command) => {
          if (command === "ping") return Effect.succeed(raft(1, "Pong!"))
          if (command === "getLeader") return Effect.succeed(raft(200, "10.0.0.1:11000"))
          if (command === "nodeSize") return Effect.succeed(raft(1, "OK"))
          if (refusals === 3) return Effect.succeed(raft(1, "STORED"))
          refusals++
          return Effect.as(step(by), raft(500, "Error commiting to raft cluster"))
        })
        const stored = yield* GhostDB.put("key", 2).pipe(
          Effect.provide(Layer.provide(Client.layer({ nodes: ["10.0.0.1"] }), transport)),
          Effect.provideService(Clock.Clock, clock),
          Effect.timeout(hangs)
        )
        assert.strictEqual(stored, "STORED")
        assert.strictEqual(refusals, 3)
      })
    )
  }
})
