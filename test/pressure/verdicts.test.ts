/** What a failure means for a node, and for the commands in flight on it. */
import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Deferred, Duration, Effect, Fiber, Layer, Schedule } from "effect"
import {
  Client,
  type FailureReason,
  GhostDB,
  type NodeFailure,
  type NoMoreServers,
  SocketTransport
} from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import * as HostileServer from "../support/HostileServer.ts"
import { http, listen } from "../support/RawServer.ts"
import * as TestClock from "../support/TestClock.ts"
import { until } from "../support/until.ts"

type Fault = Omit<NodeFailure, "node">

describe.concurrent("what this client could not do in time", () => {
  for (const reason of ["ReplyTooLarge", "QueueTimeout", "Overloaded"] satisfies ReadonlyArray<FailureReason>) {
    it.live(`${reason}: the command reports it; no ping, no failover, and no failure of the node is counted`, () =>
      Effect.gen(function* () {
        const asked: Array<string> = []
        const transport = FakeTransport.layer((node, command, body) => {
          asked.push(`${node} ${command}`)
          return body.includes("bad")
            ? Effect.fail({ reason, detail: "as it is" })
            : FakeTransport.hit(node, command, body)
        })
        yield* Effect.gen(function* () {
          yield* GhostDB.get("first")
          yield* GhostDB.getMany(Arr.makeBy(20, (i) => `key-${i}`))
          asked.length = 0
          for (let i = 0; i < 5; i++) {
            const error = yield* Effect.flip(GhostDB.get("bad"))
            assert.strictEqual(error._tag, "NoMoreServers")
            assert.include(error.message, reason)
            assert.strictEqual((error as NoMoreServers).failures.length, 1)
          }
          assert.deepStrictEqual([...new Set(asked)].length, 1)
          assert.notInclude(asked.join(), "ping")
          assert.deepStrictEqual((yield* topologyNow).dead, [])
        }).pipe(
          Effect.provide(
            Layer.provide(
              Client.layer({ nodes: ["a", "b"], failureThreshold: 2, retry: Schedule.recurs(0) }),
              transport
            )
          )
        )
      })
    )
  }
})

describe("a ping after an attempt without an answer", () => {
  /** The dead nodes, a minute after a ping has first failed for this reason. */
  const deadAfter = (reason: FailureReason) =>
    Effect.gen(function* () {
      let pings = 0
      const transport = FakeTransport.layer((node, command, body) => {
        if (command !== "ping") return Effect.fail({ reason: "Deadline", detail: "late" } as const)
        // The first ping asks for the node's dialect.
        return pings++ === 0 ? FakeTransport.hit(node, command, body) : Effect.fail({ reason, detail: "as it is" })
      })
      return yield* Effect.gen(function* () {
        yield* Effect.flip(GhostDB.get("key"))
        yield* TestClock.adjust("1 minute")
        assert.isAbove(pings, 1)
        return (yield* topologyNow).dead.map(({ node }) => node)
      }).pipe(Effect.provide(Layer.provide(Client.layer({ nodes: ["a"] }), transport)))
    })

  for (const reason of ["QueueTimeout", "Overloaded", "Deadline"] satisfies ReadonlyArray<FailureReason>) {
    it.effect(`${reason}: this client could not send it in time, so the node stays live`, () =>
      Effect.map(deadAfter(reason), (dead) => assert.deepStrictEqual(dead, []))
    )
  }

  it.effect("AttemptTimeout: the node had its time, so it is dead", () =>
    Effect.map(deadAfter("AttemptTimeout"), (dead) => assert.lengthOf(dead, 1))
  )
})

