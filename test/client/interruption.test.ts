import { setMaxListeners } from "node:events"
import { getActiveResourcesInfo } from "node:process"
import { assert, describe, it } from "@effect/vitest"
import {
  Array as Arr,
  Cause,
  Context,
  Deferred,
  Effect,
  Exit,
  Fiber,
  Layer,
  Logger,
  ManagedRuntime,
  Option,
  Schedule,
  Scope,
  Stream
} from "effect"
import { Client, type ClientOptions, GhostDB, type KeyError, NoMoreServers, SocketTransport } from "effect-ghostdb"
import { topologyNow } from "../support/clients.ts"
import * as HostileServer from "../support/HostileServer.ts"
import { until } from "../support/until.ts"

type Node = HostileServer.HostileServer

type Command = Effect.Effect<unknown, NoMoreServers | KeyError, GhostDB>

/** No timeout ends anything while a test runs. */
const client = (nodes: ReadonlyArray<Node>, options: Partial<ClientOptions> = {}) =>
  Client.layer({
    attemptTimeout: "2 hours",
    deadline: "2 hours",
    replicas: HostileServer.replicas,
    retry: Schedule.recurs(0),
    revive: Schedule.spaced("1 hour"),
    nodes: nodes.map(({ address }) => address),
    ...options
  }).pipe(Layer.provide(SocketTransport.layer), Layer.provide(Logger.layer([])))

const soundly = HostileServer.hostilities["answers as it should"]
const unsoundly = HostileServer.hostilities["answers HTTP 500"]

/** A behaviour that holds back every reply until it is released. */
const holding = Effect.map(Deferred.make<void>(), (gate) => ({
  behaviour: (exchange: HostileServer.Exchange) => Effect.andThen(Deferred.await(gate), soundly(exchange)),
  letGo: Deferred.succeed(gate, undefined)
}))

/** Dies unless the effect ends long before the client's timeouts, which are hours. */
const atOnce = <A, E, R>(what: string, self: Effect.Effect<A, E, R>) =>
  Effect.timeoutOrElse(self, {
    duration: "1 minute",
    orElse: () => Effect.failCause(Cause.die(new Error(`${what}: not ended within a minute`)))
  })

const asked = (node: Node, command: string) => node.requests.filter((request) => request.command === command).length

const getAll = (keys: ReadonlyArray<string>) =>
  Effect.map(
    Effect.forEach(keys, (key) => GhostDB.get(key), { concurrency: "unbounded" }),
    (values) => assert.deepStrictEqual<unknown>(values, keys.map(Option.some))
  )

// Some of many

const count = 90

/** Each way runs the commands, and interrupts them once `arrived` has ended. */
const ways: Record<
  string,
  (commands: ReadonlyArray<Command>, arrived: Effect.Effect<void>) => Effect.Effect<void, never, GhostDB>
> = {
  "their fibers": Effect.fnUntraced(function* (commands, arrived) {
    const fibers = yield* Effect.forEach(commands, (command) => Effect.forkChild(command))
    yield* arrived
    for (const exit of yield* Effect.forEach(fibers, (fiber) =>
      Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
    ))
      assert.isTrue(Exit.hasInterrupts(exit))
  }),
  "Effect.timeoutOption": Effect.fnUntraced(function* (commands, arrived) {
    const ends = yield* Effect.forEach(commands, (command) => Effect.timeoutOption(command, "50 millis"), {
      concurrency: "unbounded"
    }).pipe(Effect.orDie)
    assert.deepStrictEqual(
      ends,
      commands.map(() => Option.none())
    )
    yield* arrived
  }),
  "Effect.race": Effect.fnUntraced(function* (commands, arrived) {
    const ends = yield* Effect.forEach(
      commands,
      (command) => Effect.race(Effect.result(command), Effect.as(arrived, "lost")),
      {
        concurrency: "unbounded"
      }
    )
    assert.deepStrictEqual(
      ends,
      commands.map(() => "lost")
    )
  }),
  "an AbortSignal": Effect.fnUntraced(function* (commands, arrived) {
    const context = yield* Effect.context<GhostDB>()
    const abort = new AbortController()
    setMaxListeners(commands.length, abort.signal)
    const promises = commands.map((command) =>
      Effect.runPromiseExit(Effect.provide(command, context), { signal: abort.signal })
    )
    yield* arrived
    abort.abort()
    for (const exit of yield* Effect.promise(() => Promise.all(promises))) assert.isTrue(Exit.hasInterrupts(exit))
  })
}

