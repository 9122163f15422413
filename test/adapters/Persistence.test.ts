/** What is specific to a persistence on a cache. effect-suites.test.ts has Effect's requirements for every persistence. */
import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import { Array as Arr, Duration, Effect, Exit, Layer, Option, Schema } from "effect"
import { Persistable, PersistedCache, Persistence } from "effect/persistence"
import { GhostDB, GhostDBTest, TestCluster } from "effect-ghostdb"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import { observedOnRedis } from "../redis/observed.ts"
import { inMemory, Nodes, observedOverHttp } from "../support/clusters.ts"
import * as TestClock from "../support/TestClock.ts"

class User extends Schema.Class<User>("User")({ id: Schema.Number, name: Schema.String }) {}

class GetUser extends Persistable.Class<{ payload: { readonly id: number } }>()("GetUser", {
  primaryKey: ({ id }) => `user:${id}`,
  success: User,
  error: Schema.String
}) {}

const persistence = GhostDBPersistence.layerGhostDB().pipe(Layer.provide(GhostDBTest))

describe("Persistence", () => {
  it.effect("returns exits as they were set, and undefined without one", () =>
    Effect.gen(function* () {
      const store = yield* (yield* Persistence.Persistence).make({ storeId: "users" })
      const [one, two] = [new GetUser({ id: 1 }), new GetUser({ id: 2 })]
      expect(yield* store.get(one)).toBe(undefined)
      yield* store.set(one, Exit.succeed(new User({ id: 1, name: "Ada" })))
      yield* store.set(two, Exit.fail("not found"))
      expect(yield* store.getMany([one, two, new GetUser({ id: 3 })])).toEqual([
        Exit.succeed(new User({ id: 1, name: "Ada" })),
        Exit.fail("not found"),
        undefined
      ])
    }).pipe(Effect.provide(persistence))
  )

  it.effect("remove and clear remove values, but not those of other stores", () =>
    Effect.gen(function* () {
      const { make } = yield* Persistence.Persistence
      const [users, others] = [yield* make({ storeId: "users" }), yield* make({ storeId: "others" })]
      const [one, two] = [new GetUser({ id: 1 }), new GetUser({ id: 2 })]
      const ada = Exit.succeed(new User({ id: 1, name: "Ada" }))
      yield* Effect.forEach([users, others], (store) => Effect.andThen(store.set(one, ada), store.set(two, ada)))
      yield* users.remove(one)
      expect([yield* users.get(one), yield* users.get(two)]).toEqual([undefined, ada])
      yield* users.clear
      expect([yield* users.get(two), yield* others.get(two)]).toEqual([undefined, ada])
    }).pipe(Effect.provide(persistence))
  )

  it.effect("values expire after their time to live", () =>
    Effect.gen(function* () {
      const store = yield* (yield* Persistence.Persistence).make({ storeId: "users", timeToLive: () => "5 seconds" })
      const one = new GetUser({ id: 1 })
      yield* store.set(one, Exit.succeed(new User({ id: 1, name: "Ada" })))
      yield* TestClock.adjust("4999 millis")
      expect(yield* store.get(one)).not.toBe(undefined)
      yield* TestClock.adjust("1 millis")
      expect(yield* store.get(one)).toBe(undefined)
    }).pipe(Effect.provide(persistence))
  )

  it.effect("PersistedCache answers with a value that cannot be stored", () =>
    Effect.gen(function* () {
      for (const name of ["cut 🎉".slice(0, 5), "x".repeat(5 * 1024 * 1024)]) {
        const found = new User({ id: 1, name })
        const lookup = (_: GetUser) => Effect.succeed(found)
        const cache = yield* PersistedCache.make(lookup, { storeId: "users", timeToLive: () => "1 hour" })
        expect(yield* cache.get(new GetUser({ id: 1 }))).toBe(found)
      }
    }).pipe(Effect.scoped, Effect.provide(persistence))
  )

  it.effect("an outage is a PersistenceError with its cause", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const store = yield* (yield* Persistence.Persistence).make({ storeId: "users" })
      yield* Effect.forEach(cluster.nodes, (node) => cluster.stop(node))
      expect(yield* Effect.flip(store.get(new GetUser({ id: 1 })))).toMatchObject({
        _tag: "PersistenceError",
        cause: { _tag: "NoMoreServers" }
      })
    }).pipe(Effect.provide(GhostDBPersistence.layerResult().pipe(Layer.provideMerge(TestCluster.layer()))))
  )
})

