import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Clock, Effect, Layer, Schedule } from "effect"
import { type ClientOptions, GhostDB, GhostDBConfig } from "effect-ghostdb"
import * as Clocks from "../../support/Clocks.ts"
import { topologyNow } from "../../support/clients.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { client, failureOf, greet, reasonsOf } from "../../support/scene.ts"

describe.concurrent("with no live node", () => {
  /** The nodes of a cluster, all contacted before, without periodic revival. */
  const cluster = Effect.fnUntraced(function* (options: Partial<ClientOptions> = {}) {
    const nodes = yield* Effect.all([HostileServer.make(), HostileServer.make(), HostileServer.make()])
    const context = yield* Layer.build(client(nodes, options))
    yield* Effect.provide(greet, context)
    return { nodes, context }
  })

  it.live(
    "commands wait neither for their deadline nor for a node to return, and name each node; the probe revives it",
    () =>
      Effect.gen(function* () {
        const { retry } = GhostDBConfig.defaults
        const { context, nodes } = yield* cluster({ attemptTimeout: "1 hour", deadline: "1 hour", retry })
        yield* Effect.gen(function* () {
          yield* Effect.forEach(nodes, ({ stop }) => stop)
          const refused = nodes.map(({ address }) => `${address} Refused`).sort()
          const failure = yield* failureOf(GhostDB.get("key"))
          assert.deepStrictEqual(reasonsOf(failure).sort(), refused)
          const failures = yield* Effect.all(
            Arr.makeBy(100, (i) => failureOf(GhostDB.get(`key-${i}`))),
            { concurrency: "unbounded" }
          )
          for (const failure of failures) assert.deepStrictEqual(reasonsOf(failure).sort(), refused)

          yield* Effect.forEach(nodes, ({ start }) => start)
          // At least a second after the last probe.
          const stored = yield* GhostDB.put("key", 1).pipe(
            Effect.retry(Schedule.spaced("50 millis")),
            Effect.timeout("1 minute")
          )
          assert.strictEqual(stored, "STORED")
          assert.strictEqual((yield* topologyNow).live.length, 3)
        }).pipe(Effect.provide(context))
      })
  )

  it.live("one probe serves all that wait, and there is at most one a second", () =>
    Effect.gen(function* () {
      // The client's time passes only when the test says so, since the volleys may take longer than a second.
      const live = yield* Clock.Clock
      let nanos = 0n
      const clock = Clocks.make({ wall: Date.now, monotonic: () => nanos, sleep: (duration) => live.sleep(duration) })
      const { context, nodes } = yield* cluster().pipe(Effect.provideService(Clock.Clock, clock))
      yield* Effect.gen(function* () {
        yield* Effect.forEach(nodes, ({ behave }) => behave("answers HTTP 500", "badly"))
        const volley = Effect.all(
          Arr.makeBy(50, (i) => failureOf(GhostDB.get(`key-${i}`))),
          { concurrency: "unbounded" }
        )
        yield* volley
        const pings = () => nodes.map(({ requests }) => requests.filter(({ command }) => command === "ping").length)
        const probed = pings()
        nanos += 999_000_000n
        yield* volley
        yield* failureOf(GhostDB.flush)
        assert.deepStrictEqual(pings(), probed)
        nanos += 2_000_000n
        yield* volley
        assert.deepStrictEqual(
          pings(),
          probed.map((count) => count + 1)
        )
        assert.strictEqual((yield* topologyNow).live.length, 0)
      }).pipe(Effect.provide(context), Effect.provideService(Clock.Clock, clock))
    })
  )

  it.live("a command that waits for the probe continues on the node that it finds", () =>
    Effect.gen(function* () {
      const { context, nodes } = yield* cluster({ dialect: "v2" })
      const [first] = nodes
      yield* Effect.gen(function* () {
        yield* Effect.forEach(nodes, ({ stop }) => stop)
        yield* Effect.forEach(nodes, ({ address }) => GhostDB.nodeSize(address).pipe(Effect.flip))
        assert.strictEqual((yield* topologyNow).dead.length, 3)
        yield* first.start
        const results = yield* Effect.all(
          Arr.makeBy(50, (i) => GhostDB.put(`key-${i}`, i)),
          { concurrency: "unbounded" }
        )
        assert.deepStrictEqual(results, Arr.replicate("STORED", 50))
        assert.strictEqual(first.values.size, 50)
        assert.strictEqual(first.requests.filter(({ command }) => command === "ping").length, 1)
      }).pipe(Effect.provide(context))
    })
  )
})