describe.concurrent("of many commands in flight on a connection, some are interrupted by", () => {
  for (const [way, interrupt] of Object.entries(ways)) {
    it.live(`${way}: they end at once, the others get their own replies, and the connection stays`, () =>
      Effect.gen(function* () {
        const node = yield* HostileServer.make()
        const { behaviour, letGo } = yield* holding
        const keys = HostileServer.keysOf([node], node, count)
        for (const key of keys) node.values.set(key, key)
        yield* Effect.gen(function* () {
          yield* getAll(keys.slice(0, 1))
          yield* node.behave(behaviour)
          const from = node.requests.length
          const arrived = until("all have arrived", () => node.requests.length === from + count)
          const others = yield* Effect.forkChild(getAll(keys.filter((_, at) => at % 3 === 1)))
          const some = keys.filter((_, at) => at % 3 !== 1)
          yield* atOnce(
            way,
            interrupt(
              some.map((key) => GhostDB.get(key)),
              arrived
            )
          )
          assert.isTrue(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(others.pollUnsafe()))))
          yield* letGo
          yield* Fiber.join(others)
          // These do not get the late replies to the interrupted commands.
          yield* getAll([...keys].reverse())
          assert.deepStrictEqual(node.connections(), { accepted: 1, open: 1 })
        }).pipe(Effect.provide(client([node])))
      })
    )
  }

  it.live("a race with each other", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const keys = HostileServer.keysOf([node], node, count)
      for (const key of keys) node.values.set(key, key)
      yield* Effect.gen(function* () {
        const winners = yield* Effect.forEach(keys, (key) => Effect.raceFirst(GhostDB.get(key), GhostDB.get(key)), {
          concurrency: 10
        })
        assert.deepStrictEqual<unknown>(winners, keys.map(Option.some))
        assert.deepStrictEqual(node.connections(), { accepted: 1, open: 1 })
      }).pipe(Effect.provide(client([node])))
    })
  )
})

// A single command, in each phase

interface Phase {
  readonly options?: Partial<ClientOptions>
  /** What the node does after first contact, for pings too. */
  readonly behaviour: (held: HostileServer.Behaviour) => HostileServer.Behaviour
  /** Whether this is the first contact with the node. */
  readonly first?: boolean
  /** Whether the command has reached the phase, by the requests that the node has received since. */
  readonly reached: (asked: { readonly get: number; readonly ping: number }) => boolean
}

/** Commands fail. Pings follow the list, whose last behaviour repeats. */
const pings = (...list: Arr.NonEmptyReadonlyArray<HostileServer.Behaviour>): HostileServer.Behaviour => {
  let at = 0
  return (exchange) =>
    exchange.request.command === "ping" ? (list[at++] ?? Arr.lastNonEmpty(list))(exchange) : unsoundly(exchange)
}

const phases: Record<string, Phase> = {
  "the first ping": { first: true, behaviour: (held) => held, reached: ({ ping }) => ping === 1 },
  "the attempt": { behaviour: (held) => held, reached: ({ get }) => get === 1 },
  "the delay before the next attempt": {
    options: { retry: Schedule.spaced("5 seconds") },
    behaviour: () => unsoundly,
    reached: ({ get }) => get === 1
  },
  "the ping after a failure": { behaviour: (held) => pings(held), reached: ({ ping }) => ping === 1 },
  "the probe of the dead nodes": { behaviour: (held) => pings(unsoundly, held), reached: ({ ping }) => ping === 2 }
}

