/**
 * Commands in an uninterruptible region or a finalizer are sent and answered, whenever their fiber is interrupted.
 * Commands elsewhere stop waiting at once.
 */

import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Exit, Fiber, Latch, Layer, Logger, Option, Request, Result, Schedule, Schema } from "effect"
import { FetchHttpClient } from "effect/http"
import {
  FetchTransport,
  GhostDB,
  HttpClientTransport,
  type InjectOptions,
  Invalidations,
  NearCache,
  type NodeFault,
  NodeServer,
  Resolver,
  SocketTransport,
  TestCluster,
  type TestClusterOptions
} from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"
import * as Redis from "effect-ghostdb/Redis"
import * as Later from "../../src/core/runtime/Later.ts"
import { isInstalled } from "../redis/programs.ts"
import { freePort, start } from "../redis/servers.ts"
import { all, settle } from "../support/cache.ts"
import { clientOf } from "../support/clients.ts"
import { anotherProcess, inProcess } from "../support/clusters.ts"
import { FiberCount } from "../support/FiberCount.ts"
import { inTime } from "../support/inTime.ts"
import * as Link from "../support/Link.ts"
import { limiterOn } from "../support/limits.ts"
import * as Requests from "../support/Requests.ts"
import { despiteInterruptions, regions } from "../support/regions.ts"
import * as TestClock from "../support/TestClock.ts"

const options = { prefix: "name:", ttl: 600, expiry: "exact", tags: ["tag"], clearable: true } as const
const store = GhostDB.forSchema(Schema.String, options)
const quiet = Logger.layer([])
const inCluster = (options?: TestClusterOptions) => Effect.provide(Layer.merge(TestCluster.layer(options), quiet))

const leaving = <A, E, R>(write: Effect.Effect<A, E, R>, value?: string) =>
  Effect.as(write, Option.fromNullishOr(value))
const added = (result: unknown) => Option.some(result === "STORED" ? "new" : "old")

/** Each write succeeds with what it must leave under the key "a", which held "old". */
const writes: Readonly<Record<string, Effect.Effect<Option.Option<string>, unknown, GhostDB>>> = {
  put: leaving(store.put("a", "new"), "new"),
  putMany: leaving(store.putMany(new Map(Object.entries({ a: "new", b: "new" }))), "new"),
  add: Effect.map(store.add("a", "new"), added),
  addMany: Effect.map(store.addMany(new Map(Object.entries({ a: "new", b: "new" }))), (results) =>
    added(Result.getOrThrow(results.get("a")!))
  ),
  delete: leaving(store.delete("a")),
  deleteMany: leaving(store.deleteMany(["a", "b"])),
  "deletes of a concurrent traversal": leaving(Effect.forEach(["a", "b"], store.delete, all)),
  "a delete with a timeout": leaving(Effect.timeout(store.delete("a"), "1 hour")),
  refresh: leaving(store.refresh("a", Effect.succeed("new")), "new"),
  expire: leaving(store.expire("a")),
  "expire with keepStale": leaving(store.expire("a", { keepStale: true })),
  expireTags: leaving(store.expireTags(["tag"])),
  clear: leaving(store.clear),
  flush: leaving(GhostDB.flush)
}

const everywhere = (fault: NodeFault, options?: InjectOptions) =>
  Effect.flatMap(TestCluster, ({ inject, nodes }) => Effect.forEach(nodes, (node) => inject(node, fault, options)))

/** Leaves a load whose value is on its way to a slow node. */
const whileStoring = <A, E, R>(load: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const faults = yield* everywhere({ latency: "400 millis" }, { command: "put" })
    const fiber = yield* Effect.forkChild(load)
    yield* settle
    expect(yield* Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe()))).toEqual(Option.none())
    for (const { heal } of faults) yield* heal
  })

const loadOld = store.getOrElse("a", Effect.succeed("old"))

const ownerOfKey = Effect.gen(function* () {
  const { node, nodes } = yield* TestCluster
  yield* store.put("a", "old")
  for (const name of nodes) {
    const { body } = yield* (yield* node(name)).handle("get", JSON.stringify({ Gobj: { Key: "name:a" } }))
    if (body.includes("old")) return name
  }
  return yield* Effect.die(new Error("no node has the key"))
})

