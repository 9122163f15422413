import { describe, expect, it } from "@effect/vitest"
import { Effect, Latch, Layer, Option, Result, Schedule } from "effect"
import {
  CacheNode,
  Client,
  type Fault,
  GhostDB,
  NodeServer,
  RaftGroup,
  Ring,
  TestCluster,
  type Transport
} from "effect-ghostdb"
import { clientOf, topologyNow } from "../../support/clients.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { host } from "../../support/host.ts"
import * as TestClock from "../../support/TestClock.ts"

const keys = Array.from({ length: 200 }, (_, i) => `key:${i}`)
const putAll = (value: string) => Effect.forEach(keys, (key) => GhostDB.put(key, value), { discard: true })
const getAll = Effect.forEach(keys, GhostDB.get)
const is = (text: string) => Option.exists((value) => value === text)
const client = { revive: Schedule.spaced("100 millis"), replicas: 10 } as const

describe.concurrent("a fallback node's keys are deleted when the owner is back", () => {
  it.effect("once, and not again after a later outage", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const fallback = yield* cluster.node("node-1")
      const deletesAfter = Effect.fnUntraced(function* (use: Effect.Effect<unknown, unknown, GhostDB>) {
        yield* Effect.andThen(cluster.stop("node-2"), use)
        const before = (yield* fallback.commandCounts).delete
        yield* Effect.andThen(cluster.start("node-2"), TestClock.adjust("1 second"))
        return (yield* fallback.commandCounts).delete - before
      })
      expect(yield* deletesAfter(putAll("during"))).toBeGreaterThan(0)
      expect(yield* deletesAfter(getAll)).toBe(0)
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 2, emulateQuirks: true, client })))
  )

  for (const onRevival of ["keep", "flush"] as const) {
    it.effect(`no old value reappears at the owner's next outage (onRevival: "${onRevival}")`, () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        yield* putAll("first")
        yield* cluster.stop("node-2")
        yield* putAll("second")
        yield* cluster.start("node-2")
        yield* TestClock.adjust("1 second")
        expect((yield* topologyNow).dead).toEqual([])
        yield* putAll("third")
        yield* cluster.stop("node-2")
        const found = yield* getAll
        expect(found.filter(is("second"))).toEqual([])
        expect(found.some(Option.isNone)).toBe(true)
        expect(found.some(is("third"))).toBe(true)
      }).pipe(Effect.provide(TestCluster.layer({ client: { ...client, onRevival } })))
    )
  }

  for (const onRevival of ["keep", "flush"] as const) {
    it.live(`the same over HTTP (onRevival: "${onRevival}")`, () =>
      Effect.gen(function* () {
        const servers = yield* NodeServer.cluster({ host, nodes: 3 })
        const [, second] = servers
        const ring = Ring.make(
          servers.map(({ address }) => address),
          { replicas: client.replicas }
        )
        const owned = keys.filter((key) => Ring.owner(ring, key) !== second!.address)
        yield* Effect.gen(function* () {
          yield* putAll("first")
          yield* second!.stop
          yield* putAll("second")
          const isBack = Effect.map(topologyNow, ({ dead }) => dead.length === 0)
          const isClean = Effect.map(
            Effect.forEach(
              servers.filter((server) => server !== second),
              ({ node }) => node.entries
            ),
            (all) => all.flat().length === owned.length
          )
          // The owner has kept its earlier entries.
          yield* second!.start({ keep: true })
          yield* Effect.repeat(
            Effect.zipWith(isBack, isClean, (back, clean) => back && clean),
            {
              until: (done) => done,
              schedule: Schedule.spaced("10 millis")
            }
          )
          yield* putAll("third")
          yield* second!.stop
          const found = yield* getAll
          expect(found.filter((value) => Option.isSome(value) && value.value !== "third")).toEqual([])
          expect(found.some(Option.isNone)).toBe(true)
        }).pipe(Effect.provide(clientOf(servers, { ...client, onRevival })))
      })
    )
  }
})

/**
 * Three nodes of release 0.1.0, which had no fences, that a test can stop, in the order in which they serve the key
 * "k", and a way to make clients of them.
 */
const chain = Effect.gen(function* () {
  const ring = Ring.make(["10.0.0.1", "10.0.0.2", "10.0.0.3"], { replicas: client.replicas })
  const [owner = "", standIn = "", last = ""] = Ring.owners(ring, "k")
  const names = [owner, standIn, last]
  const nodes = new Map<string, CacheNode.CacheNode>()
  for (const name of names) nodes.set(name, yield* CacheNode.make())
  const stopped = new Set<string>()
  const refusal: Effect.Effect<Transport.Reply, Fault> = Effect.fail({ reason: "Refused", detail: "it is stopped" })
  const send = (name: string, command: string, body: string): Effect.Effect<Transport.Reply, Fault> => {
    const node = nodes.get(name)
    return node === undefined || stopped.has(name) ? refusal : node.handle(command, body.replace(',"Fence":""', ""))
  }
  const layer = (post: typeof send, options: Partial<Client.ClientOptions> = {}) =>
    Layer.provide(
      Client.layer({ ...client, retry: Schedule.recurs(0), nodes: names, ...options }),
      FakeTransport.layer(post)
    )
  return { owner, standIn, stopped, send, layer }
})

/** Lets the client find out which nodes are dead, and which are back. */
const settle = Effect.andThen(GhostDB.ping, TestClock.adjust("1 second"))