for (const [name, layer, isSkipped] of [
  ["nodes in memory", inMemory()],
  ["v1 nodes in memory", inMemory("v1")],
  ["nodes over HTTP", observedOverHttp()],
  ...observedOnRedis
] as const) {
  describe.skipIf(isSkipped)(`BackingPersistence: ${name}`, () => {
    withLayer(Layer.provideMerge(GhostDBPersistence.layer(), layer))((it) => {
      const open = (storeId: string) =>
        Effect.flatMap(Persistence.BackingPersistence, (backing) => backing.make(storeId))
      const forever = undefined

      it.effect("keeps values under their store and key", () =>
        Effect.gen(function* () {
          const users = yield* open("users")
          const orders = yield* open("orders")
          expect(yield* users.get("1")).toEqual(undefined)
          yield* users.set("1", { name: "Ada", tags: ["a", null, 1.5] }, forever)
          expect(yield* users.get("1")).toEqual({ name: "Ada", tags: ["a", null, 1.5] })
          expect(yield* (yield* open("users")).get("1")).toEqual({ name: "Ada", tags: ["a", null, 1.5] })
          expect(yield* orders.get("1")).toEqual(undefined)
          yield* users.set("1", { n: 0 }, forever)
          expect(yield* users.get("1")).toEqual({ n: 0 })
          yield* users.remove("1")
          yield* users.remove("1")
          expect(yield* users.get("1")).toEqual(undefined)
        })
      )

      it.effect("a value lives for its TTL, to the millisecond", () =>
        Effect.gen(function* () {
          const store = yield* open("ttl")
          yield* store.set("a", { n: 1 }, Duration.millis(1500))
          yield* store.set("b", { n: 1 }, Duration.zero)
          yield* store.setMany([
            ["c", { n: 1 }, Duration.millis(10)],
            ["d", { n: 1 }, forever]
          ])
          expect(yield* store.get("b")).toEqual(undefined)
          yield* TestClock.adjust("9 millis")
          expect(yield* store.get("c")).toEqual({ n: 1 })
          yield* TestClock.adjust("1 millis")
          expect(yield* store.get("c")).toEqual(undefined)
          yield* TestClock.adjust("1489 millis")
          expect(yield* store.get("a")).toEqual({ n: 1 })
          yield* TestClock.adjust("1 millis")
          expect(yield* store.getMany(["a", "d"])).toEqual([undefined, { n: 1 }])
          yield* TestClock.adjust("365 days")
          expect(yield* store.get("d")).toEqual({ n: 1 })
        })
      )

      it.effect("getMany answers in the order of its keys", () =>
        Effect.gen(function* () {
          const store = yield* open("many")
          expect(yield* store.getMany(["a"])).toEqual([undefined])
          yield* store.setMany(Arr.makeBy(300, (n) => [`k${n}`, { n }, forever] as const))
          const keys = Arr.make("k299", "missing", "k0", "k0", "k7")
          expect(yield* store.getMany(keys)).toEqual([{ n: 299 }, undefined, { n: 0 }, { n: 0 }, { n: 7 }])
        })
      )

      it.effect("clear removes the values of one store, and nothing else", () =>
        Effect.gen(function* () {
          const store = yield* open("cleared")
          const again = yield* open("cleared")
          const other = yield* open("kept")
          yield* GhostDB.put("raw", 1)
          yield* store.set("a", { n: 1 }, forever)
          yield* other.set("a", { n: 2 }, forever)
          yield* again.clear
          yield* again.clear
          expect(yield* store.get("a")).toEqual(undefined)
          expect(yield* other.get("a")).toEqual({ n: 2 })
          expect(yield* GhostDB.get("raw")).toEqual(Option.some(1))
          yield* store.set("b", { n: 3 }, forever)
          expect(yield* store.getMany(["a", "b"])).toEqual([undefined, { n: 3 }])
        })
      )

      it.effect("an invalid key is a PersistenceError", () =>
        Effect.gen(function* () {
          const store = yield* open("refused")
          expect(yield* Effect.flip(store.set("\ud800", { n: 1 }, forever))).toMatchObject({
            message: "GhostDB: set failed"
          })
          expect(yield* Effect.flip(store.get("\ud800"))).toMatchObject({ message: "GhostDB: get failed" })
          expect(yield* Effect.flip(store.getMany(["a", "\ud800"]))).toMatchObject({
            message: "GhostDB: getMany failed"
          })
        })
      )
    })
  })

  describe.skipIf(isSkipped)(`PersistedCache: ${name}`, () => {
    withLayer(Layer.provideMerge(GhostDBPersistence.layerGhostDB({ prefix: "app:" }), layer))((it) => {
      /** Each read has a cache of its own, as in another process. Negative ids are not found. */
      const directory = (storeId: string) => {
        const asked: Array<number> = []
        const lookup = ({ id }: GetUser) =>
          Effect.suspend(() =>
            asked.push(id) && id < 0 ? Effect.fail("none") : Effect.succeed(new User({ id, name: "Ada" }))
          )
        const timeToLive = (exit: Exit.Exit<User, string>) => (Exit.isSuccess(exit) ? "5 seconds" : "1500 millis")
        const cache = PersistedCache.make(lookup, { storeId, timeToLive })
        return {
          asked,
          cache,
          get: (id: number) => Effect.flatMap(cache, (own) => Effect.exit(own.get(new GetUser({ id }))))
        }
      }

      it.effect("failures are persisted too, and each result has its own TTL", () =>
        Effect.gen(function* () {
          const { asked, get } = directory("ttl")
          yield* get(1)
          yield* get(-1)
          yield* TestClock.adjust("1499 millis")
          expect(yield* Effect.flip(yield* get(-1))).toBe("none")
          expect(asked).toEqual([1, -1])
          yield* TestClock.adjust("1 millis")
          yield* get(-1)
          yield* TestClock.adjust("3499 millis")
          yield* get(1)
          expect(asked).toEqual([1, -1, -1])
          yield* TestClock.adjust("1 millis")
          yield* get(1)
          expect(asked).toEqual([1, -1, -1, 1])
        })
      )

      it.effect("looks up again after invalidate, and after the store's clear", () =>
        Effect.gen(function* () {
          const { asked, cache, get } = directory("invalidated")
          yield* Effect.andThen(get(1), get(1))
          yield* (yield* cache).invalidate(new GetUser({ id: 1 }))
          yield* get(1)
          expect(asked).toEqual([1, 1])
          yield* (yield* (yield* Persistence.Persistence).make({ storeId: "invalidated" })).clear
          yield* get(1)
          expect(asked).toEqual([1, 1, 1])
        })
      )
    })
  })
}

