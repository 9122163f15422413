/** Many keys as one operation, in which each key has its own result, whatever happens to the others. */

import { assert, describe, expect, it } from "@effect/vitest"
import {
  Array as Arr,
  DateTime,
  Deferred,
  Effect,
  Exit,
  Fiber,
  Layer,
  Metric,
  Option,
  Result,
  Schedule,
  Stream
} from "effect"
import {
  ClientMetrics,
  GhostDB,
  type GhostDBOptions,
  KeyError,
  type NodeFault,
  NodeServer,
  NoMoreServers,
  TestCluster,
  type TestClusterService
} from "effect-ghostdb"
import * as FastCheck from "fast-check"
import { clientOf, topologyNow } from "../../support/clients.ts"
import { digestOf } from "../../support/digestOf.ts"
import * as HostileServer from "../../support/HostileServer.ts"
import { host } from "../../support/host.ts"
import { effectProp } from "../../support/prop.ts"
import { recording } from "../../support/recordedSpans.ts"
import { recorder } from "../../support/recorder.ts"
import { client, impatient } from "../../support/scene.ts"
import * as TestClock from "../../support/TestClock.ts"

const keysOf = (count: number) => Array.from({ length: count }, (_, i) => `key-${i}`)

const valuesOf = (keys: ReadonlyArray<string>) => keys.map((key) => [key, `value of ${key}`] as const)

const foundOf = (keys: ReadonlyArray<string>) =>
  new Map(keys.map((key) => [key, Result.succeed(Option.some(`value of ${key}`))]))

const soundly = HostileServer.hostilities["answers as it should"]

describe.concurrent("each key has its own result", () => {
  const client = { deadline: "1 minute" } as const
  const layers = {
    "v1 nodes in memory": TestCluster.layer({ client, dialect: "v1" }),
    "v2 nodes in memory": TestCluster.layer({ client }),
    "a raft cluster in memory": TestCluster.layer({ client, dialect: "raft" }),
    "v2 nodes over HTTP": NodeServer.cluster({ host, nodes: 3 }).pipe(
      Effect.map((servers) => clientOf(servers, { ...client, replicas: 20 })),
      Effect.orDie,
      Layer.unwrap
    )
  }
  for (const [name, layer] of Object.entries(layers)) {
    it.live(`${name}: in the order of the keys, each once, including invalid ones`, () =>
      Effect.gen(function* () {
        const lone = "\ud800"
        const keys = keysOf(200)
        const refused = Result.fail(new KeyError({ key: lone, reason: "NotWellFormed" }))

        expect(yield* GhostDB.getMany([])).toEqual(new Map())
        expect(yield* GhostDB.putMany([])).toEqual(new Map())
        expect(yield* GhostDB.deleteMany([])).toEqual(new Map())

        const stored = yield* GhostDB.putMany([...valuesOf(keys), [lone, 1], ["key-7", "overwritten"]], { ttl: 60 })
        expect([...stored.keys()]).toEqual([...keys, lone])
        expect(stored.get("key-0")).toEqual(Result.succeed("STORED"))
        expect(stored.get(lone)).toEqual(refused)

        const added = yield* GhostDB.addMany([
          ["key-0", 1],
          ["new", 1]
        ])
        expect([...added]).toEqual([
          ["key-0", Result.succeed("NOT_STORED")],
          ["new", Result.succeed("STORED")]
        ])

        const reversed = [...keys].reverse()
        const found = yield* GhostDB.getMany([...reversed, "absent", lone, ...keys])
        const expected = foundOf(reversed) as Map<string, unknown>
        expected.set("key-7", Result.succeed(Option.some("overwritten")))
        expected.set("absent", Result.succeed(Option.none()))
        expected.set(lone, refused)
        expect([...found]).toEqual([...expected])

        expect([...(yield* GhostDB.getSomes(["absent", "key-7"]))]).toEqual([["key-7", "overwritten"]])
        expect(yield* Effect.result(GhostDB.getSomes(["key-7", lone]))).toEqual(refused)

        expect([...(yield* GhostDB.deleteMany(["key-3", "absent", "key-1"]))]).toEqual([
          ["key-3", Result.succeed("REMOVED")],
          ["absent", Result.succeed("NOT_FOUND")],
          ["key-1", Result.succeed("REMOVED")]
        ])
      }).pipe(Effect.provide(layer))
    )
  }

  it.effect("only v1 nodes refuse the empty key", () =>
    Effect.gen(function* () {
      const results = yield* GhostDB.getMany(["", "a", "b"])
      expect(results.get("")).toEqual(Result.fail(new KeyError({ key: "", reason: "Empty" })))
      expect(results.get("a")).toEqual(Result.succeed(Option.none()))
    }).pipe(Effect.provide(TestCluster.layer({ dialect: "v1" })))
  )

  it.effect("an oversized value is not stored, with a warning, and harms no other key", () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const long = "x".repeat(2000)
      yield* GhostDB.getMany(["a", "b"])
      const results = yield* GhostDB.putMany([
        ["a", 1],
        ["b", long],
        ["c", 3]
      ])
      expect([...results.values()].map(Result.merge)).toEqual(["STORED", "NOT_STORED", "STORED"])
      expect(lines.map(({ annotations }) => annotations.key)).toEqual([digestOf("b")])
    }).pipe(Effect.provide(Layer.merge(TestCluster.layer({ client: { maxRequestBytes: 1000 } }), layer)))
  })

  it.effect("a value that is not JSON is a defect that names the key", () =>
    Effect.gen(function* () {
      const cycle: Record<string, unknown> = {}
      cycle.self = cycle
      yield* GhostDB.getMany(keysOf(20))
      const put = GhostDB.putMany([...valuesOf(keysOf(20)), ["bad", cycle as never]])
      const exit = yield* Effect.exit(put)
      expect(String(Exit.isFailure(exit) ? exit.cause : "")).toContain(`${digestOf("bad")} is not JSON`)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("the first batch detects the dialect of each node once", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* GhostDB.getMany(keysOf(1000))
      const counts = yield* Effect.forEach(cluster.nodes, (node) =>
        Effect.flatMap(cluster.node(node), ({ commandCounts }) => commandCounts)
      )
      expect(counts.map(({ ping }) => ping)).toEqual([1, 1, 1])
      expect(counts.reduce((sum, { get }) => sum + get, 0)).toBe(1000)
    }).pipe(Effect.provide(TestCluster.layer({ client: { replicas: 20 } })))
  )
})