describe("a write on a fallback node without fences", () => {
  it.effect("is deleted even if it was sent while an earlier one was being deleted", () =>
    Effect.gen(function* () {
      const { layer, owner, send, standIn, stopped } = yield* chain
      const answered = yield* Latch.make(false)
      const held = layer((name, command, body) =>
        Effect.tap(send(name, command, body), () => (command === "delete" ? answered.await : Effect.void))
      )
      yield* Effect.gen(function* () {
        stopped.add(owner)
        yield* GhostDB.put("k", "first")
        stopped.delete(owner)
        yield* settle
        stopped.add(owner)
        yield* GhostDB.put("k", "second")
        yield* answered.open
        stopped.delete(owner)
        yield* settle
        expect((yield* topologyNow).dead).toEqual([])
        expect(yield* send(standIn, "get", '{"Gobj":{"Key":"k"}}')).toMatchObject({
          body: expect.stringContaining('"CACHE_MISS"')
        })
      }).pipe(Effect.provide(held))
    })
  )

  for (const [what, put] of [
    ["put", GhostDB.put("k", "x".repeat(2000))],
    ["putMany", GhostDB.putMany([["k", "x".repeat(2000)]])]
  ] as const) {
    it.effect(`an oversized ${what}, which is not sent, removes the earlier value`, () =>
      Effect.gen(function* () {
        const { layer, owner, send, standIn, stopped } = yield* chain
        yield* Effect.gen(function* () {
          stopped.add(owner)
          yield* GhostDB.put("k", "kept")
          stopped.add(standIn)
          yield* GhostDB.get("k")
          yield* put
          stopped.delete(standIn)
          yield* settle
          expect((yield* topologyNow).dead.map(({ node }) => node)).toEqual([owner])
          expect(yield* GhostDB.get("k")).toEqual(Option.none())
        }).pipe(Effect.provide(layer(send, { maxRequestBytes: 1000 })))
      })
    )
  }
})

describe("a write whose key v1 refuses", () => {
  it.effect("is not sent to the fallback node, nor is its deletion when the owner is back", () =>
    Effect.gen(function* () {
      const names = ["10.0.0.1", "10.0.0.2"]
      const owner = Ring.owner(Ring.make(names, { replicas: client.replicas }), "")
      const nodes = new Map<string, CacheNode.CacheNode>()
      for (const name of names) nodes.set(name, yield* CacheNode.make({ dialect: "v1" }))
      const stopped = new Set<string>()
      const sent: Array<string> = []
      const transport = FakeTransport.layer((name, command, body) => {
        const node = nodes.get(name)
        if (node === undefined || stopped.has(name)) return Effect.fail({ reason: "Refused", detail: "it is stopped" })
        sent.push(command)
        return node.handle(command, body)
      })
      const layer = Layer.provide(Client.layer({ ...client, retry: Schedule.recurs(0), nodes: names }), transport)
      yield* Effect.gen(function* () {
        yield* Effect.forEach(keys, GhostDB.get)
        stopped.add(String(owner))
        yield* Effect.forEach(keys, GhostDB.get)
        expect((yield* topologyNow).dead.map(({ node }) => node)).toEqual([owner])
        expect(yield* Effect.flip(GhostDB.put("", 1))).toMatchObject({ _tag: "KeyError", reason: "Empty" })
        const [result] = (yield* GhostDB.putMany([["", 1]])).values()
        expect(result !== undefined && Result.isFailure(result) && result.failure._tag).toBe("KeyError")
        stopped.clear()
        yield* TestClock.adjust("1 second")
        expect((yield* topologyNow).dead).toEqual([])
        expect(sent.filter((command) => command === "put" || command === "delete")).toEqual([])
      }).pipe(Effect.provide(layer))
    })
  )
})

describe("an upgrade from v2 to raft while an owner is away", () => {
  it.effect(
    "keys that a fallback node received as a v2 node are not deleted from the raft cluster that it joined",
    () =>
      Effect.gen(function* () {
        const names = ["10.0.0.1", "10.0.0.2", "10.0.0.3"] as const
        const raftGroup = yield* RaftGroup.make({})
        const up = new Map<string, CacheNode.CacheNode>()
        for (const name of names) up.set(name, yield* CacheNode.make({ dialect: "v2" }))
        const upgrade = (name: string) =>
          Effect.map(CacheNode.make({ dialect: "raft", raftGroup, raftHost: name }), (node) => up.set(name, node))
        const transport = FakeTransport.layer(
          (node, command, body) =>
            up.get(node)?.handle(command, body) ?? Effect.fail({ reason: "Refused", detail: "the node is stopped" })
        )
        const layer = Layer.provide(Client.layer({ ...client, retry: Schedule.recurs(0), nodes: names }), transport)
        yield* Effect.gen(function* () {
          yield* putAll("first")
          up.delete(names[2])
          yield* Effect.forEach(keys, GhostDB.get)
          yield* putAll("second")
          for (const name of [names[0], names[1]]) yield* upgrade(name)
          yield* putAll("third")
          expect((yield* topologyNow).placement).toBe("replicated")
          yield* upgrade(names[2])
          yield* TestClock.adjust("1 second")
          expect((yield* topologyNow).dead).toEqual([])
          expect((yield* getAll).every(is("third"))).toBe(true)
        }).pipe(Effect.provide(layer))
      }).pipe(Effect.scoped)
  )
})