describe.concurrent("a command that is interrupted during", () => {
  for (const [name, { behaviour, first, options, reached }] of Object.entries(phases)) {
    it.live(`${name} ends at once, and the next one is served on the same connection`, () =>
      Effect.gen(function* () {
        const node = yield* HostileServer.make()
        const held = yield* holding
        yield* Effect.gen(function* () {
          if (first !== true) yield* GhostDB.get("key")
          const before = { get: asked(node, "get"), ping: asked(node, "ping") }
          yield* node.behave(behaviour(held.behaviour), "badly")
          const fiber = yield* Effect.forkChild(GhostDB.get("key"))
          yield* until(name, () =>
            reached({ get: asked(node, "get") - before.get, ping: asked(node, "ping") - before.ping })
          )
          assert.isTrue(
            Exit.hasInterrupts(yield* atOnce(name, Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))))
          )
          yield* node.behave("answers as it should")
          yield* held.letGo
          assert.strictEqual(yield* atOnce("the next command", GhostDB.put("key", 1)), "STORED")
          // A node's death closes its connections.
          assert.deepStrictEqual(node.connections(), {
            accepted: name === "the probe of the dead nodes" ? 2 : 1,
            open: 1
          })
        }).pipe(Effect.provide(client([node], options)))
      })
    )
  }

  it.live("a probe continues for the others that wait for it", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const { behaviour, letGo } = yield* holding
      yield* Effect.gen(function* () {
        yield* GhostDB.get("key")
        yield* node.behave(pings(unsoundly, behaviour), "badly")
        const before = asked(node, "ping")
        const fibers = yield* Effect.forEach(Arr.range(0, 9), (i) => Effect.forkChild(GhostDB.get(`key-${i}`)))
        yield* until("the probe of the dead nodes", () => asked(node, "ping") === before + 2)
        const [some, others] = Arr.splitAt(fibers, 5)
        yield* atOnce(
          "those who are interrupted",
          Effect.forEach(some, (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
        )
        yield* node.behave("answers as it should")
        yield* letGo
        assert.deepStrictEqual(yield* Effect.forEach(others, Fiber.join), Arr.replicate(Option.none(), 5))
      }).pipe(Effect.provide(client([node])))
    })
  )

  it.live("an attempt counts as neither a failure nor a success of the node", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const { behaviour, letGo } = yield* holding
      const live = Effect.map(topologyNow, (topology) => topology.live.length)
      yield* Effect.gen(function* () {
        const fail = Effect.andThen(node.behave("answers HTTP 500"), Effect.flip(GhostDB.get("key")))
        yield* GhostDB.get("key")
        yield* fail
        yield* fail
        yield* node.behave(behaviour)
        const ends = yield* Effect.forEach(
          Arr.range(1, 20),
          () => Effect.timeoutOption(GhostDB.get("key"), "20 millis"),
          {
            concurrency: "unbounded"
          }
        )
        assert.isTrue(ends.every(Option.isNone))
        assert.strictEqual(yield* live, 1)
        yield* letGo
        yield* Effect.flip(Effect.andThen(node.behave("answers HTTP 500", "badly"), GhostDB.get("key")))
        assert.strictEqual(yield* live, 0)
      }).pipe(Effect.provide(client([node])))
    })
  )
})

// The end of the scope

/** How many sockets, servers and timers keep the process alive. */
const resources = () =>
  getActiveResourcesInfo().filter((name) => /TCP|TLS|Timeout|Immediate|GetAddrInfo/.test(name)).length

/** A client in its own scope. */
const scoped = Effect.fnUntraced(function* (nodes: ReadonlyArray<Node>, options: Partial<ClientOptions> = {}) {
  const scope = yield* Effect.acquireRelease(Scope.make(), (scope) => Scope.close(scope, Exit.void))
  const context = yield* Layer.buildWithScope(client(nodes, options), scope)
  return { context, db: Context.get(context, GhostDB), close: Scope.close(scope, Exit.void) }
})