describe("a node that does not answer its ping", () => {
  const attemptTimeout = 1000

  /** A node that answers a first ping, then commands as given; later pings fail at first, while late replies arrive. */
  const scene = (options: {
    readonly command: Fault
    readonly ping: Fault["reason"]
    readonly silentPings: number
    readonly repliesDuring: number
  }) => {
    let replies = 0
    let pings = -1
    const ping = (node: string, command: string, body: string) =>
      Effect.gen(function* () {
        const count = ++pings
        if (count === 0 || count > options.silentPings) return yield* FakeTransport.hit(node, command, body)
        yield* Effect.sleep(attemptTimeout / 2)
        if (count <= options.repliesDuring) replies++
        yield* Effect.sleep(attemptTimeout / 2)
        return yield* Effect.fail({ reason: options.ping, detail: `no reply in ${attemptTimeout} ms` } as const)
      })
    const transport = FakeTransport.layer(
      (node, command, body) => (command === "ping" ? ping(node, command, body) : Effect.fail(options.command)),
      { replyCount: () => replies }
    )
    const layer = Client.layer({
      nodes: ["a"],
      attemptTimeout: Duration.millis(attemptTimeout),
      retry: Schedule.recurs(0),
      revive: Schedule.spaced("1 hour")
    })
    return { layer: Layer.provide(layer, transport), pings: () => pings }
  }

  const deaths = Effect.map(topologyNow, ({ dead }) => dead.map(({ failure }) => failure.reason))
  const late: Fault = { reason: "Deadline", detail: "late" }
  const unreadable: Fault = { reason: "BadReply", detail: "unreadable" }

  for (const reason of ["AttemptTimeout", "ConnectTimeout"] satisfies ReadonlyArray<FailureReason>) {
    it.effect(`${reason} during a command: it stays live while it answers older requests, and is pinged again`, () => {
      const { layer, pings } = scene({ command: late, ping: reason, silentPings: 2, repliesDuring: 2 })
      return Effect.gen(function* () {
        yield* Effect.flip(GhostDB.get("key"))
        yield* TestClock.adjust(3 * attemptTimeout)
        assert.strictEqual(pings(), 3)
        assert.deepStrictEqual(yield* deaths, [])
      }).pipe(Effect.provide(layer))
    })

    it.effect(`${reason} during a command: it is dead once it has sent nothing for a whole ping`, () => {
      const { layer, pings } = scene({ command: late, ping: reason, silentPings: 9, repliesDuring: 1 })
      return Effect.gen(function* () {
        yield* Effect.flip(GhostDB.get("key"))
        yield* TestClock.adjust(attemptTimeout * 1.9)
        assert.deepStrictEqual(yield* deaths, [])
        yield* TestClock.adjust(attemptTimeout * 0.1)
        assert.strictEqual(pings(), 2)
        assert.deepStrictEqual(yield* deaths, [reason])
      }).pipe(Effect.provide(layer))
    })

    it.effect(`${reason} after a command's last failure: it is suspect while it answers older requests`, () => {
      const { layer } = scene({ command: unreadable, ping: reason, silentPings: 9, repliesDuring: 1 })
      return Effect.gen(function* () {
        for (const expected of [[], ["BadReply"]]) {
          const failing = yield* Effect.forkChild(Effect.flip(GhostDB.get("key")))
          yield* TestClock.adjust(3 * attemptTimeout)
          yield* Fiber.join(failing)
          assert.deepStrictEqual(yield* deaths, expected)
        }
      }).pipe(Effect.provide(layer))
    })
  }

  it.effect("replies do not keep a node alive if one command after another fails on it", () => {
    const { layer } = scene({ command: unreadable, ping: "AttemptTimeout", silentPings: 9, repliesDuring: 9 })
    return Effect.gen(function* () {
      for (const expected of [[], [], ["BadReply"]]) {
        const failing = yield* Effect.forkChild(Effect.flip(GhostDB.get("key")))
        yield* TestClock.adjust(3 * attemptTimeout)
        yield* Fiber.join(failing)
        assert.deepStrictEqual(yield* deaths, expected)
      }
    }).pipe(Effect.provide(layer))
  })

  it.effect("over sockets, a reply to an abandoned command keeps it alive", () =>
    Effect.gen(function* () {
      const held: Array<() => void> = []
      let pings = 0
      const { body } = FakeTransport.reply("OK")
      const server = yield* listen(({ command }, socket) => {
        const answer = () => void socket.write(http(body))
        if (command !== "ping") held.push(answer)
        else if (++pings !== 2) answer()
      })
      const layer = Client.layer({
        nodes: [server.address],
        attemptTimeout: Duration.millis(attemptTimeout),
        deadline: Duration.millis(attemptTimeout),
        revive: Schedule.spaced("1 hour")
      })
      yield* Effect.gen(function* () {
        const first = yield* Effect.forkChild(GhostDB.get("first"))
        yield* until(() => held.length === 1)
        const second = yield* Effect.forkChild(Effect.flip(GhostDB.get("second")))
        yield* until(() => held.length === 2)
        yield* TestClock.adjust(attemptTimeout / 2)
        held[0]?.()
        yield* Fiber.join(first)
        yield* TestClock.adjust(attemptTimeout / 2)
        yield* Fiber.join(second)
        yield* until(() => pings === 2)
        // It answers abandoned requests, but not the ping.
        held[1]?.()
        for (let i = 0; i < 100 && pings < 3; i++) {
          yield* TestClock.adjust(attemptTimeout / 20)
          yield* HostileServer.turn
        }
        assert.strictEqual(pings, 3)
        assert.deepStrictEqual(yield* deaths, [])
      }).pipe(Effect.provide(Layer.provide(layer, SocketTransport.layer)))
    })
  )
})