interface Situation {
  readonly cluster?: TestClusterOptions
  readonly service?: Layer.Layer<GhostDB, never, GhostDB | TestCluster>
  readonly before: Effect.Effect<unknown, unknown, GhostDB | TestCluster>
  /** Whether the key moves to another node, which may lose a new value but must not serve the old one. */
  readonly moves?: true
}

const storing = whileStoring(loadOld)
const near = NearCache.layer({ capacity: 10, ttl: 600, invalidations: Invalidations.inProcess, consistent: false })
const slow = everywhere({ latency: "200 millis" })

const situations: Readonly<Record<string, Situation>> = {
  "a loaded value is being stored": { before: storing },
  "a client that fails open is storing a value": { before: storing, cluster: { client: { failOpen: true } } },
  "a near cache is storing a value": { before: storing, service: near },
  "a spread service is storing a value": {
    before: storing,
    service: Layer.effect(
      GhostDB,
      Effect.map(GhostDB, (db) => ({ ...db }))
    )
  },
  "the nodes are greeted": {
    service: Layer.effect(
      GhostDB,
      Effect.flatMap(TestCluster, ({ client }) => Effect.andThen(Effect.orDie(loadOld), client()))
    ),
    before: slow
  },
  "the key's node fails": {
    moves: true,
    cluster: {
      client: { retry: Schedule.spaced("200 millis").pipe((self) => Schedule.max([self, Schedule.recurs(1)])) }
    },
    before: Effect.gen(function* () {
      yield* (yield* TestCluster).stop(yield* ownerOfKey)
      yield* slow
    })
  },
  "the key's node returns": {
    moves: true,
    cluster: { client: { revive: Schedule.spaced("100 millis") } },
    before: Effect.gen(function* () {
      const [cluster, owner] = [yield* TestCluster, yield* ownerOfKey]
      yield* cluster.stop(owner)
      yield* store.put("a", "old")
      yield* cluster.start(owner, { keep: true })
      yield* slow
    })
  },
  "a leader is elected": {
    cluster: { dialect: "raft", electionTime: "1 second" },
    before: Effect.all([loadOld, Effect.flatMap(TestCluster, ({ stepDown }) => stepDown), slow])
  }
}

describe.concurrent("in a finalizer whose fiber is interrupted again during each wait", () => {
  for (const [when, situation] of Object.entries(situations)) {
    const { before, cluster, moves, service = Layer.effect(GhostDB, GhostDB) } = situation
    for (const [name, write] of Object.entries(writes)) {
      it.effect(`${name} takes effect while ${when}`, () =>
        Effect.gen(function* () {
          yield* before
          const left = yield* Effect.flatten(despiteInterruptions(regions["a finalizer"], write))
          yield* (yield* TestCluster).heal()
          yield* TestClock.adjust("2 seconds")
          expect(moves ? [left, Option.none()] : [left]).toContainEqual(yield* inTime(store.get("a")))
        }).pipe(Effect.provide(service), inCluster(cluster))
      )
    }
  }
})