describe("the end of the scope", () => {
  it.live("closes every connection and timer, whatever is in flight, and fails each command", () =>
    Effect.gen(function* () {
      const nodes = yield* Effect.all(Arr.makeBy(3, () => HostileServer.make()))
      let before = 0
      // Counted in the same way as at the end, since that takes a timer as well.
      yield* until("the servers hold something", () => {
        before = resources()
        return before > 0
      })
      const { close, context, db } = yield* scoped(nodes, { connections: 2, retry: Schedule.spaced("100 millis") })
      yield* Effect.provide(db.flush, context)
      yield* Effect.forEach(nodes, ({ behave }, at) =>
        behave(at === 0 ? "answers HTTP 500" : "accepts and never answers", "badly")
      )
      const from = nodes.map((node) => asked(node, "get"))
      const keys = nodes.flatMap((node) => HostileServer.keysOf(nodes, node, 50))
      const fibers = yield* Effect.forEach(keys, (key) => Effect.forkChild(db.get(key)))
      yield* until("all have arrived", () => nodes.every((node, at) => asked(node, "get") === (from[at] ?? 0) + 50))
      yield* atOnce("the close", close)
      for (const exit of yield* atOnce("the commands", Effect.forEach(fibers, Fiber.await))) {
        assert.isTrue(Exit.isFailure(exit))
        assert.instanceOf(yield* Effect.flip(exit), NoMoreServers)
      }
      yield* until("the nodes see every connection closed", () => nodes.every((node) => node.connections().open === 0))
      assert.deepStrictEqual(
        nodes.map((node) => node.connections().accepted),
        [2, 2, 2]
      )
      yield* until("the process holds no more than before", () => resources() <= before)
    })
  )

  it.live("does not wait for a revival, a probe or a ping", () =>
    Effect.gen(function* () {
      const nodes = yield* Effect.all([HostileServer.make(), HostileServer.make()])
      const { close, db } = yield* scoped(nodes, { revive: Schedule.spaced("10 millis"), onRevival: "flush" })
      yield* db.flush
      yield* Effect.forEach(nodes, ({ behave }) => behave("answers HTTP 500", "badly"))
      yield* Effect.flip(db.get("key"))
      const { behaviour } = yield* holding
      yield* Effect.forEach(nodes, ({ behave }) => behave(behaviour, "badly"))
      const before = nodes.map((node) => asked(node, "ping"))
      // One is enough: a revival in flight when they changed may already have the other's reply.
      yield* until("revival has asked", () => nodes.some((node, at) => asked(node, "ping") > (before[at] ?? 0)))
      yield* atOnce("the close", close)
      yield* until("the nodes see every connection closed", () => nodes.every((node) => node.connections().open === 0))
    })
  )

  it.live("ends later commands, and the topology", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const { close, db } = yield* scoped([node])
      yield* db.put("key", 1)
      const watcher = yield* Effect.forkChild(Stream.runCollect(db.topology))
      yield* close
      yield* atOnce("the topology", Fiber.join(watcher))
      const { accepted } = node.connections()
      assert.instanceOf(yield* atOnce("a get", Effect.flip(db.get("key"))), NoMoreServers)
      assert.instanceOf(yield* atOnce("a flush", Effect.flip(db.flush)), NoMoreServers)
      assert.deepStrictEqual(yield* atOnce("a ping", db.ping), [])
      yield* until("the connection is closed", () => node.connections().open === 0)
      assert.strictEqual(node.connections().accepted, accepted)
    })
  )

  it.live("of a ManagedRuntime settles the promises of all its commands", () =>
    Effect.gen(function* () {
      const node = yield* HostileServer.make()
      const runtime = ManagedRuntime.make(client([node]))
      yield* Effect.promise(() => runtime.runPromise(GhostDB.get("key")))
      yield* node.behave("accepts and never answers", "badly")
      const promises = Arr.makeBy(100, (i) => runtime.runPromiseExit(GhostDB.get(`key-${i}`)))
      yield* until("all have arrived", () => asked(node, "get") === 101)
      yield* atOnce(
        "the dispose",
        Effect.promise(() => runtime.dispose())
      )
      const exits = yield* atOnce(
        "the promises",
        Effect.promise(() => Promise.all(promises))
      )
      assert.isTrue(exits.every(Exit.isFailure))
      yield* until("the connection is closed", () => node.connections().open === 0)
    })
  )
})