describe.concurrent("under failures", () => {
  it.live("a node that dies in the middle of 10,000 keys: every key gets its value or its error", () =>
    Effect.gen(function* () {
      const dying = yield* HostileServer.make()
      const sound = yield* HostileServer.make()
      const nodes = [dying, sound]
      const keys = keysOf(10_000)
      yield* Effect.gen(function* () {
        yield* GhostDB.putMany(valuesOf(keys))
        expect(dying.values.size + sound.values.size).toBe(keys.length)
        let answered = 0
        yield* dying.behave((exchange) =>
          ++answered <= 1500 ? soundly(exchange) : Effect.andThen(Effect.forkDetach(dying.stop), Effect.never)
        )
        const results = yield* GhostDB.getMany(keys)
        expect([...results.keys()]).toEqual(keys)
        let lost = 0
        for (const [key, result] of results) {
          const value = Result.getOrThrow(result)
          if (sound.values.has(key) || Option.isSome(value)) expect(value).toEqual(Option.some(`value of ${key}`))
          else lost++
        }
        // Keys that were not answered before the death are a miss on the stand-in.
        expect(lost).toBe(dying.values.size - 1500)
        const { live } = yield* topologyNow
        expect(live.map(({ node }) => node)).toEqual([sound.address])
      }).pipe(Effect.provide(client(nodes)))
    })
  )

  it.live("a frozen node: its keys move to the next one once it is found dead", () =>
    Effect.gen(function* () {
      const frozen = yield* HostileServer.make()
      const sound = yield* HostileServer.make()
      const keys = keysOf(600)
      yield* Effect.gen(function* () {
        yield* GhostDB.putMany(valuesOf(keys))
        yield* frozen.behave("accepts and never answers", "badly")
        const results = yield* GhostDB.getMany(keys)
        for (const [key, result] of results) {
          expect(result).toEqual(
            Result.succeed(sound.values.has(key) ? Option.some(`value of ${key}`) : Option.none<string>())
          )
        }
      }).pipe(Effect.provide(client([frozen, sound], impatient)))
    })
  )

  it.live("bad replies to a few keys do not kill a node that answers the others", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const keys = keysOf(400)
      const isBad = (key: string) => key.endsWith("50")
      yield* Effect.gen(function* () {
        yield* GhostDB.putMany(valuesOf(keys))
        yield* node.behave((exchange) =>
          HostileServer.hostilities[isBad(exchange.request.key) ? "sends half a document" : "answers as it should"](
            exchange
          )
        )
        for (const [key, result] of yield* GhostDB.getMany(keys)) {
          if (isBad(key))
            expect(Option.getOrThrow(Result.getFailure(result))).toMatchObject({ failures: [{ reason: "BadReply" }] })
          else expect(result).toEqual(Result.succeed(Option.some(`value of ${key}`)))
        }
        expect((yield* topologyNow).live.length).toBe(1)
      }).pipe(Effect.provide(client([node])))
    })
  )

  it.effect("a node that answers none of its keys correctly is dead after enough consecutive failures", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const keys = keysOf(1000)
      yield* GhostDB.putMany(valuesOf(keys))
      yield* cluster.inject("node-1", { reply: "<html>" }, { command: "get" })
      yield* GhostDB.getMany(keys)
      expect((yield* topologyNow).dead.map(({ node }) => node)).toEqual(["node-1"])
    }).pipe(Effect.provide(TestCluster.layer({ client: { replicas: 20 } })))
  )

  it.effect("no live node: every key fails with that, and the dead nodes are probed once", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const keys = keysOf(2000)
      yield* GhostDB.putMany(valuesOf(keysOf(100)))
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      const results = yield* GhostDB.getMany(keys)
      expect(results.size).toBe(keys.length)
      for (const result of results.values()) {
        assert(Result.isFailure(result) && result.failure instanceof NoMoreServers)
        expect(result.failure.failures.length).toBe(3)
      }
      yield* Effect.forEach(cluster.nodes, (node) => cluster.start(node, { keep: true }))
      yield* TestClock.adjust("2 seconds")
      const again = yield* GhostDB.getMany(keysOf(100))
      expect([...again.values()].every(Result.isSuccess)).toBe(true)
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("without stand-ins, the keys of a dead node fail with its name, and the others get their values", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const keys = keysOf(300)
      yield* GhostDB.putMany(valuesOf(keys))
      yield* cluster.stop("node-2")
      let failed = 0
      for (const [key, result] of yield* GhostDB.getMany(keys)) {
        if (Result.isSuccess(result)) expect(result.success).toEqual(Option.some(`value of ${key}`))
        else {
          failed++
          expect(result.failure).toMatchObject({ failures: [{ node: "node-2", reason: "Refused" }] })
        }
      }
      expect(failed).toBeGreaterThan(10)
    }).pipe(Effect.provide(TestCluster.layer({ client: { replicas: 20, failover: "none" } })))
  )

  it.effect("a deposed raft leader: the writes go to the next one", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const keys = keysOf(100)
      yield* GhostDB.putMany(valuesOf(keys.slice(0, 10)))
      yield* cluster.stepDown
      const fiber = yield* Effect.forkChild(GhostDB.putMany(valuesOf(keys)))
      yield* TestClock.adjust("3 seconds")
      expect([...(yield* Fiber.join(fiber)).values()].map(Result.merge).every((result) => result === "STORED")).toBe(
        true
      )
      expect(yield* GhostDB.getMany(keys)).toEqual(foundOf(keys))
    }).pipe(Effect.provide(TestCluster.layer({ dialect: "raft" })))
  )
})

