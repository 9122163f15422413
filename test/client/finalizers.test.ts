/** Clients that are made, used and closed by finalizers, and the writes that are under way when one closes. */
import { once } from "node:events"
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, FileSystem, Latch, Layer, Logger, Option, Schema, Stream } from "effect"
import { HttpClient } from "effect/http"
import {
  GhostDB,
  Invalidations,
  Monitor,
  NearCache,
  NodeServer,
  NodesFile,
  SocketTransport,
  Stats,
  TestCluster
} from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "../redis/programs.ts"
import { freePort, start } from "../redis/servers.ts"
import { settle } from "../support/cache.ts"
import { clientOf } from "../support/clients.ts"
import { inProcess } from "../support/clusters.ts"
import { FiberCount } from "../support/FiberCount.ts"
import { despiteInterruptions, regions } from "../support/regions.ts"
import { standalone } from "../support/standalone.ts"
import * as TestClock from "../support/TestClock.ts"

const store = GhostDB.forSchema(Schema.String, { prefix: "name:", ttl: 600 })
const quiet = Logger.layer([])
const inCluster = Effect.provide(Layer.merge(TestCluster.layer({ nodes: ["node"] }), quiet))
const newClient = Effect.flatMap(TestCluster, ({ client }) => client())
const slow = Effect.flatMap(TestCluster, ({ inject }) => inject("node", { latency: "200 millis" }))

for (const [where, region] of Object.entries(regions)) {
  describe(`in ${where}`, () => {
    const client = Layer.effect(GhostDB, newClient)
    const layers: Readonly<Record<string, Layer.Layer<GhostDB, never, GhostDB | TestCluster>>> = {
      "a client": client,
      "a near cache": NearCache.layer({
        capacity: 10,
        ttl: 600,
        invalidations: Invalidations.inProcess,
        consistent: false
      }),
      "a near cache that listens to the nodes": Layer.provide(
        NearCache.layer({ capacity: 10, ttl: 600, invalidations: Invalidations.throughNodes, consistent: false }),
        client
      ),
      "a client with reports": Layer.provideMerge(Stats.layer(), client)
    }
    for (const [name, layer] of Object.entries(layers)) {
      it.effect(`${name} is made, deletes a key, and is closed without leaving a fiber or timer`, () =>
        Effect.gen(function* () {
          yield* Effect.andThen(store.put("a", "old"), slow)
          const fibers = new FiberCount()
          const exit = yield* despiteInterruptions(region, fibers.within(Effect.provide(store.delete("a"), layer)))
          expect(exit).toEqual(Exit.succeed("REMOVED"))
          // The requests of a near cache are still on their way to the node.
          yield* TestClock.adjust(200)
          expect(fibers.alive).toBe(0)
        }).pipe(inCluster)
      )
    }

    it.effect("a monitor is made and closed", () =>
      Effect.gen(function* () {
        const { address } = yield* NodeServer.make()
        const monitor = Effect.provide(Effect.scoped(Monitor.make({ nodes: [address] })), SocketTransport.layer)
        expect(Exit.isSuccess(yield* despiteInterruptions(region, monitor))).toBe(true)
      })
    )

    const sources: Readonly<Record<string, Effect.Effect<unknown, unknown>>> = {
      file: Effect.provide(NodesFile.readFile("nodes"), FileSystem.layerNoop({ stat: () => Effect.never })),
      URL: Effect.provideService(
        NodesFile.watchUrl("http://127.0.0.1/nodes"),
        HttpClient.HttpClient,
        HttpClient.make(() => Effect.never)
      )
    }
    for (const [name, read] of Object.entries(sources)) {
      it.effect(`reading the nodes from a ${name} that does not answer ends at its timeout`, () =>
        Effect.gen(function* () {
          const exit = yield* despiteInterruptions(region, Effect.flip(read), TestClock.adjust("5 seconds"))
          expect(exit).toMatchObject({ value: { _tag: "NodesFileError" } })
        })
      )
    }

    it.effect("a node for production is made, waits for a client that stays connected, and is closed", () =>
      Effect.gen(function* () {
        const socket = new Net.Socket({ allowHalfOpen: true }).on("error", () => {})
        yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
        const served = Effect.gen(function* () {
          const { port } = yield* standalone()
          socket.connect(port, "127.0.0.1")
          socket.write("POST /ping HTTP/1.1\r\nHost: node\r\nContent-Length: 2\r\n\r\n{}")
          yield* Effect.promise(() => once(socket, "data"))
        })
        expect(yield* despiteInterruptions(region, Effect.scoped(served))).toEqual(Exit.void)
      }).pipe(Effect.provide(quiet))
    )
  })
}

