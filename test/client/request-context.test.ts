/**
 * A web server keeps each request's user in an `AsyncLocalStorage`. Requests share a client, its connections and its
 * runs, and each goes on as its own user.
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Exit, Fiber, Layer, ManagedRuntime, Request, Schema, Scope, Stream } from "effect"
import { FetchHttpClient } from "effect/http"
import {
  FetchTransport,
  GhostDB,
  GhostDBTest,
  HttpClientTransport,
  NearCache,
  NodeServer,
  Resolver,
  SocketTransport,
  TestCluster,
  type Transport
} from "effect-ghostdb"
import { all, settle } from "../support/cache.ts"
import { clientOf, embeddedLayer } from "../support/clients.ts"
import * as Requests from "../support/Requests.ts"
import * as TestClock from "../support/TestClock.ts"
import { overTls, pem } from "../support/tls.ts"

const users = new AsyncLocalStorage<string>()
const user = Effect.sync(() => users.getStore())

const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", expiry: "exact", ttl: 60, clearable: true })
const one = Effect.succeed(1)

/** What a request does, each as a program that gives the user that it has seen last. */
const programs: Readonly<Record<string, Effect.Effect<unknown, unknown, GhostDB>>> = {
  get: GhostDB.get("a"),
  put: GhostDB.put("a", 1),
  add: GhostDB.add("b", 1),
  delete: GhostDB.delete("a"),
  flush: GhostDB.flush,
  ping: GhostDB.ping,
  leader: GhostDB.leader,
  getSnitchMetrics: GhostDB.getSnitchMetrics,
  getMany: GhostDB.getMany(["a", "b", "c"]),
  putMany: GhostDB.putMany([
    ["a", 1],
    ["b", 2]
  ]),
  deleteMany: GhostDB.deleteMany(["a", "b"]),
  getOrElse: numbers.getOrElse("a", one),
  "a hit": numbers.getOrElse("a", one),
  "getOrElse, locked": numbers.getOrElse("locked", one, { lock: true }),
  getOrElseMany: numbers.getOrElseMany(["a", "c", "d"], (keys) => Effect.succeed(keys.map((key) => [key, 1]))),
  request: numbers.request("a"),
  clear: numbers.clear,
  topology: Stream.runHead(GhostDB.topology)
} satisfies Record<string, Effect.Effect<unknown, unknown, GhostDB>>

/** Runs a program as a request of each user, one request for each number. */
const requests = <A, E, R>(runtime: ManagedRuntime.ManagedRuntime<R, never>, program: Effect.Effect<A, E, R>) =>
  Promise.all(
    Array.from({ length: 8 }, async (_, number) => {
      const name = `user ${number}`
      const seen = await users.run(name, () => runtime.runPromise(Effect.andThen(Effect.result(program), user)))
      return seen === name
    })
  )

const three = { nodes: 3 }
const tls = { cert: pem("server.crt"), key: pem("server.key") }
const over = (transport: Layer.Layer<Transport.Transport>) => embeddedLayer(three, {}, transport)
const clients: Readonly<Record<string, Layer.Layer<GhostDB>>> = {
  sockets: over(SocketTransport.layer),
  TLS: embeddedLayer({ ...three, tls }, overTls),
  fetch: over(FetchTransport.layer),
  "few requests at a time": over(FetchTransport.layerWith({ concurrency: 1 })),
  "an HttpClient of fetch": over(HttpClientTransport.layer.pipe(Layer.provide(FetchHttpClient.layer))),
  "an HttpClient of undici": over(HttpClientTransport.layer.pipe(Layer.provide(NodeHttpClient.layerUndici))),
  memory: GhostDBTest,
  "a near cache": NearCache.layer({ capacity: 10, ttl: 60, consistent: false }).pipe(
    Layer.provide(over(SocketTransport.layer))
  )
}

describe.each(Object.entries(clients))("over %s, a request goes on as its own user", (_, layer) => {
  it.effect("after every command", () =>
    Effect.gen(function* () {
      const runtime = ManagedRuntime.make(layer)
      yield* Effect.promise(() => users.run("the first", () => runtime.runPromise(Effect.void)))
      yield* Effect.addFinalizer(() => Effect.promise(() => runtime.dispose()))
      for (const [name, program] of Object.entries(programs)) {
        const seen = yield* Effect.promise(() => requests(runtime, program))
        expect([name, ...seen]).toEqual([name, ...seen.map(() => true)])
      }
    })
  )
})

class NumberOf extends Request.TaggedClass("NumberOf")<{ readonly id: string }, number, never> {}

/** Starts a program as a request of this user. */
const as = <A, E>(name: string, program: Effect.Effect<A, E, GhostDB>) =>
  Effect.flatMap(Effect.context<GhostDB>(), (services) =>
    Effect.callback<A, E>((resume) => {
      users.run(name, () => Effect.runForkWith(services)(program).addObserver(resume))
    })
  )

