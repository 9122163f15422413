/** What becomes of requests whose callers have left. `short-timeouts.test.ts` has the transports. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Option, Schedule, Schema } from "effect"
import { Client, GhostDB, Ring, TestCluster, type TestClusterOptions, type Transport } from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"

const retry = Schedule.max([Schedule.spaced(20), Schedule.recurs(2)])
const dead = Effect.map(topologyNow, ({ dead }) => dead.map(({ node }) => node))
const owner = Effect.map(GhostDB.ring, (ring) => Option.getOrThrow(Ring.lookup(ring, "key")))

/** Whether a call ends within a timeout, by which the clock moves. */
const within = <R>(millis: number, call: Effect.Effect<unknown, unknown, R>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(Effect.timeoutOption(call, millis))
    yield* TestClock.adjust(millis)
    return Option.isSome(yield* Fiber.join(fiber))
  })

const inCluster = ({ client, ...options }: TestClusterOptions = {}) =>
  Effect.provide(Layer.provideMerge(TestCluster.layer({ ...options, client: { retry, ...client } }), recorder().layer))

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })

const calls: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  get: GhostDB.get("key"),
  put: GhostDB.put("key", 1),
  getMany: GhostDB.getMany(["key", "other"]),
  flush: GhostDB.flush
}

describe.each(Object.entries(calls))("one abandoned %s", (_, call) => {
  for (const when of ["at first contact", "later"]) {
    it.effect.each([
      ["hang", 2000],
      ["refuse", 50],
      ["reset", 50]
    ] as const)(`${when} is enough for a node with the fault %s to be dead in %i ms`, ([fault, millis]) =>
      Effect.gen(function* () {
        const node = yield* owner
        if (when === "later") yield* call
        yield* (yield* TestCluster).inject(node, fault)
        expect(yield* within(10, call)).toBe(false)
        yield* TestClock.adjust(millis - 25)
        expect(yield* dead).toEqual([])
        yield* TestClock.adjust(25)
        expect(yield* dead).toEqual([node])
      }).pipe(inCluster())
    )
  }

  it.effect.each([
    [502, ""],
    [302, ""],
    [200, "<html>"],
    [200, '{"status":"maintenance"}']
  ] as const)("is enough if a proxy's reply %i %j comes after the caller has left", ([status, reply]) =>
    Effect.gen(function* () {
      const [cluster, node] = [yield* TestCluster, yield* owner]
      yield* call
      yield* cluster.inject(node, { reply, status })
      yield* cluster.inject(node, { latency: "100 millis" })
      yield* Effect.andThen(within(10, call), TestClock.adjust(1000))
      expect(yield* dead).toEqual([node])
    }).pipe(inCluster())
  )

  it.effect.each(["refuse", "reset", "hang"] as const)("leaves a node live whose fault %s a retry overcomes", (fault) =>
    Effect.gen(function* () {
      yield* call
      yield* (yield* TestCluster).inject(yield* owner, fault, { times: 1 })
      yield* Effect.andThen(within(10, call), TestClock.adjust(10_000))
      expect(yield* dead).toEqual([])
    }).pipe(inCluster({ client: { failureThreshold: 1, revive: Schedule.recurs(0) } }))
  )
})

it.effect("abandoned reads of a slow node leave it live, and the circuit breaker closed", () =>
  Effect.gen(function* () {
    const read = prices.getOrElse("tea", Effect.succeed(1))
    yield* (yield* TestCluster).inject("node-1", { latency: "400 millis" })
    // An open breaker would let a read run its load, and so end in time.
    expect(yield* Effect.replicateEffect(within(30, read), 100)).not.toContain(true)
    expect(yield* dead).toEqual([])
  }).pipe(
    inCluster({ nodes: 1, client: { failureThreshold: 1, retry: Schedule.recurs(0), revive: Schedule.recurs(0) } })
  )
)

it.effect("a late answer clears the failures before it", () =>
  Effect.gen(function* () {
    const [cluster, node] = [yield* TestCluster, yield* owner]
    const read = Effect.andThen(within(10, GhostDB.get("key")), TestClock.adjust(500))
    yield* Effect.andThen(read, cluster.inject(node, { latency: "50 millis" }))
    for (let round = 0; round < 5; round++) {
      yield* cluster.inject(node, { reply: "", status: 500 }, { times: 1 })
      yield* Effect.andThen(read, read)
      expect(yield* dead).toEqual([])
    }
  }).pipe(inCluster({ client: { retry: Schedule.recurs(0), revive: Schedule.recurs(0) } }))
)