describe("compared with single gets, under faults", () => {
  const keys = keysOf(60)
  const kinds: ReadonlyArray<NodeFault> = [
    "refuse",
    "reset",
    "resetReply",
    { reply: "<html>" },
    { reply: '{"Gobj":{"Key":"","Value":"another\'s","TTL":-1},"Status":1,"Message":"","Error":""}' }
  ]
  const faults = FastCheck.array(
    FastCheck.record({
      node: FastCheck.constantFrom("node-1", "node-2", "node-3"),
      fault: FastCheck.constantFrom(...kinds),
      times: FastCheck.integer({ min: 1, max: 3 })
    }),
    { maxLength: 3 }
  )
  const scenario = <A>(
    client: GhostDBOptions,
    use: (cluster: TestClusterService) => Effect.Effect<A, never, GhostDB>
  ) =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* GhostDB.putMany(valuesOf(keys.slice(0, 40)))
      return yield* use(cluster)
    }).pipe(Effect.provide(TestCluster.layer({ client: { replicas: 20, ...client } })))

  effectProp(
    "getMany equals the map of get",
    {
      injected: faults,
      asked: FastCheck.uniqueArray(FastCheck.constantFrom(...keys), { minLength: 2 }),
      stopped: FastCheck.boolean()
    },
    ({ asked, injected, stopped }) =>
      Effect.gen(function* () {
        const prepare = (cluster: TestClusterService) =>
          Effect.gen(function* () {
            if (stopped) yield* cluster.stop("node-2")
            for (const { fault, node, times } of injected) {
              if (fault !== "refuse") yield* cluster.inject(node, fault, { command: "get", times })
            }
          })
        // More retries than there are faults.
        const client = { retry: Schedule.recurs(10) }
        const batch = yield* scenario(client, (cluster) => Effect.andThen(prepare(cluster), GhostDB.getMany(asked)))
        const single = yield* scenario(client, (cluster) =>
          Effect.andThen(
            prepare(cluster),
            Effect.forEach(asked, (key) =>
              Effect.map(Effect.result(GhostDB.get(key)), (result) => [key, result] as const)
            )
          )
        )
        expect([...batch]).toEqual(single)
      }),
    { fastCheck: { numRuns: 40 } }
  )

  effectProp(
    "no key has another's value, and only keys whose get fails have an error",
    { injected: faults },
    ({ injected }) =>
      scenario({}, (cluster) =>
        Effect.gen(function* () {
          for (const { fault, node } of injected) yield* cluster.inject(node, fault, { command: "get" })
          const results = yield* GhostDB.getMany(keys)
          expect([...results.keys()]).toEqual(keys)
          for (const [key, result] of results) {
            if (Result.isFailure(result)) expect(result.failure._tag).toBe("NoMoreServers")
            else if (Option.isSome(result.success)) expect(result.success.value).toBe(`value of ${key}`)
          }
          yield* cluster.heal()
          yield* TestClock.adjust("1 minute")
          expect(yield* GhostDB.getMany(keys.slice(0, 40))).toEqual(foundOf(keys.slice(0, 40)))
        })
      ),
    { fastCheck: { numRuns: 12 } }
  )
})

