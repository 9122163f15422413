/** What is specific to a `KeyValueStore` on a cache. effect-suites.test.ts has Effect's requirements for every store. */
import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import { Duration, Effect, Fiber, Latch, Layer, Option, Schema } from "effect"
import { KeyValueStore } from "effect/persistence"
import { GhostDB } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import { observedOnRedis } from "../redis/observed.ts"
import { settle } from "../support/cache.ts"
import { anotherProcess, inMemory, inProcess, Nodes, observedOverHttp } from "../support/clusters.ts"
import * as TestClock from "../support/TestClock.ts"

class User extends Schema.Class<User>("User")({ name: Schema.String, age: Schema.Number, born: Schema.Date }) {}

const bytes = Uint8Array.from({ length: 256 }, (_, i) => i)

const space = (prefix: string) => ReservedKeys.space("KeyValueStore", prefix)
const generationOf = (prefix: string) =>
  Effect.map(
    Effect.flatMap(GhostDB, (db) => db.get(space(prefix).generation)),
    (stamp) => (Option.getOrThrow(stamp) as { id: string }).id
  )

let count = 0
/** A store that no other test uses. */
const fresh = Effect.suspend(() => GhostDBKeyValueStore.make({ prefix: `store ${count++}` }))

for (const [name, layer, isSkipped] of [
  ["nodes in memory", inMemory()],
  ["v1 nodes in memory", inMemory("v1")],
  ["nodes over HTTP", observedOverHttp()],
  ...observedOnRedis
] as const) {
  describe.skipIf(isSkipped)(`KeyValueStore: ${name}`, () => {
    withLayer(layer)((it) => {
      it.effect("refuses what is neither text nor bytes, from untyped code", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          for (const value of [5, null, undefined, { a: 1 }, [1, 2]]) {
            const set: Effect.Effect<void, KeyValueStore.KeyValueStoreError> = Reflect.apply(store.set, store, [
              "a",
              value
            ])
            expect((yield* Effect.flip(set)).message).toContain("a value is a string or a Uint8Array, not ")
          }
          expect(yield* store.get("a")).toEqual(undefined)
        })
      )

      it.effect("returns a string as it was set, until it is removed", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          expect(yield* store.get("/a/b")).toEqual(undefined)
          expect(yield* store.has("/a/b")).toBe(false)
          for (const value of ["text", "", '{"json": true}', "aGVsbG8=", "😀 <&>\u2028"]) {
            yield* store.set("/a/b", value)
            expect(yield* store.get("/a/b")).toEqual(value)
            expect(yield* store.getUint8Array("/a/b")).toEqual(new TextEncoder().encode(value))
          }
          expect(yield* store.has("/a/b")).toBe(true)
          yield* store.remove("/a/b")
          yield* store.remove("/a/b")
          expect(yield* store.get("/a/b")).toEqual(undefined)
          expect(yield* store.getUint8Array("/a/b")).toEqual(undefined)
        })
      )

      it.effect("returns bytes as they were set, or as a string in base64", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          for (const value of [bytes, new Uint8Array(), bytes.slice(3, 7)]) {
            yield* store.set("bytes", value)
            expect(yield* store.getUint8Array("bytes")).toEqual(value)
            expect(yield* store.get("bytes")).toEqual(Buffer.from(value).toString("base64"))
          }
        })
      )

      it.effect("accepts any key, and none collides with the store's own", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          const keys = ["", "generation", "#generation", ":", "a:b", "__proto__", "#lock"]
          yield* Effect.forEach(keys, (key) => store.set(key, `value of ${key}`))
          expect(yield* Effect.forEach(keys, store.get)).toEqual(keys.map((key) => `value of ${key}`))
        })
      )

      it.effect("modify changes an existing value, and does nothing without one", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          expect(yield* store.modify("a", (value) => `${value}!`)).toEqual(undefined)
          expect(yield* store.has("a")).toBe(false)
          yield* store.set("a", "hello")
          expect(yield* store.modify("a", (value) => `${value}!`)).toEqual("hello!")
          expect(yield* store.get("a")).toEqual("hello!")
          yield* store.set("b", bytes)
          expect(yield* store.modifyUint8Array("b", (value) => value.slice(0, 2))).toEqual(bytes.slice(0, 2))
          expect(yield* store.getUint8Array("b")).toEqual(bytes.slice(0, 2))
          expect(yield* store.modifyUint8Array("c", (value) => value)).toEqual(undefined)
        })
      )

      it.effect("clear removes the values of this store, in all processes, and nothing else", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          const other = yield* fresh
          yield* GhostDB.put("not in a store", 1)
          yield* other.set("a", "other")
          yield* store.clear
          yield* store.set("a", "1")
          yield* store.set("b", bytes)
          yield* store.clear
          expect(yield* Effect.forEach(["a", "b"], store.get)).toEqual([undefined, undefined])
          expect(yield* other.get("a")).toEqual("other")
          expect(yield* GhostDB.get("not in a store")).toEqual(Option.some(1))
          yield* store.set("a", "2")
          expect(yield* Effect.forEach(["a", "b"], store.get)).toEqual(["2", undefined])
          // Two callers that use a cleared store at the same time agree on its new generation.
          yield* store.clear
          yield* Effect.forEach(["a", "b", "c"], (key) => store.set(key, key), { concurrency: "unbounded" })
          expect(yield* Effect.forEach(["a", "b", "c"], store.get)).toEqual(["a", "b", "c"])
        })
      )

      it.effect("does not list keys", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          for (const [method, effect] of Object.entries<Effect.Effect<unknown, KeyValueStore.KeyValueStoreError>>({
            size: store.size,
            isEmpty: store.isEmpty,
            keys: store.keys,
            clearPrefix: store.clearPrefix("a")
          })) {
            expect(yield* Effect.flip(effect)).toMatchObject({ _tag: "KeyValueStoreError", method })
          }
        })
      )

      it.effect("a SchemaStore on it encodes and decodes", () =>
        Effect.gen(function* () {
          const store = KeyValueStore.toSchemaStore(yield* fresh, User)
          const ada = new User({ name: "Ada", age: 36, born: new Date("1815-12-10") })
          expect(yield* store.get("ada")).toEqual(Option.none())
          yield* store.set("ada", ada)
          expect(yield* store.get("ada")).toEqual(Option.some(ada))
          const older = new User({ ...ada, age: 37 })
          expect(yield* store.modify("ada", () => older)).toEqual(Option.some(older))
          expect(yield* store.get("ada")).toEqual(Option.some(older))
          expect(yield* store.has("ada")).toBe(true)
          yield* store.remove("ada")
          expect(yield* store.has("ada")).toBe(false)
        })
      )

      it.effect("a prefix on it is part of the key", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          const prefixed = KeyValueStore.prefix(store, "prefix/")
          yield* prefixed.set("a", "1")
          expect(yield* prefixed.modify("a", (value) => `${value}2`)).toEqual("12")
          expect(yield* prefixed.has("a")).toBe(true)
          expect(yield* store.get("prefix/a")).toEqual("12")
          const users = KeyValueStore.toSchemaStore(KeyValueStore.prefix(store, "user/"), Schema.Number)
          yield* users.set("1", 7)
          expect(yield* store.get("user/1")).toEqual("7")
        })
      )

      it.effect("values live for the store's TTL, exactly", () =>
        Effect.gen(function* () {
          const store = yield* GhostDBKeyValueStore.make({ prefix: "ttl", ttl: Duration.millis(1500) })
          yield* store.set("a", "1")
          yield* TestClock.adjust("1499 millis")
          expect(yield* store.has("a")).toBe(true)
          yield* TestClock.adjust("1 millis")
          expect(yield* store.has("a")).toBe(false)
        })
      )

      it.effect("an invalid key and an oversized value are errors", () =>
        Effect.gen(function* () {
          const store = yield* fresh
          for (const [method, effect] of Object.entries<Effect.Effect<unknown, KeyValueStore.KeyValueStoreError>>({
            get: store.get("\ud800"),
            set: store.set("\ud800", "1"),
            remove: store.remove("\ud800")
          })) {
            expect(yield* Effect.flip(effect)).toMatchObject({ _tag: "KeyValueStoreError", method })
          }
          expect(yield* Effect.flip(store.set("large", "x".repeat(5 * 1024 * 1024)))).toMatchObject({
            _tag: "KeyValueStoreError",
            key: "large",
            method: "set"
          })
          expect(yield* Effect.flip(store.set("a", "\ud800"))).toMatchObject({ method: "set", key: "a" })
          expect(yield* store.get("large")).toEqual(undefined)
        })
      )
    })
  })
}