it.effect("a probe that succeeds does not clear the failures of writers who have waited", () =>
  Effect.gen(function* () {
    const [cluster, node] = [yield* TestCluster, yield* owner]
    yield* cluster.inject(node, { reply: "", status: 503 }, { command: "put" })
    const put = Effect.ignore(GhostDB.put("key", 1))
    yield* Effect.replicateEffect(Effect.all([within(10, put), TestClock.adjust(100), within(100, put)]), 3)
    expect(yield* dead).toEqual([node])
  }).pipe(inCluster({ client: { revive: Schedule.recurs(0) } }))
)

it.effect("late empty replies are no successes", () =>
  Effect.gen(function* () {
    const [cluster, node] = [yield* TestCluster, yield* owner]
    yield* cluster.inject(node, { reply: "" }, { command: "get" })
    yield* cluster.inject(node, { latency: "60 millis" }, { command: "get" })
    yield* Effect.replicateEffect(Effect.andThen(within(10, GhostDB.get("key")), TestClock.adjust(1000)), 3)
    expect(yield* dead).toEqual([node])
  }).pipe(inCluster({ client: { revive: Schedule.recurs(0) } }))
)

describe("under a retry that never ends,", () => {
  const client = { retry: Schedule.exponential(10), revive: Schedule.recurs(0) }
  const abandonRefused = Effect.gen(function* () {
    const fault = yield* (yield* TestCluster).inject(yield* owner, "refuse")
    yield* Effect.andThen(within(5, GhostDB.get("key")), TestClock.adjust(4500))
    return fault
  })

  it.effect("a probe gives a node up before the deadline if its keys can fail over", () =>
    Effect.map(Effect.andThen(abandonRefused, dead), (all) => expect(all).toHaveLength(1)).pipe(inCluster({ client }))
  )

  it.effect.each([
    [1, "standIn", true],
    [1, "standIn", false],
    [3, "none", true]
  ] as const)(
    "it waits for the deadline otherwise (%i nodes, %s), and spares a node that is back: %s",
    ([nodes, failover, isBack]) =>
      Effect.gen(function* () {
        const { heal } = yield* abandonRefused
        expect(yield* dead).toEqual([])
        if (isBack) yield* heal
        yield* TestClock.adjust(1000)
        expect(yield* dead).toHaveLength(isBack ? 0 : 1)
      }).pipe(inCluster({ nodes, client: { ...client, failover } }))
  )
})

it.effect.each(["during it", "before its redirect"])(
  "a handoff that fails counts although its caller has left %s",
  (when) =>
    Effect.gen(function* () {
      const [cluster, node] = [yield* TestCluster, yield* owner]
      const onHandover = { command: "handover" as never }
      yield* Effect.andThen(GhostDB.get("key"), cluster.start(node))
      yield* cluster.inject(node, { reply: "", status: 502 }, onHandover)
      yield* cluster.inject(node, { latency: "60 millis" }, when === "during it" ? onHandover : {})
      yield* Effect.replicateEffect(Effect.andThen(within(10, GhostDB.get("key")), TestClock.adjust(1000)), 3)
      expect(yield* dead).toEqual([node])
    }).pipe(inCluster({ client: { revive: Schedule.recurs(0) } }))
)

it.effect("the circuit breaker opens while abandoned reads wait for the pings of dead nodes", () =>
  Effect.gen(function* () {
    yield* (yield* TestCluster).inject("node-1", "hang")
    yield* Effect.andThen(within(10, GhostDB.get("key")), TestClock.adjust(2000))
    expect(yield* dead).toEqual(["node-1"])
    const answered = yield* Effect.replicateEffect(within(300, prices.getOrElse("tea", Effect.succeed(1))), 20)
    expect(answered.slice(2)).not.toContain(false)
  }).pipe(inCluster({ nodes: 1 }))
)

