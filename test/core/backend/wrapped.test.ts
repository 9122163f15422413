/** Services that users write around a client: their commands may run at once with others, or with a timeout. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Deferred, Effect, Fiber, Latch, Layer, Logger, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../../redis/observed.ts"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { inTime } from "../../support/inTime.ts"

const store = GhostDB.forSchema(Schema.String, { prefix: "n:", ttl: 60, expiry: "exact" })

type Put = GhostDBService["put"]

const wrappers: Readonly<Record<string, (put: Put, db: GhostDBService) => Put>> = {
  "other work first, at once": (put) => (key, value, ttl) =>
    Effect.andThen(Effect.all([Effect.void, Effect.void], { concurrency: 2 }), put(key, value, ttl)),
  "at once with other work": (put) => (key, value, ttl) =>
    Effect.map(Effect.all([put(key, value, ttl), Effect.void], { concurrency: 2 }), ([result]) => result),
  "with a timeout": (put) => (key, value, ttl) =>
    Effect.map(
      Effect.timeoutOption(put(key, value, ttl), "1 second"),
      Option.getOrElse(() => "NOT_STORED" as const)
    ),
  "under another key": (put) => (key, value, ttl) => put(`other:${key}`, value, ttl),
  "with a second write": (put, db) => (key, value, ttl) =>
    Effect.tap(put(key, value, ttl), () => db.put(`log:${key}`, 1, 60))
}

describe("a loaded value is stored by a put that runs", () => {
  for (const [name, wrap] of Object.entries(wrappers)) {
    it.effect(name, () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const get = (key: string) => db.get(name === "under another key" ? `other:${key}` : key)
        const wrapped = inProcess({ ...db, get, put: wrap(db.put, db) })
        for (const effect of [Effect.succeed("loaded"), Effect.die("it is stored")]) {
          expect(yield* wrapped(store.getOrElse("a", effect))).toBe("loaded")
          const many = store.getOrElseMany(["b", "c"], (keys) =>
            Effect.forEach(keys, (key) => Effect.zip(Effect.succeed(key), effect))
          )
          expect([...(yield* wrapped(many)).values()]).toEqual(["loaded", "loaded"])
        }
      }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
    )
  }

  it.effect("a later put by a fiber that the wrapper has forked still wins over a load in flight", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const [loads, loaded] = [yield* Latch.make(false), yield* Latch.make(false)]
      const late = loads.whenOpen(db.put("n:a", { value: "late", expiresAt: null }))
      const put: Put = (key, value, ttl) => Effect.tap(db.put(key, value, ttl), () => Effect.forkDetach(late))
      yield* inProcess({ ...db, put })(store.getOrElse("a", Effect.succeed("first")))
      yield* store.delete("a")
      const next = yield* Effect.forkChild(
        store.getOrElse("a", Effect.as(Effect.andThen(loads.open, loaded.await), "old"))
      )
      yield* Effect.repeat(store.get("a"), { until: Option.contains("late") })
      yield* loaded.open
      yield* Fiber.join(next)
      expect(yield* store.get("a")).toEqual(Option.some("late"))
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
  )
})

const byName = (db: GhostDBService, rename = (key: string) => key): GhostDBService => ({
  get: (key) => db.get(rename(key)),
  put: (key, value, ttl) => db.put(rename(key), value, ttl),
  add: (key, value, ttl) => db.add(rename(key), value, ttl),
  delete: (key) => db.delete(rename(key)),
  flush: db.flush,
  ping: db.ping,
  nodeSize: db.nodeSize,
  leader: db.leader,
  getSnitchMetrics: db.getSnitchMetrics,
  getWatchdogMetrics: db.getWatchdogMetrics,
  topology: db.topology
})

const ofTenant = (tenant: string) => (db: GhostDBService) => ({ ...db, ...byName(db, (key) => `${tenant}:${key}`) })

const withNearCache = (db: GhostDBService) =>
  Effect.map(
    Layer.build(
      Layer.provide(NearCache.layer({ capacity: 10, ttl: 60, consistent: false }), Layer.succeed(GhostDB, db))
    ),
    (context) => Context.get(context, GhostDB)
  )

const shapes = {
  "forwards by name": (db: GhostDBService) => Effect.succeed(byName(db)),
  "spreads and renames keys": (db: GhostDBService) => Effect.succeed(ofTenant("t")(db)),
  "wraps another wrapper": (db: GhostDBService) => Effect.succeed(byName(ofTenant("t")(db), (key) => `${key}!`)),
  "stands behind a near cache": (db: GhostDBService) => withNearCache(byName(db, (key) => `t:${key}`)),
  "stands before a near cache": (db: GhostDBService) => Effect.map(withNearCache(db), (near) => byName(near))
}

const tagged = GhostDB.forSchema(Schema.String, { prefix: "tagged:", ttl: 60, expiry: "exact", tags: ["t"] })

type Write = Effect.Effect<unknown, unknown, GhostDB>

/** Each loads "old" while `write` runs in another process. */
const races: Readonly<Record<string, (elsewhere: (write: Write) => Write) => Write>> = {
  "a miss": (elsewhere) => tagged.getOrElse("a", Effect.as(elsewhere(tagged.delete("a")), "old")),
  "many misses": (elsewhere) =>
    tagged.getOrElseMany(["a", "b"], () => Effect.as(elsewhere(tagged.put("a", "new")), { a: "old", b: "old" })),
  "an invalid entry": (elsewhere) =>
    Effect.all([
      tagged.put("a", "older"),
      tagged.expireTags(["t"]),
      tagged.getOrElse("a", Effect.as(elsewhere(tagged.delete("a")), "old"))
    ]),
  "a refresh": (elsewhere) => tagged.refresh("a", Effect.as(elsewhere(tagged.put("a", "new")), "old")),
  "a tag": (elsewhere) => tagged.getOrElse("a", Effect.as(elsewhere(tagged.expireTags(["t"])), "old"))
}