describe.concurrent("time and interruption", () => {
  it.live("interrupted, it ends at once, and waiting keys are not sent", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const arrived = yield* Deferred.make<void>()
      yield* Effect.gen(function* () {
        yield* GhostDB.get("warm")
        yield* node.behave(() => Effect.andThen(Deferred.succeed(arrived, undefined), Effect.never))
        const fiber = yield* Effect.forkChild(GhostDB.getMany(keysOf(10_000)))
        yield* Deferred.await(arrived)
        yield* Fiber.interrupt(fiber)
        yield* node.behave("answers as it should")
        yield* node.stop
        yield* node.start
        expect(yield* GhostDB.get("after")).toEqual(Option.none())
        const sent = node.requests.filter(({ key }) => key.startsWith("key-"))
        // Those in the pipeline had already been written.
        expect(sent.length).toBeLessThanOrEqual(256)
      }).pipe(Effect.provide(client([node], { attemptTimeout: "1 hour", deadline: "1 hour" })))
    })
  )

  it.effect("the deadline bounds it: each key that hangs fails with a deadline error", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const keys = keysOf(60)
      yield* GhostDB.putMany(valuesOf(keys))
      yield* Effect.forEach(cluster.nodes, (node) => cluster.inject(node, "hang", { command: "get" }))
      const fiber = yield* Effect.forkChild(GhostDB.getMany(keys))
      yield* TestClock.adjust("5 seconds")
      const results = yield* Fiber.join(fiber)
      expect(results.size).toBe(60)
      for (const result of results.values()) {
        assert(Result.isFailure(result) && result.failure._tag === "NoMoreServers")
        expect(result.failure.failures.length).toBeGreaterThan(0)
      }
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("failures from before a node's death do not count against it once it is back", () =>
    Effect.gen(function* () {
      const { cut, inject, nodes } = yield* TestCluster
      const leader = Option.getOrThrow(yield* GhostDB.leader)
      const deaths = new Set<string>()
      yield* GhostDB.topology.pipe(
        Stream.runForEach(({ dead }) =>
          Effect.sync(() => {
            for (const { node, since } of dead) deaths.add(`${node} ${DateTime.formatIso(since)}`)
          })
        ),
        Effect.forkChild
      )
      const { heal } = yield* inject(leader, "hang")
      const fiber = yield* Effect.forkChild(GhostDB.putMany(valuesOf(keysOf(10))))
      yield* TestClock.adjust("500 millis")
      // Without a leader the keys wait until their deadline, by which time the node is back.
      for (const from of nodes) for (const to of nodes) if (from !== to) yield* cut(from, to)
      yield* TestClock.adjust("2 seconds")
      yield* heal
      yield* TestClock.adjust("10 seconds")
      expect([...(yield* Fiber.join(fiber)).values()].every(Result.isFailure)).toBe(true)
      expect(deaths.size).toBe(1)
    }).pipe(
      Effect.provide(
        TestCluster.layer({
          dialect: "raft",
          client: { deadline: "10 seconds", failureThreshold: 1, revive: Schedule.spaced("500 millis") }
        })
      )
    )
  )

  it.live("the end of the client's scope ends it", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const arrived = yield* Deferred.make<void>()
      const fiber = yield* Effect.scoped(
        Effect.gen(function* () {
          const context = yield* Layer.build(client([node], { attemptTimeout: "1 hour", deadline: "1 hour" }))
          yield* Effect.provide(GhostDB.get("warm"), context)
          yield* node.behave(() => Effect.andThen(Deferred.succeed(arrived, undefined), Effect.never))
          const fiber = yield* Effect.forkDetach(Effect.provide(GhostDB.getMany(keysOf(1000)), context))
          yield* Deferred.await(arrived)
          return fiber
        })
      )
      const results = yield* Fiber.join(fiber)
      expect([...results.values()].every(Result.isFailure)).toBe(true)
    })
  )
})