it.effect("a search for the leader gives up frozen members although its caller has left", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    yield* Effect.andThen(GhostDB.put("key", 1), TestClock.adjust("1 minute"))
    for (const node of ["node-1", "node-2"]) yield* cluster.inject(node, "hang")
    yield* Effect.andThen(within(10, GhostDB.get("key")), TestClock.adjust(5000))
    expect(yield* dead).toEqual(["node-1", "node-2"])
    expect(yield* within(10, GhostDB.get("key"))).toBe(true)
  }).pipe(inCluster({ dialect: "raft" }))
)

describe("on a transport of the program's own,", () => {
  const silence = Effect.delay(Effect.fail({ reason: "AttemptTimeout", detail: "" } as const), 1000)

  /** A client of one node, with the commands that were sent to it, and those that are in flight. */
  const scene = (
    outcome: ReturnType<Transport.Connections["post"]>,
    connections: Partial<Transport.Connections> = {}
  ) => {
    const [sent, open]: [Array<string>, Array<string>] = [[], []]
    const transport = FakeTransport.layer((_, command) => {
      sent.push(command)
      open.push(command)
      return Effect.ensuring(
        outcome,
        Effect.sync(() => open.splice(open.indexOf(command), 1))
      )
    }, connections)
    const client = Client.layer({ nodes: ["a"], dialect: "v2", overwrites: false, retry })
    return { sent, open, layer: Layer.provide(client, [transport, recorder().layer]) }
  }

  const many = (call: Effect.Effect<unknown, unknown, GhostDB>) =>
    within(10, Effect.all(Array(200).fill(call) as Array<typeof call>, { concurrency: "unbounded" }))

  it.effect("one abandoned read is kept, and it ends with the client", () =>
    Effect.gen(function* () {
      const { layer, open, sent } = scene(silence)
      yield* Effect.gen(function* () {
        yield* many(GhostDB.get("key"))
        expect([sent.length, open]).toEqual([200, ["get"]])
      }).pipe(Effect.provide(layer))
      yield* TestClock.adjust(1)
      expect([sent.length, open]).toEqual([200, []])
    })
  )

  it.effect.each([
    ["put", GhostDB.put("key", 1), 200],
    ["delete", GhostDB.deleteMany(["key", "other"]), 400]
  ] as const)(
    "each abandoned %s is withdrawn and never sent again, and one probe takes their place",
    ([command, call, count]) => {
      const { layer, open, sent } = scene(silence)
      return Effect.gen(function* () {
        yield* Effect.andThen(many(call), TestClock.adjust(1))
        expect(open).toEqual(["get"])
        yield* TestClock.adjust(2000)
        expect(yield* dead).toEqual(["a"])
        expect(sent.filter((one) => one === command)).toHaveLength(count)
      }).pipe(Effect.provide(layer))
    }
  )

  it.effect.each(Object.entries(calls))("nothing outlives an isolated caller's %s", ([, call]) => {
    const { layer, open, sent } = scene(silence, { isolatesCallers: true })
    return Effect.gen(function* () {
      yield* Effect.andThen(within(10, call), TestClock.adjust(1))
      expect(open).toEqual([])
      sent.length = 0
      yield* TestClock.adjust("1 minute")
      expect([sent, yield* dead]).toEqual([[], []])
    }).pipe(Effect.provide(layer))
  })

  it.effect.each(Object.entries(calls))("refusals count once at a time when isolated callers leave a %s", ([, call]) =>
    Effect.gen(function* () {
      for (let burst = 0; burst < 3; burst++) {
        expect(yield* dead).toEqual([])
        yield* Effect.andThen(within(10, Effect.all([call, call, call], { concurrency: 3 })), TestClock.adjust(200))
      }
      expect(yield* dead).toEqual(["a"])
    }).pipe(Effect.provide(scene(Effect.fail({ reason: "Refused", detail: "" }), { isolatesCallers: true }).layer))
  )

  it.effect("probes and kept reads that overlap leave the circuit breaker closed", () =>
    Effect.gen(function* () {
      // Each request is answered after the next one was abandoned.
      for (let round = 0; round < 20; round++) {
        expect(yield* within(10, prices.getOrElse("tea", Effect.succeed(1)))).toBe(false)
        yield* Effect.all([TestClock.adjust(60), within(10, GhostDB.put("key", 1)), TestClock.adjust(60)])
      }
    }).pipe(Effect.provide(scene(Effect.delay(Effect.succeed(FakeTransport.reply("CACHE_MISS")), 115)).layer))
  )
})