for (const [where, region] of Object.entries(regions)) {
  describe(`in ${where}`, () => {
    it.effect("a delete through a service written by hand takes effect while a value is being stored", () =>
      Effect.gen(function* () {
        const byHand = inProcess(anotherProcess(yield* GhostDB))
        yield* whileStoring(byHand(loadOld))
        expect(yield* despiteInterruptions(region, byHand(store.delete("a")))).toEqual(Exit.succeed("REMOVED"))
      }).pipe(inCluster())
    )

    it.effect("a cached function's delete takes effect while its result is being stored", () =>
      Effect.gen(function* () {
        const args = Schema.Tuple([Schema.String])
        const echo = GhostDB.memoize("echo", (id: string) => Effect.succeed(id), {
          args,
          schema: Schema.String,
          ttl: 600
        })
        yield* whileStoring(echo("a"))
        expect(yield* despiteInterruptions(region, echo.delete("a"))).toEqual(Exit.succeed("REMOVED"))
      }).pipe(inCluster())
    )

    it.effect("a near cache publishes a delete that has waited", () =>
      Effect.gen(function* () {
        const published: Array<unknown> = []
        const { stream } = yield* Invalidations.inProcess
        const invalidations = { stream, publish: (message: unknown) => Effect.sync(() => void published.push(message)) }
        yield* Effect.gen(function* () {
          yield* storing
          yield* Effect.flatten(despiteInterruptions(region, store.delete("a")))
          yield* settle
        }).pipe(Effect.provide(NearCache.layer({ capacity: 10, ttl: 600, invalidations, consistent: false })))
        // The first message is that of the loaded value.
        expect(published).toMatchObject([{ keys: ["name:a"] }, { keys: ["name:a"] }])
      }).pipe(inCluster())
    )

    it.effect("the adapters are answered by slow nodes", () =>
      Effect.gen(function* () {
        class Echo extends Request.TaggedClass("Echo")<{ readonly id: string }, string, never> {}
        const echoes = Requests.makeBatched((requests: ReadonlyArray<Echo>) =>
          Effect.forEach(requests, (request) => Requests.succeed(request, request.id), { discard: true })
        )
        const resolver = Resolver.cached(echoes, { store, key: ({ id }: Echo) => id })
        const texts = yield* GhostDBKeyValueStore.make({ prefix: "texts" })
        const values = yield* (yield* GhostDBPersistence.make()).make("values")
        const limiter = yield* limiterOn(yield* GhostDB)
        yield* slow
        const commands: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
          texts.set("a", "new"),
          texts.remove("a"),
          texts.clear,
          values.remove("a"),
          values.clear,
          limiter.consume({ key: "a", limit: 1, window: "1 hour" }),
          Effect.request(new Echo({ id: "a" }), resolver),
          store.request("a")
        ]
        for (const command of commands) yield* Effect.flatten(despiteInterruptions(region, command))
      }).pipe(inCluster())
    )

    it.effect("a write that waits for a value to be stored ends by its deadline", () =>
      Effect.gen(function* () {
        yield* store.get("a")
        yield* everywhere("hang", { command: "put" })
        const db = yield* GhostDB
        // The put of this wrapper outlasts any deadline.
        yield* Effect.forkChild(inProcess({ ...db, put: () => Effect.never })(loadOld))
        yield* settle
        const exit = yield* despiteInterruptions(region, Effect.flip(store.put("a", "new")))
        expect(exit).toMatchObject({ value: { _tag: "NoMoreServers" } })
        expect(yield* Clock.currentTimeMillis).toBe(5000)
      }).pipe(inCluster())
    )

    const load = Effect.delay(Effect.succeed("new"), "1 second")

    it.effect("getOrElse waits for a load with a hard timeout", () =>
      Effect.gen(function* () {
        const read = store.getOrElse("a", load, { timeout: { hard: "2 seconds" } })
        expect(yield* despiteInterruptions(region, read)).toEqual(Exit.succeed("new"))
      }).pipe(inCluster())
    )

    it.effect("getOrElse waits for a refresh with a soft timeout", () =>
      Effect.gen(function* () {
        const call = { ttl: 1, staleFor: "1 hour", timeout: { soft: "2 seconds" } } as const
        yield* store.getOrElse("a", Effect.succeed("old"), call)
        yield* TestClock.adjust("2 seconds")
        expect(yield* despiteInterruptions(region, store.getOrElse("a", load, call))).toEqual(Exit.succeed("new"))
      }).pipe(inCluster())
    )

    it.effect("getOrElse on a closed client ends at its hard timeout", () =>
      Effect.gen(function* () {
        const closed = inProcess(yield* Effect.scoped((yield* TestCluster).client()))
        const read = store.getOrElse("a", Effect.delay(load, "9 seconds"), { timeout: { hard: "2 seconds" } })
        const exit = yield* despiteInterruptions(region, Effect.flip(closed(read)))
        expect(exit).toMatchObject({ value: { _tag: "LoadTimeout" } })
        expect(yield* Clock.currentTimeMillis).toBe(2000)
      }).pipe(inCluster())
    )

    it.effect("getOrElse and getOrElseMany wait for another process that holds the lock", () =>
      Effect.gen(function* () {
        const other = inProcess(yield* (yield* TestCluster).client())
        const unused = Effect.die(new Error("the other process loads the value"))
        const reads: Readonly<Record<string, Effect.Effect<unknown, unknown, GhostDB>>> = {
          a: store.getOrElse("a", unused, { lock: true }),
          b: Effect.map(
            store.getOrElseMany(["a", "b"], () => unused, { lock: true }),
            (values) => values.get("b")
          )
        }
        for (const [key, read] of Object.entries(reads)) {
          yield* Effect.forkChild(other(store.getOrElse(key, load, { lock: true })))
          yield* settle
          expect(yield* despiteInterruptions(region, read)).toEqual(Exit.succeed("new"))
        }
      }).pipe(inCluster())
    )

    /** The link holds back the loaded value until the write has been interrupted. */
    const acrossLink = (link: Link.Link, write: (typeof writes)[string]) =>
      Effect.gen(function* () {
        yield* store.delete("a")
        const loaded = yield* Latch.make(false)
        const loading = yield* Effect.forkChild(
          store.getOrElse("a", Effect.as(Effect.zip(link.freeze, loaded.open), "old"))
        )
        yield* Effect.andThen(loaded.await, settle)
        const answered = yield* Latch.make(false)
        const step = Effect.andThen(link.thaw, answered.await)
        const left = yield* Effect.flatten(despiteInterruptions(region, Effect.ensuring(write, answered.open), step))
        yield* Fiber.join(loading)
        expect(yield* store.get("a")).toEqual(left)
      })
    const patient = { attemptTimeout: "1 minute", deadline: "1 minute" } as const

    for (const [name, transport] of Object.entries({
      sockets: SocketTransport.layer,
      fetch: FetchTransport.layer,
      "fetch with isolated callers": FetchTransport.layerWith({ isolatesCallers: true }),
      "an HttpClient": Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)
    })) {
      it.live(`each write over ${name} takes effect while a value is being stored`, () =>
        Effect.gen(function* () {
          const link = yield* Link.make((yield* NodeServer.make({ dialect: "v2" })).port)
          const each = Effect.forEach(Object.values(writes), (write) => acrossLink(link, write))
          yield* Effect.provide(each, clientOf([link], patient, transport))
        })
      )
    }

    describe.skipIf(!isInstalled)("on Redis", () => {
      it.live("each write takes effect while a value is being stored", () =>
        Effect.gen(function* () {
          const link = yield* Link.make((yield* Effect.flatMap(freePort, start)).port)
          const each = Effect.forEach(Object.values(writes), (write) => acrossLink(link, write))
          yield* Effect.provide(each, Redis.layer({ ...patient, url: `redis://${link.address}` }))
        })
      )
    })
  })
}

