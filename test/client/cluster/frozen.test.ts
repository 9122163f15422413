/**
 * Nodes that accept and never answer, over HTTP but in the test's time: the sockets are real, and every wait of the client
 * is a step of the test's clock.
 */
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { assert, describe, it } from "@effect/vitest"
import { Array as Arr, Clock, Effect, Fiber, Layer, Option, Result, Stream } from "effect"
import {
  Client,
  type ClientOptions,
  FetchTransport,
  GhostDB,
  HttpClientTransport,
  NodeServer,
  Ring,
  SocketTransport
} from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import { inTime, step, timed } from "../../support/inTime.ts"
import * as Link from "../../support/Link.ts"

const transports = {
  SocketTransport: SocketTransport.layer,
  FetchTransport: FetchTransport.layer,
  HttpClientTransport: Layer.provide(HttpClientTransport.layer, NodeHttpClient.layerUndici)
}

const replicas = 50

/** Five nodes, each behind a link, a client for them, and a way to find keys by their owners. */
const cluster = Effect.fnUntraced(function* (
  transport: (typeof transports)[keyof typeof transports],
  options: Partial<ClientOptions> = {}
) {
  const servers = yield* NodeServer.cluster({ nodes: 5 })
  const links = yield* Effect.forEach(servers, ({ port }) => Link.make(port))
  const nodes = links.map(({ address }) => address)
  const context = yield* Layer.build(
    Layer.provide(Client.layer({ nodes, replicas, failureThreshold: 1000, ...options }), transport)
  )
  const linkOf = (address: string) => links.find((link) => link.address === address)!
  /** Finds `count` keys with the same owner and the same stand-in, and the links to the two. */
  const keysOf = (count: number) => {
    const ring = Ring.make(nodes, { replicas })
    const owner = Ring.owner(ring, "key") ?? ""
    const rest = Ring.remove(ring, owner)
    const neighbour = Ring.owner(rest, "key") ?? ""
    const keys = Arr.empty<string>()
    for (let i = 0; keys.length < count; i++) {
      const key = `key:${i}`
      if (Ring.owner(ring, key) === owner && Ring.owner(rest, key) === neighbour) keys.push(key)
    }
    return { keys, owner: linkOf(owner), neighbour: linkOf(neighbour) }
  }
  yield* Effect.provide(GhostDB.flush, context)
  return { context, keysOf, servers }
})

/** Waits until a node is dead. */
const died = (node: string) =>
  Stream.runHead(Stream.filter(GhostDB.topology, ({ dead }) => Arr.some(dead, (it) => it.node === node)))

/** The most that two attempts take: each ends when the transport next checks, and one sent late at the end of a step. */
const twoAttempts = 2 * (1000 + 1000 / 16 + 2 * step)

describe.concurrent("a node that is frozen", () => {
  for (const [name, transport] of Object.entries(transports)) {
    it.effect(`${name}: is dead after two attempts, and all commands waiting for it fail over at that moment`, () =>
      Effect.gen(function* () {
        const { context, keysOf } = yield* cluster(transport)
        const { keys, owner } = keysOf(24)
        yield* Effect.gen(function* () {
          yield* Effect.forEach(keys, (key) => GhostDB.put(key, key))
          yield* owner.freeze
          const start = yield* Clock.currentTimeMillis
          const commands = yield* Effect.forEach(keys, (key) => Effect.forkChild(GhostDB.put(key, "new")))
          yield* owner.holding("put", name === "SocketTransport" ? 24 : 1)
          yield* inTime(owner.holding("ping", 1))
          // A command issued late waits no longer than the others.
          const late = yield* Effect.forkChild(GhostDB.get(keys[0]!))
          yield* inTime(died(owner.address))
          const found = (yield* Clock.currentTimeMillis) - start
          assert.isAtLeast(found, 2000)
          assert.isAtMost(found, twoAttempts)
          assert.deepStrictEqual(
            (yield* topologyNow).dead.map(({ failure: { node, reason } }) => [node, reason]),
            [[owner.address, "AttemptTimeout"]]
          )
          const [results, wait] = yield* timed(Effect.all([Effect.forEach(commands, Fiber.join), Fiber.join(late)]))
          assert.deepStrictEqual(new Set(results[0]), new Set(["STORED"]))
          assert.isTrue(Option.isOption(results[1]))
          assert.isAtMost(wait, 2 * step)
        }).pipe(Effect.provide(context))
      })
    )

    it.effect(`${name}: a batch of 200 of its keys is answered elsewhere at that moment`, () =>
      Effect.gen(function* () {
        const { context, keysOf } = yield* cluster(transport)
        const { keys, owner } = keysOf(200)
        yield* Effect.gen(function* () {
          yield* GhostDB.put(keys[0]!, 1)
          yield* owner.freeze
          const [results, took] = yield* timed(GhostDB.putMany(Arr.map(keys, (key) => [key, key])))
          assert.isAtMost(took, twoAttempts + 2 * step)
          assert.deepStrictEqual(
            (yield* topologyNow).dead.map(({ node }) => node),
            [owner.address]
          )
          assert.deepStrictEqual(
            Arr.filter([...results.values()], (result) => !Result.isSuccess(result)),
            []
          )
        }).pipe(Effect.provide(context))
      })
    )

    if (name === "HttpClientTransport") continue
    it.effect(`${name}: and its neighbour on the ring too: every command is answered within the deadline`, () =>
      Effect.gen(function* () {
        const { context, keysOf } = yield* cluster(transport)
        const { keys, neighbour, owner } = keysOf(20)
        yield* Effect.gen(function* () {
          yield* owner.freeze
          yield* neighbour.freeze
          const puts = Effect.forEach(keys, (key) => GhostDB.put(key, key), { concurrency: "unbounded" })
          const [results, took] = yield* timed(puts)
          assert.deepStrictEqual(new Set(results), new Set(["STORED"]))
          assert.isAtMost(took, 2 * twoAttempts + 2 * step)
          assert.isAtMost(took, 5000)
          assert.deepStrictEqual(
            (yield* topologyNow).dead.map(({ node }) => node).sort(),
            [owner.address, neighbour.address].sort()
          )
        }).pipe(Effect.provide(context))
      })
    )
  }
})