it.effect("a finalizer in the client's own scope is answered by a node that the client has not greeted yet", () =>
  Effect.gen(function* () {
    yield* store.put("a", "old")
    yield* Effect.scoped(
      Effect.flatMap(newClient, (db) => Effect.addFinalizer(() => Effect.ignore(inProcess(db)(store.delete("a")))))
    )
    expect(yield* store.get("a")).toEqual(Option.none())
  }).pipe(inCluster)
)

describe("closing", () => {
  /** A process is interrupted during a load, and closes its client. The lock must not stay behind. */
  const releasesLock = <E, R>(client: Layer.Layer<GhostDB, E, R>, timeout: { readonly hard?: "1 hour" }) =>
    Effect.gen(function* () {
      const lock = { lease: "1 hour", wait: "1 hour" } as const
      const loading = yield* Latch.make(false)
      const load = store.getOrElse("a", Effect.andThen(loading.open, Effect.never), { lock, timeout })
      const holder = yield* Effect.forkChild(Effect.provide(load, client))
      yield* Effect.andThen(loading.await, Effect.andThen(Fiber.interrupt(holder), Fiber.await(holder)))
      const sizes = Effect.flatMap(GhostDB, (db) => Effect.flatMap(db.ping, Effect.forEach(GhostDB.nodeSize)))
      expect(yield* Effect.provide(sizes, client)).toEqual([Option.some(0)])
    })

  for (const [name, timeout] of Object.entries({ "its caller": {}, "the background": { hard: "1 hour" } } as const)) {
    it.effect(`a client releases the lock of a load in ${name}`, () =>
      Effect.flatMap(NodeServer.make({ dialect: "v2" }), (node) => releasesLock(clientOf([node]), timeout))
    )

    describe.skipIf(!isInstalled)("on Redis", () => {
      it.effect(`a client releases the lock of a load in ${name}`, () =>
        Effect.flatMap(Effect.flatMap(freePort, start), ({ port }) =>
          releasesLock(Redis.layer({ url: `redis://127.0.0.1:${port}` }), timeout)
        )
      )
    })
  }

  const publishing = (publish: Effect.Effect<void>) =>
    Layer.provide(
      NearCache.layer({
        capacity: 10,
        ttl: 600,
        invalidations: { publish: () => publish, stream: Stream.never },
        consistent: false
      }),
      Layer.effect(GhostDB, newClient)
    )

  it.effect("a near cache publishes its last write", () =>
    Effect.gen(function* () {
      let published = 0
      const publish = Effect.andThen(
        Effect.promise(() => new Promise((resolve) => setImmediate(resolve))),
        Effect.sync(() => void published++)
      )
      yield* Effect.provide(store.delete("a"), publishing(publish))
      expect(published).toBe(1)
    }).pipe(inCluster)
  )

  it.effect("a near cache gives up a channel that hangs, even while the test's clock stands still", () =>
    Effect.gen(function* () {
      let interrupted = 0
      const publish = Effect.onInterrupt(Effect.never, () => Effect.sync(() => interrupted++))
      yield* Effect.provide(Effect.andThen(store.delete("a"), settle), publishing(publish))
      expect(interrupted).toBe(1)
    }).pipe(inCluster)
  )
})
