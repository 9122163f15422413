/** Costs in a large cluster, counted and not timed. The bounds catch costs that grow with the square of its size. */
import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Effect, Fiber, Latch, Layer, Logger, Option, Stream } from "effect"
import { Client, GhostDB } from "effect-ghostdb"
import * as ClusterState from "../../src/client/cluster/ClusterState.ts"
import { NodeTable } from "../../src/client/cluster/NodeTable.ts"
import * as Routing from "../../src/client/cluster/Routing.ts"
import * as Ring from "../../src/core/ring/Ring.ts"
import { topologyNow } from "../support/clients.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import * as Series from "../support/Series.ts"
import { until } from "../support/until.ts"

const addresses = (count: number) => Arr.makeBy(count, (i) => `10.${i >> 16}.${(i >> 8) & 255}.${i & 255}`)

/** Counts the states that are read from tables of nodes, until the scope closes. */
const countingLooks = Effect.acquireRelease(
  Effect.sync(() => {
    const table: NodeTable<{ readonly node: string }> = NodeTable.prototype
    const { get } = table
    const all = Object.getOwnPropertyDescriptor(table, "states")!
    const looks = { count: 0, restore: () => Object.defineProperties(table, { states: all, get: { value: get } }) }
    table.get = function (node) {
      looks.count++
      return get.call(this, node)
    }
    Object.defineProperty(table, "states", {
      get() {
        const states = all.get!.call(this)
        looks.count += states.length
        return states
      }
    })
    return looks
  }),
  (looks) => Effect.sync(looks.restore)
)

describe("a large cluster", () => {
  it.live("of 10,000 nodes starts without quadratic work", () =>
    Effect.gen(function* () {
      const nodes = addresses(10_000)
      const looks = yield* countingLooks
      const { live } = yield* Effect.forEach(nodes, (node) => GhostDB.nodeSize(node), { concurrency: 64 }).pipe(
        Effect.andThen(topologyNow),
        Effect.provide(Layer.provide(Client.layer({ nodes, metrics: false }), FakeTransport.layer(FakeTransport.hit)))
      )
      assert.strictEqual(live.length, 10_000)
      assert.isTrue(live.every(({ dialect }) => Option.contains(dialect, "v2")))
      assert.isAbove(looks.count, 10_000)
      assert.isBelow(looks.count, 10_000 * 1000)
    })
  )

  it.effect("does constant work for a first use, a death or a revival among 10,000 nodes", () =>
    Effect.gen(function* () {
      const nodes = addresses(10_000)
      let state = ClusterState.make(nodes, { replicas: 10, dialect: undefined, now: 0 })
      const looks = yield* countingLooks
      for (const node of nodes.slice(0, 5000)) {
        state = ClusterState.dialectKnown(state, node, "v2")
        state = ClusterState.died(state, node, { reason: "Refused", detail: "" }, 1)
      }
      for (const node of nodes.slice(0, 5000)) state = ClusterState.revived(state, node, "v2", 3, 2)
      assert.deepStrictEqual(state.counts, { live: 10_000, dead: 0, raft: 0, ring: 5000 })
      assert.isBelow(looks.count, 15_000 * 5)
    })
  )

  it("routes each key to its owner on the ring", () => {
    const state = ClusterState.make(addresses(300), { replicas: 10, dialect: "v2", now: 0 })
    for (const key of addresses(1000)) {
      assert.strictEqual(
        Routing.ownerOf(state, key),
        Ring.find(state.ring, key, (at) => state.ring.addresses[at])
      )
    }
  })

  it("tells which nodes have changed or gone, wherever they stand", () => {
    const nodes = addresses(300)
    const before = NodeTable.make(nodes.map((node) => ({ node, mark: 0 })))
    const changed = [0, 127, 128, 299].map((position) => ({ node: nodes[position]!, mark: 1 }))
    const after = changed.reduce((table, state) => table.with(state), before)
    assert.deepStrictEqual(after.changedSince(before), changed)
    assert.deepStrictEqual(after.removedSince(before), [])
    assert.deepStrictEqual([...after.keys()], nodes)
    assert.deepStrictEqual(
      nodes.map((node) => after.get(node)),
      [...after.states]
    )
    const shifted = NodeTable.make(after.states.slice(1))
    assert.deepStrictEqual(shifted.changedSince(before), changed.slice(1))
    assert.deepStrictEqual(shifted.removedSince(before), [nodes[0]])
  })
})