describe("an interruptible command stops waiting, and leaves no fiber or timer", () => {
  const locked = store.getOrElse("a", Effect.never, { lock: true })
  const waits: Readonly<Record<string, readonly [before: Situation["before"], Situation["before"]]>> = {
    // An interrupted `delete` would leave the fiber that sends it again.
    "for a value to be stored": [storing, store.put("a", "new")],
    "for a load with a hard timeout": [
      Effect.void,
      store.getOrElse("a", Effect.never, { timeout: { hard: "1 hour" } })
    ],
    "for a lock": [Effect.flatMap(GhostDB, (db) => Effect.forkChild(inProcess(anotherProcess(db))(locked))), locked]
  }
  for (const [name, [before, command]] of Object.entries(waits)) {
    for (const by of ["its fiber is interrupted", "a concurrent effect fails"]) {
      it.effect(`${name}, when ${by}`, () =>
        Effect.gen(function* () {
          yield* Effect.all([store.get("a"), before, settle])
          const [fibers, fails] = [new FiberCount(), yield* Latch.make(false)]
          const both = Effect.all([command, fails.whenOpen(Effect.fail("failed"))], all)
          const fiber = yield* Effect.forkChild(fibers.within(by === "a concurrent effect fails" ? both : command))
          yield* settle
          expect(yield* Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe()))).toEqual(Option.none())
          yield* by === "a concurrent effect fails" ? Effect.asVoid(fails.open) : Later.interrupt(fiber)
          yield* settle
          expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(fiber.pollUnsafe())))).toBe(true)
          // Each timer is a fiber as well.
          expect(fibers.alive).toBe(0)
        }).pipe(inCluster())
      )
    }
  }
})