describe("KeyValueStore: interference", () => {
  withLayer(inMemory())((it) => {
    it.effect("processes share the store of a prefix; a set during another's clear is lost", () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        let gate = Effect.void
        const slow = inProcess(
          anotherProcess(db, (command, _, effect) => (command === "put" ? Effect.andThen(gate, effect) : effect))
        )
        const store = yield* GhostDBKeyValueStore.make({ prefix: "shared" })
        const same = yield* slow(GhostDBKeyValueStore.make({ prefix: "shared" }))
        yield* store.set("a", "1")
        expect(yield* same.get("a")).toEqual("1")
        const latch = yield* Latch.make(false)
        gate = latch.await
        const set = yield* Effect.forkChild(same.set("b", "2"))
        yield* settle
        yield* store.clear
        yield* store.set("c", "3")
        yield* latch.open
        yield* Fiber.join(set)
        expect(yield* Effect.forEach(["a", "b", "c"], store.get)).toEqual([undefined, undefined, "3"])
      })
    )

    it.effect("evicting its generation empties it, and revives nothing", () =>
      Effect.gen(function* () {
        const store = yield* GhostDBKeyValueStore.make({ prefix: "evicted" })
        yield* store.set("a", "1")
        yield* store.set("b", "2")
        yield* Effect.flatMap(GhostDB, (db) => db.delete(space("evicted").generation))
        expect(yield* store.get("a")).toEqual(undefined)
        yield* store.set("a", "3")
        expect(yield* Effect.forEach(["a", "b"], store.get)).toEqual(["3", undefined])
        // An invalid generation is replaced.
        yield* Effect.flatMap(GhostDB, (db) => db.put(space("evicted").generation, { not: "a generation" }))
        expect(yield* store.get("a")).toEqual(undefined)
        yield* store.set("a", "4")
        expect(yield* store.get("a")).toEqual("4")
      })
    )

    it.effect("a value in another format counts as missing; a broken entry is an error", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const store = yield* GhostDBKeyValueStore.make({ prefix: "foreign" })
        yield* store.set("a", "1")
        const generation = JSON.stringify(yield* generationOf("foreign"))
        for (const json of [
          "1",
          "null",
          '"text"',
          '{"value": "text"}',
          `{"generation": ${generation}, "value": "x"}`
        ]) {
          yield* nodes.write(space("foreign").entry("a"), json)
          expect(yield* store.get("a")).toEqual(undefined)
        }
        for (const value of ["1", '{"base64": 1}', "null", "[]"]) {
          yield* nodes.write(
            space("foreign").entry("a"),
            `{"generation": ${generation}, "value": ${value}, "expiresAt": null}`
          )
          expect(yield* Effect.flip(store.get("a"))).toMatchObject({
            message: expect.stringContaining("neither a string nor base64")
          })
        }
        yield* nodes.write(
          space("foreign").entry("a"),
          `{"generation": ${generation}, "value": {"base64": "?"}, "expiresAt": null}`
        )
        expect(yield* Effect.flip(store.getUint8Array("a"))).toMatchObject({
          message: expect.stringContaining("neither a string nor base64")
        })
      })
    )

    it.effect("an outage is an error with the nodes' failures", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const store = yield* fresh
        yield* nodes.stop
        for (const [method, effect] of Object.entries<Effect.Effect<unknown, KeyValueStore.KeyValueStoreError>>({
          get: store.get("a"),
          set: store.set("a", "1"),
          remove: store.remove("a"),
          clear: store.clear
        })) {
          const error = yield* Effect.flip(effect)
          expect(error).toMatchObject({ _tag: "KeyValueStoreError", method })
          expect(error.cause).toMatchObject({ _tag: "NoMoreServers" })
        }
        yield* nodes.start
        yield* TestClock.adjust("1 minute")
      })
    )
  })

  it.effect("the layer provides the store as a service", () =>
    Effect.gen(function* () {
      const store = yield* KeyValueStore.KeyValueStore
      yield* store.set("a", "1")
      expect(yield* Effect.flatMap(GhostDB, (db) => db.get(space("layer").entry("a")))).toMatchObject(
        Option.some({ value: "1", expiresAt: null })
      )
    }).pipe(Effect.provide(Layer.provideMerge(GhostDBKeyValueStore.layer({ prefix: "layer" }), inMemory())))
  )
})