describe.concurrent("a frozen node", () => {
  const frozen = Effect.fnUntraced(function* (count: number) {
    const nodes = yield* Effect.all(Arr.makeBy(5, () => HostileServer.make()))
    const client = Layer.provide(
      Client.layer({
        nodes: nodes.map(({ address }) => address),
        replicas: HostileServer.replicas,
        attemptTimeout: "500 millis",
        deadline: "10 seconds"
      }),
      SocketTransport.layer
    )
    const context = yield* Layer.build(client)
    const keys = nodes.map((node) => HostileServer.keysOf(nodes, node, 50))
    yield* Effect.forEach(keys, (list) => GhostDB.get(list[0]!)).pipe(Effect.provide(context))
    yield* Effect.forEach(nodes.slice(0, count), ({ behave }) => behave("accepts and never answers", "badly"))
    return { nodes, context, keys }
  })

  it.live("is soon found dead, and all commands in flight on it are then answered elsewhere", () =>
    Effect.gen(function* () {
      const { context, keys } = yield* frozen(1)
      const values = yield* Effect.forEach(keys[0]!, (key) => GhostDB.put(key, key), { concurrency: "unbounded" }).pipe(
        Effect.provide(context),
        Effect.timeout("30 seconds")
      )
      assert.deepStrictEqual([...new Set(values)], ["STORED"])
      const { dead } = yield* Effect.provide(topologyNow, context)
      assert.deepStrictEqual(
        dead.map(({ failure }) => failure.reason),
        ["AttemptTimeout"]
      )
    })
  )

  it.live("and its neighbour on the ring too: commands are answered within the deadline", () =>
    Effect.gen(function* () {
      const { context, keys } = yield* frozen(2)
      const values = yield* Effect.forEach(keys[0]!, (key) => GhostDB.put(key, key), { concurrency: "unbounded" }).pipe(
        Effect.provide(context),
        Effect.timeout("30 seconds")
      )
      assert.deepStrictEqual([...new Set(values)], ["STORED"])
    })
  )
})

describe.concurrent("a node that another command finds dead", () => {
  it.live("ends the attempts in flight on it through the transport", () =>
    Effect.gen(function* () {
      const found: Fault = { reason: "Reset", detail: "the node has been found dead" }
      const ended = yield* Deferred.make<never, Fault>()
      const transport = FakeTransport.layer(
        (node, command, body) => {
          if (node === "a" && body.includes("slow")) return Deferred.await(ended)
          if (node === "a" && body.includes("down")) return Effect.fail({ reason: "Refused", detail: "" } as const)
          return FakeTransport.hit(node, command, body)
        },
        { interrupt: () => Effect.asVoid(Deferred.fail(ended, found)) }
      )
      yield* Effect.gen(function* () {
        const keys = Arr.makeBy(50, String)
        yield* GhostDB.getMany(keys)
        // For either prefix, a key that node "a" owns.
        const keyOf = (word: string) => Arr.makeBy(64, (i) => `${word}-${i}`)
        const slow = yield* Effect.forkChild(Effect.all(keyOf("slow").map(GhostDB.get), { concurrency: "unbounded" }))
        yield* Effect.yieldNow
        yield* Effect.all(keyOf("down").map(GhostDB.get), { concurrency: "unbounded" })
        yield* Effect.timeout(Fiber.join(slow), "30 seconds")
        assert.deepStrictEqual(
          (yield* topologyNow).dead.map(({ node }) => node),
          ["a"]
        )
      }).pipe(
        Effect.provide(
          Layer.provide(Client.layer({ nodes: ["a", "b"], retry: Schedule.recurs(0), replicas: 50 }), transport)
        )
      )
    })
  )
})