describe("BackingPersistence", () => {
  withLayer(Layer.provideMerge(GhostDBPersistence.layer(), inMemory()))((it) => {
    it.effect("an outage is a PersistenceError with the nodes' failures", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const store = yield* Effect.flatMap(Persistence.BackingPersistence, (backing) => backing.make("outage"))
        yield* nodes.stop
        const effects: ReadonlyArray<Effect.Effect<unknown, Persistence.PersistenceError>> = [
          store.get("a"),
          store.getMany(["a"]),
          store.set("a", {}, undefined),
          store.setMany([["a", {}, undefined]]),
          store.remove("a"),
          store.clear
        ]
        for (const effect of effects) {
          expect(yield* Effect.flip(effect)).toMatchObject({ cause: { _tag: "NoMoreServers" } })
        }
        yield* nodes.start
        yield* TestClock.adjust("1 minute")
      })
    )

    it.effect("hostile JSON is returned without keys that would change prototypes", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const store = yield* Effect.flatMap(Persistence.BackingPersistence, (backing) => backing.make("hostile"))
        yield* store.set("a", {}, undefined)
        const space = ReservedKeys.space("Persistence", "", "hostile")
        const stamp = Option.getOrThrow(yield* Effect.flatMap(GhostDB, (db) => db.get(space.generation))) as {
          readonly id: string
        }
        const generation = JSON.stringify(stamp.id)
        yield* nodes.write(
          space.entry("a"),
          `{"generation": ${generation}, "value": {"__proto__": {"admin": true}, "b": 1}, "expiresAt": null}`
        )
        const read = yield* store.get("a")
        expect([Object.keys(Object(read)), Object.getPrototypeOf(read)]).toEqual([["__proto__", "b"], Object.prototype])
        const deep = `${"[".repeat(2000)}${"]".repeat(2000)}`
        yield* nodes.write(space.entry("a"), `{"generation": ${generation}, "value": ${deep}, "expiresAt": null}`)
        expect(yield* store.get("a")).toEqual(undefined)
      })
    )
  })

  it.effect("a read looks up the generation once, however many keys it has", () =>
    Effect.gen(function* () {
      const nodes = yield* Nodes
      const store = yield* Effect.flatMap(GhostDBPersistence.make(), (backing) => backing.make("cost"))
      const keys = Arr.makeBy(20, (i) => `k${i}`)
      // The first one makes it.
      yield* store.get("any")
      const before = yield* nodes.counts
      yield* store.getMany(keys)
      expect((yield* nodes.counts).get - before.get).toBe(21)
    }).pipe(Effect.scoped, Effect.provide(inMemory()))
  )
})