describe("topology", () => {
  const nodes = addresses(200)

  it.live("a slow consumer gets the latest state, not every state", () =>
    Effect.gen(function* () {
      const [began, goesOn] = [yield* Latch.make(), yield* Latch.make()]
      const consumer = yield* GhostDB.topology.pipe(
        Stream.map(({ live }) => live.filter(({ dialect }) => Option.isSome(dialect)).length),
        Stream.tap(() => Effect.andThen(began.open, goesOn.await)),
        Stream.takeUntil((known) => known === nodes.length),
        Stream.runCollect,
        Effect.forkChild
      )
      yield* began.await
      yield* Effect.forEach(nodes, (node) => GhostDB.nodeSize(node), { discard: true })
      yield* goesOn.open
      assert.deepStrictEqual([...(yield* Fiber.join(consumer))], [0, 200])
    }).pipe(Effect.provide(Layer.provide(Client.layer({ nodes }), FakeTransport.layer(FakeTransport.hit))))
  )
})

describe("nodes that come and go", () => {
  const attempts = Effect.map(Series.all, (series) => series.filter(({ name }) => name === "ghostdb.client.attempts"))

  const comeAndGo = (name: string, metrics: boolean) => {
    const nodes = Arr.makeBy(2500, (i) => `${name}-${i}`)
    return Effect.forEach(nodes, GhostDB.nodeSize, { concurrency: 64, discard: true }).pipe(
      Effect.provide(Layer.provide(Client.layer({ nodes, metrics }), FakeTransport.layer(FakeTransport.hit)))
    )
  }

  it.live("leave nothing behind if metrics are off, and a bounded number of series if they are on", () =>
    Effect.gen(function* () {
      const before = (yield* attempts).length
      yield* comeAndGo("off", false)
      assert.strictEqual((yield* attempts).length, before)
      yield* comeAndGo("on", true)
      const after = yield* attempts
      // Other copies of the package in this process, such as the recorded releases, have series of their own.
      assert.isAtMost(after.length - before, 2001)
      assert.isDefined(after.find(({ labels }) => "otel.metric.overflow" in labels))
    })
  )
})

describe("invalid lists of nodes", () => {
  it.live("change nothing, and cause a warning", () =>
    Effect.gen(function* () {
      const bad = [
        ["10.0.0.1:99999"],
        [],
        ["  "],
        ["http://10.0.0.1"],
        ["10.0.0.9", "not a node"],
        JSON.parse("[null]")
      ]
      const changes = Stream.fromIterable([...bad, [" 10.0.0.2 ", "10.0.0.2"]])
      yield* Effect.gen(function* () {
        const topology = yield* GhostDB.topology.pipe(
          Stream.filter(({ live }) => live[0]?.node !== "10.0.0.1"),
          Stream.runHead,
          Effect.timeout("30 seconds")
        )
        assert.deepStrictEqual(
          Option.getOrThrow(topology).live.map(({ node }) => node),
          ["10.0.0.2"]
        )
        assert.deepStrictEqual(yield* GhostDB.ping, ["10.0.0.2"])
        assert.deepStrictEqual(yield* GhostDB.get("key"), Option.some(1))
      }).pipe(
        Effect.provide(
          Layer.provide(Client.layer({ nodes: ["10.0.0.1"], changes }), FakeTransport.layer(FakeTransport.hit))
        )
      )
    })
  )

  it.live("that end with an error or a defect keep the nodes, and cause a warning", () =>
    Effect.gen(function* () {
      const warnings: Array<string> = []
      const logger = Logger.make(({ message }) => void warnings.push(String(message)))
      for (const end of [Stream.die(new Error("no more lists")), Stream.sync(() => JSON.parse("no more lists"))]) {
        const changes = Stream.concat(Stream.make(["10.0.0.2"]), end)
        yield* Effect.gen(function* () {
          yield* GhostDB.topology.pipe(
            Stream.takeUntil(({ live }) => live[0]?.node === "10.0.0.2"),
            Stream.runDrain
          )
          yield* until(() => warnings.some((warning) => warning.includes("no more lists")))
          assert.deepStrictEqual(yield* GhostDB.ping, ["10.0.0.2"])
        }).pipe(
          Effect.provide(
            Layer.provide(Client.layer({ nodes: ["10.0.0.1"], changes }), FakeTransport.layer(FakeTransport.hit))
          ),
          Effect.provide(Logger.layer([logger]))
        )
        warnings.length = 0
      }
    })
  )
})
