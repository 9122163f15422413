/**
 * What Effect requires of a `KeyValueStore`, a `PersistedCache` and a persisted resolver, over every kind of client, so
 * that other packages' code works as usual. Effect also counts keys, which GhostDB cannot: see KeyValueStore.test.ts.
 */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Exit, Layer, Option, RequestResolver, Schema } from "effect"
import { KeyValueStore, Persistable, PersistedCache, Persistence } from "effect/persistence"
import { TestClock } from "effect/testing"
import { type GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"
import { embeddedLayer } from "../support/clients.ts"

class User extends Schema.Class<User>("User")({ id: Schema.Number, name: Schema.String }) {}

/** A request for a user. Negative ids do not exist. */
class FindUser extends Persistable.Class<{ payload: { readonly id: number } }>()("FindUser", {
  primaryKey: ({ id }) => `FindUser ${id}`,
  success: User,
  error: Schema.String
}) {}

/** The same as a request that can fail only with persistence errors. */
class LoadUser extends Persistable.Class<{ payload: { readonly id: number } }>()("LoadUser", {
  primaryKey: ({ id }) => `LoadUser ${id}`,
  success: User
}) {}

class Greeting extends Context.Service<Greeting, string>()("Greeting") {}

const ada = (id: number) => new User({ id, name: "Ada" })

const near = (layer: Layer.Layer<GhostDB>) =>
  Layer.provide(
    NearCache.layer({ capacity: 1000, ttl: "10 minutes", absenceTtl: "10 minutes", consistent: false }),
    layer
  )

const clients = {
  "nodes in memory": TestCluster.layer({ nodes: 3 }),
  "v1 nodes": TestCluster.layer({ nodes: 3, dialect: "v1" }),
  "a raft cluster": TestCluster.layer({ dialect: "raft" }),
  "nodes over HTTP": embeddedLayer({ nodes: 3 }),
  "a client that fails open": TestCluster.layer({ nodes: 3, client: { failOpen: true } }),
  "a near cache": near(TestCluster.layer({ nodes: 3 })),
  "a near cache before a client that fails open": near(TestCluster.layer({ nodes: 3, client: { failOpen: true } }))
} satisfies Record<string, Layer.Layer<GhostDB>>

for (const [name, client] of Object.entries<Layer.Layer<GhostDB>>(clients)) {
  describe(`KeyValueStore on ${name}`, () => {
    const withStore = <A, E>(use: (store: KeyValueStore.KeyValueStore) => Effect.Effect<A, E>) =>
      Effect.provide(
        Effect.flatMap(KeyValueStore.KeyValueStore, use),
        Layer.provide(GhostDBKeyValueStore.layer({ prefix: "suite" }), client)
      )

    it.effect("holds the last value set, until it is removed or the store is cleared", () =>
      withStore((store) =>
        Effect.gen(function* () {
          expect(yield* store.get("/a/path")).toBe(undefined)
          yield* store.set("/a/path", "here")
          yield* store.set("/a/path", "there")
          yield* store.set("another", "1")
          expect(yield* store.get("/a/path")).toBe("there")
          yield* store.remove("/a/path")
          expect([yield* store.get("/a/path"), yield* store.has("another")]).toEqual([undefined, true])
          yield* store.clear
          expect(yield* store.has("another")).toBe(false)
          yield* store.set("another", "2")
          yield* store.clearPrefix("")
          expect(yield* store.get("another")).toBe(undefined)
        })
      )
    )

    it.effect("bytes are read as base64, and a string is never mistaken for it", () =>
      withStore((store) =>
        Effect.gen(function* () {
          const bytes = Uint8Array.of(0, 1, 127, 128, 255)
          yield* store.set("bytes", bytes)
          expect([yield* store.get("bytes"), yield* store.getUint8Array("bytes")]).toEqual(["AAF/gP8=", bytes])
          for (const text of ["AAF/gP8=", "grüße 🚀"]) {
            yield* store.set("text", text)
            expect(yield* store.get("text")).toBe(text)
            expect(yield* store.getUint8Array("text")).toEqual(new TextEncoder().encode(text))
          }
        })
      )
    )

    it.effect("modifies existing values only", () =>
      withStore((store) =>
        Effect.gen(function* () {
          expect(yield* store.modify("a", (value) => `${value}b`)).toBe(undefined)
          expect(yield* store.has("a")).toBe(false)
          yield* store.set("a", "a")
          expect([yield* store.modify("a", (value) => `${value}b`), yield* store.get("a")]).toEqual(["ab", "ab"])
          yield* store.set("bytes", Uint8Array.of(1, 2, 255))
          expect(yield* store.modifyUint8Array("bytes", (bytes) => bytes.slice(1))).toEqual(Uint8Array.of(2, 255))
        })
      )
    )

    it.effect("a prefix is part of the key, with and without a schema", () =>
      withStore((store) =>
        Effect.gen(function* () {
          const visits = KeyValueStore.toSchemaStore(
            KeyValueStore.prefix(store, "visits/"),
            Schema.Struct({ who: User, at: Schema.Date })
          )
          yield* visits.set("1", { who: ada(1), at: new Date(0) })
          yield* visits.modify("1", (visit) => ({ ...visit, who: ada(2) }))
          expect(yield* visits.get("1")).toEqual(Option.some({ who: ada(2), at: new Date(0) }))
          expect(yield* store.get("visits/1")).toContain('"name":"Ada"')
        })
      )
    )
  })

  describe(`Persistence on ${name}`, () => {
    const layer = Layer.provide(GhostDBPersistence.layerResult(), client)

    it.effect("a PersistedCache looks up once for all caches of its store", () =>
      Effect.gen(function* () {
        const store = yield* (yield* Persistence.Persistence).make({ storeId: "users" })
        let lookups = 0
        const lookup = ({ id }: FindUser) =>
          Effect.sync(() => {
            lookups++
            return ada(id)
          })
        const make = PersistedCache.make(lookup, { storeId: "users", timeToLive: () => 5000 })
        const [one, two] = [new FindUser({ id: 1 }), new FindUser({ id: 2 })]
        const cache = yield* make
        expect([yield* cache.get(one), yield* cache.get(one), yield* (yield* make).get(one)]).toEqual(
          [1, 1, 1].map(ada)
        )
        expect(yield* store.get(one)).toEqual(Exit.succeed(ada(1)))
        expect(lookups).toBe(1)
        yield* cache.invalidate(one)
        expect(yield* store.get(one)).toBe(undefined)
        expect(yield* cache.get(one)).toEqual(ada(1))
        expect(lookups).toBe(2)
        const results = [Exit.fail("nobody"), Exit.succeed(ada(2))] as const
        // This fiber has missed the key, so without the remove its value would count as a rival of the loaded one.
        yield* store.remove(one)
        yield* store.setMany([
          [one, results[0]],
          [two, results[1]]
        ])
        expect(yield* store.getMany([one, two, new FindUser({ id: 3 })])).toEqual([...results, undefined])
      }).pipe(Effect.provide(layer))
    )

    it.effect("a PersistedCache can use the services of each lookup", () =>
      Effect.gen(function* () {
        const lookup = ({ id }: FindUser) => Effect.map(Greeting, (name) => new User({ id, name }))
        const options = { storeId: "greetings", timeToLive: () => 5000, requireServicesAt: "lookup" } as const
        const cache = yield* PersistedCache.make(lookup, options)
        const get = (id: number, name: string) =>
          Effect.map(Effect.provideService(cache.get(new FindUser({ id })), Greeting, name), (user) => user.name)
        expect([yield* get(1, "hello"), yield* get(2, "hi"), yield* get(1, "hey")]).toEqual(["hello", "hi", "hello"])
      }).pipe(Effect.provide(layer))
    )

    it.effect("a persisted resolver receives requests without a persisted result, or with an expired one", () =>
      Effect.gen(function* () {
        let asked = 0
        const resolver = RequestResolver.make<LoadUser>((entries) =>
          Effect.sync(() => {
            asked += entries.length
            for (const { completeUnsafe, request } of entries) completeUnsafe(Exit.succeed(ada(request.id)))
          })
        )
        const persisted = yield* RequestResolver.persisted(resolver, {
          storeId: "resolved",
          timeToLive: (_, { id }) => (id === 0 ? "1 millis" : "5 seconds")
        })
        const store = yield* (yield* Persistence.Persistence).make({ storeId: "resolved" })
        const requests = [0, 1, 2, 3].map((id) => new LoadUser({ id }))
        const results = Effect.forEach(requests, (request) => Effect.request(request, persisted), {
          concurrency: "unbounded"
        }).pipe(
          // Effect completes a request before its result is persisted.
          Effect.tap(() => Effect.repeat(store.getMany(requests), { until: (exits) => !exits.includes(undefined) }))
        )
        const expected = [0, 1, 2, 3].map(ada)
        expect([yield* results, yield* results, asked]).toEqual([expected, expected, 4])
        yield* TestClock.adjust("1 millis")
        expect([yield* results, asked]).toEqual([expected, 5])
        yield* TestClock.adjust("5 seconds")
        expect([yield* results, asked]).toEqual([expected, 9])
      }).pipe(Effect.provide(layer))
    )
  })
}