describe("telemetry", () => {
  it.effect("a batch is one observation of its duration, and its keys are counted by outcome", () =>
    Effect.gen(function* () {
      const read = Effect.all({
        batches: Effect.map(Metric.value(ClientMetrics.operationDuration("BATCH get")), ({ count }) => count),
        singles: Effect.map(Metric.value(ClientMetrics.operationDuration("get")), ({ count }) => count),
        hits: Effect.map(Metric.value(ClientMetrics.operations("get", "hit")), ({ count }) => count),
        misses: Effect.map(Metric.value(ClientMetrics.operations("get", "miss")), ({ count }) => count),
        refused: Effect.map(Metric.value(ClientMetrics.failedOperations("get", "KeyError")), ({ count }) => count)
      })
      yield* GhostDB.putMany(valuesOf(keysOf(30)))
      const before = yield* read
      yield* GhostDB.getMany([...keysOf(40), "\ud800"])
      const after = yield* read
      expect({
        batches: after.batches - before.batches,
        singles: after.singles - before.singles,
        hits: after.hits - before.hits,
        misses: after.misses - before.misses,
        refused: after.refused - before.refused
      }).toEqual({ batches: 1, singles: 0, hits: 30, misses: 10, refused: 1 })
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a batch has one span, with one event for each failed node", () => {
    const { layer, spans } = recording()
    return Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* GhostDB.putMany(valuesOf(keysOf(200)))
      yield* cluster.stop("node-1")
      spans.length = 0
      yield* GhostDB.getMany(keysOf(200))
      expect(spans.map(({ name }) => name)).toEqual(["ghostdb BATCH get"])
      expect(Object.fromEntries(spans[0]!.attributes)).toEqual({
        "db.system.name": "ghostdb",
        "db.operation.name": "BATCH get",
        "db.operation.batch.size": 200
      })
      const failovers = spans[0]!.events.filter(({ name }) => name === "failover")
      const kinds = failovers.map(({ attributes }) => `${attributes["server.address"]} ${attributes["error.type"]}`)
      // Requests in flight at the node's death may fail for another reason. Each is reported once, not for each key.
      expect(kinds[0]).toBe("node-1 Refused")
      expect(new Set(kinds).size).toBe(kinds.length)
      expect(Arr.dedupe(spans[0]!.events.map(({ name }) => name)).length).toBeLessThan(6)
    }).pipe(Effect.provide(Layer.merge(TestCluster.layer({ client: { replicas: 20 } }), layer)))
  })
})
