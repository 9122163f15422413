import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Option, Schedule } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { client, isLive, type Node, revivals, scene, topologyWhere } from "../../support/scene.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"

describe.concurrent("revival", () => {
  it.live("keeps the node's entries", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene(revivals)
      yield* Effect.gen(function* () {
        yield* hostile.stop
        assert.deepStrictEqual(yield* GhostDB.get(keys[0]), Option.none())
        yield* hostile.start
        yield* topologyWhere(isLive(hostile))
        assert.deepStrictEqual(yield* GhostDB.get(keys[0]), Option.some(keys[0]))
      }).pipe(Effect.provide(context))
    })
  )

  it.live("with onRevival flush, empties the node before it takes keys", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene({ ...revivals, onRevival: "flush" })
      yield* Effect.gen(function* () {
        yield* hostile.stop
        yield* GhostDB.get(keys[0])
        const from = hostile.requests.length
        yield* hostile.start
        yield* topologyWhere(isLive(hostile))
        assert.strictEqual(hostile.values.size, 0)
        assert.deepStrictEqual(
          hostile.requests.slice(from).map(({ command }) => command),
          ["ping", "flush"]
        )
        assert.deepStrictEqual(yield* GhostDB.get(keys[0]), Option.none())
      }).pipe(Effect.provide(context))
    })
  )

  it.live("with onRevival flush, a node that fails to flush stays dead", () =>
    Effect.gen(function* () {
      const { context, hostile, keys } = yield* scene({ ...revivals, onRevival: "flush" })
      yield* Effect.gen(function* () {
        yield* hostile.stop
        yield* GhostDB.get(keys[0])
        yield* hostile.behave("answers HTTP 500")
        yield* hostile.start
        const flushes = () => hostile.requests.filter(({ command }) => command === "flush").length
        yield* until("the third flush", () => flushes() >= 3)
        assert.isFalse(isLive(hostile)(yield* topologyNow))
        yield* hostile.behave("answers as it should")
        yield* topologyWhere(isLive(hostile))
      }).pipe(Effect.provide(context))
    })
  )

  it.effect("with onRevival flush, a v1 node is revived even if it miscounts its entries after the flush", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const dead = Effect.map(topologyNow, ({ dead }) => dead.map(({ node }) => node))
      yield* GhostDB.put("key", 1)
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      yield* Effect.flip(GhostDB.get("key"))
      assert.deepStrictEqual(yield* dead, cluster.nodes)
      yield* cluster.inject("node-1", { reply: '{"Message":"ERR_FLUSH"}' }, { command: "flush" })
      yield* Effect.forEach(cluster.nodes, (node) => cluster.start(node))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* dead, [])
    }).pipe(
      Effect.provide(
        TestCluster.layer({ dialect: "v1", client: { onRevival: "flush", revive: Schedule.spaced("100 millis") } })
      )
    )
  )

  it.live("a finished schedule starts again at the next death", () =>
    Effect.gen(function* () {
      const nodes = yield* Effect.all([HostileServer.make(), HostileServer.make(), HostileServer.make()])
      const [first, second] = nodes
      let ended = false
      const revive = Schedule.spaced("20 millis").pipe(
        Schedule.while(({ output }) =>
          ((times) => {
            ended = times >= 2
            return !ended
          })(output)
        )
      )
      const context = yield* Layer.build(client(nodes, { revive }))
      yield* Effect.gen(function* () {
        const die = (node: Node) =>
          Effect.andThen(node.behave("answers HTTP 500", "badly"), GhostDB.get(HostileServer.keysOf(nodes, node, 1)[0]))
        yield* die(first)
        yield* until("the end of the schedule", () => ended)
        yield* first.behave("answers as it should")
        assert.isFalse(isLive(first)(yield* topologyNow))
        yield* die(second)
        yield* topologyWhere(isLive(first))
      }).pipe(Effect.provide(context))
    })
  )
})