describe("work that requests share", () => {
  it.effect("runs as the user who leads, and each caller goes on as its own", () =>
    Effect.gen(function* () {
      const loaders: Array<string | undefined> = []
      const load = Effect.andThen(
        settle,
        Effect.map(user, (name) => loaders.push(name))
      )
      const lookups: Readonly<Record<string, Effect.Effect<unknown, unknown, GhostDB>>> = {
        getOrElse: numbers.getOrElse("a", load),
        "with a timeout": numbers.getOrElse("b", load, { timeout: { hard: "1 hour" } }),
        locked: numbers.getOrElse("c", load, { lock: true }),
        getOrElseMany: numbers.getOrElseMany(["d", "e"], (keys) =>
          Effect.map(load, () => keys.map((key) => [key, 1] as const))
        ),
        "one by one": numbers.getOrElseMany(
          ["f", "g"],
          (keys) => Effect.map(load, () => keys.map((key) => [key, 1] as const)),
          { timeout: { hard: "1 hour" } }
        )
      }
      for (const [name, lookup] of Object.entries(lookups)) {
        loaders.length = 0
        const after = Effect.andThen(lookup, user)
        expect([name, yield* Effect.all([as("ann", after), as("bob", after)], all)]).toEqual([name, ["ann", "bob"]])
        expect([name, loaders]).toEqual([name, ["ann"]])
      }
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("requests that a cached resolver answers together go on as their own users", () =>
    Effect.gen(function* () {
      const source = Requests.fromEffect((_: NumberOf) => Effect.as(settle, 1))
      const resolver = yield* Resolver.cached(source, { store: numbers, key: ({ id }) => id })
      const ask = Effect.andThen(Effect.request(new NumberOf({ id: "a" }), resolver), user)
      expect(yield* Effect.all([as("ann", ask), as("bob", ask)], all)).toEqual(["ann", "bob"])
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("a refresh runs as the user whose hit started it, to the end, whoever ends it", () =>
    Effect.gen(function* () {
      const seen: Array<string | undefined> = []
      const note = Effect.map(user, (name) => void seen.push(name))
      const gate = yield* Deferred.make<void>()
      const hanging = Effect.onInterrupt(Effect.andThen(note, Effect.never), () =>
        Effect.andThen(note, Deferred.succeed(gate, undefined))
      )
      const scope = yield* Scope.make()
      const db = yield* Layer.buildWithScope(GhostDBTest, scope)
      const stale = numbers.getOrElse("a", hanging, { staleFor: "1 hour" })
      yield* Effect.gen(function* () {
        yield* numbers.put("a", 1, 1)
        yield* TestClock.adjust("2 seconds")
        expect(yield* as("ann", stale)).toBe(1)
        yield* settle
        yield* as("bob", Scope.close(scope, Exit.void))
      }).pipe(Effect.provide(db))
      yield* Deferred.await(gate)
      expect(seen).toEqual(["ann", "ann"])
    })
  )

  it.effect("the text of a value is made as the user who puts it", () =>
    Effect.gen(function* () {
      const owned = { toJSON: () => users.getStore() ?? "nobody" }
      const put = (name: string) =>
        as(
          name,
          Effect.andThen(
            GhostDB.put(name, owned as never),
            GhostDB.putMany([
              [`${name} 2`, owned],
              [`${name} 3`, owned]
            ] as never)
          )
        )
      yield* Effect.all([put("ann"), put("bob")], all)
      const stored = yield* GhostDB.getSomes(["ann", "ann 2", "ann 3", "bob", "bob 2", "bob 3"])
      expect([...stored.values()]).toEqual(["ann", "ann", "ann", "bob", "bob", "bob"])
    }).pipe(Effect.provide(clients.sockets!))
  )

  it.effect("streams go on as the user who reads them", () =>
    Effect.gen(function* () {
      const { stop } = yield* TestCluster
      const names = (stream: Stream.Stream<unknown, never, GhostDB>) =>
        stream.pipe(
          Stream.take(2),
          Stream.mapEffect(() => user),
          Stream.runCollect,
          Effect.map((seen) => [...seen])
        )
      const read = yield* Effect.forkChild(
        Effect.all([as("ann", names(GhostDB.topology)), as("bob", names(GhostDB.cacheEvents))], all)
      )
      yield* settle
      yield* as("carl", Effect.andThen(stop("node-1"), numbers.getOrElse("a", one)))
      yield* as(
        "carl",
        Effect.forEach(
          Array.from({ length: 20 }, (_, i) => `${i}`),
          GhostDB.get
        )
      )
      expect(yield* Fiber.join(read)).toEqual([
        ["ann", "ann"],
        ["bob", "bob"]
      ])
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})

/** Collects garbage until there is none of these left, or for many turns of the event loop. */
const collected = (objects: ReadonlyArray<WeakRef<object>>) =>
  Effect.gen(function* () {
    setFlagsFromString("--expose-gc")
    const gc: () => void = runInNewContext("gc")
    for (let turn = 0; turn < 50; turn++) {
      yield* settle
      gc()
      if (objects.every((object) => object.deref() === undefined)) return true
    }
    return false
  })

describe("a client keeps nothing of a request", () => {
  // The connections of `fetch` are the runtime's.
  it.effect("over sockets and in memory, though the first one builds its layer", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ nodes: 2, host: "127.0.0.1", tls })
      const client = clientOf(servers, overTls)
      const near = NearCache.layer({ capacity: 10, ttl: 60, consistent: false }).pipe(Layer.provide(client))
      const sessions = new AsyncLocalStorage<object>()
      const kept: Array<WeakRef<object>> = []
      for (const layer of [client, near, GhostDBTest]) {
        const runtime = ManagedRuntime.make(layer)
        yield* Effect.addFinalizer(() => Effect.promise(() => runtime.dispose()))
        for (const program of [GhostDB.get("a"), GhostDB.getMany(["a", "b", "c"]), numbers.getOrElse("a", one)]) {
          yield* Effect.promise(() => {
            const session = {}
            kept.push(new WeakRef(session))
            return sessions.run(session, () => runtime.runPromiseExit<unknown, unknown>(program))
          })
        }
      }
      expect(yield* collected(kept)).toBe(true)
    })
  )
})