const twoOnNodes = Effect.flatMap(Layer.build(TestCluster.layer()), (context) => {
  const { client } = Context.get(context, TestCluster)
  return Effect.all([client(), client()])
})

const twoOnRedis = Effect.flatMap(shared("server"), ([port]) => {
  const client = Redis.make({ url: `redis://127.0.0.1:${port}`, prefix: ownPrefix() })
  return Effect.all([client, client])
})

const warningsOf = <A, E, R>(effect: Effect.Effect<A, E, R>) => {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => void lines.push(String(message)))
  return Effect.as(Effect.provide(effect, Logger.layer([logger])), lines)
}

for (const [server, clients, isSkipped] of [
  ["nodes", twoOnNodes, false],
  ["Redis", twoOnRedis, !isInstalled]
] as const) {
  describe.skipIf(isSkipped)(`on ${server}, a write of another process wins over a load through a wrapper`, () => {
    for (const [shape, wrap] of Object.entries(shapes)) {
      it.live(`that ${shape}`, () =>
        Effect.forEach(Object.entries(races), ([name, race]) =>
          Effect.gen(function* () {
            const [one, other] = yield* Effect.flatMap(clients, ([one, other]) => Effect.all([wrap(one), wrap(other)]))
            const warnings = yield* warningsOf(inProcess(one)(race(inProcess(other))))
            expect(yield* inProcess(other)(tagged.get("a")), name).not.toEqual(Option.some("old"))
            expect(warnings, name).toEqual([])
            yield* inProcess(one)(tagged.getOrElse("undisturbed", Effect.succeed("loaded")))
            expect(yield* inProcess(other)(tagged.get("undisturbed")), name).toEqual(Option.some("loaded"))
          })
        )
      )
    }
  })
}

describe("callers through wrappers", () => {
  /** The values that callers get while the first one's load is in flight. Each loads its own position. */
  const together = (services: ReadonlyArray<GhostDBService>) =>
    Effect.gen(function* () {
      const gate = yield* Deferred.make<void>()
      const fibers = yield* Effect.forEach(services, (db, at) =>
        Effect.tap(
          Effect.forkChild(inProcess(db)(store.getOrElse("a", Effect.as(Deferred.await(gate), `${at}`)))),
          () => settle
        )
      )
      yield* Deferred.succeed(gate, undefined)
      return yield* Effect.forEach(fibers, Fiber.join)
    })

  it.effect("share a load only if their keys reach the same entry", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const logging = { ...db, get: (key: string) => db.get(key) }
      const services = [ofTenant("x")(db), ofTenant("y")(db), ofTenant("x")(db), db, logging]
      expect(yield* together(services)).toEqual(["0", "1", "0", "3", "3"])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("are warned once if a put does not reach a client in its fiber", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const clock = yield* Clock.Clock
      const put: Put = (key, value, ttl) =>
        Effect.promise(() => Effect.runPromise(Effect.provideService(db.put(key, value, ttl), Clock.Clock, clock)))
      const loads = Effect.forEach(["a", "b"], (key) => store.getOrElse(key, Effect.succeed("loaded")))
      // The client takes such a put for another write, which waits for the load's own until its deadline.
      expect(yield* inTime(warningsOf(inProcess({ ...db, put })(loads)))).toEqual([
        expect.stringContaining("A slow load may then replace")
      ])
      expect(yield* store.get("b")).toEqual(Option.some("loaded"))
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})

describe("a mock that has only the commands on keys", () => {
  const mocks: Readonly<Record<string, (commands: object) => unknown>> = {
    // Effect's `Layer.mock` makes such a proxy.
    "answers every other member with a stub": (commands) =>
      new Proxy(commands, { get: (target, name) => Reflect.get(target, name) ?? (() => Effect.die("unimplemented")) }),
    "throws when another member is read": (commands) => {
      const get = () => {
        throw new Error("unimplemented")
      }
      const others = ["flush", "ping", "leader", "getSnitchMetrics", "getWatchdogMetrics", "topology"]
      return Object.defineProperties(commands, Object.fromEntries(others.map((name) => [name, { get }])))
    }
  }

  for (const [name, mock] of Object.entries(mocks)) {
    it.effect(`serves a store, if it ${name}`, () =>
      Effect.gen(function* () {
        const { add, delete: remove, get, put } = yield* GhostDB
        const mocked = inProcess(mock({ add, delete: remove, get, put }) as GhostDBService)
        expect(yield* mocked(store.getOrElse("a", Effect.succeed("loaded")))).toBe("loaded")
        expect(yield* store.get("a")).toEqual(Option.some("loaded"))
      }).pipe(Effect.provide(TestCluster.layer()))
    )
  }
})
