/** How long a near cache holds values, and whether its callers share them. */
import { assert, describe, expect, it } from "@effect/vitest"
import { DateTime, Effect, HashMap, Layer, Option, Result, Schema, SchemaGetter } from "effect"
import { GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { isOfJson } from "../../src/cache/codec/ValueKinds.ts"
import { backendOf } from "../../src/core/backend/Service.ts"
import { freeze } from "../../src/core/model/JsonValue.ts"
import * as DecodedSize from "../../src/near/DecodedSize.ts"
import { ownPrefix } from "../redis/observed.ts"
import { isInstalled } from "../redis/programs.ts"
import { shared } from "../redis/shared.ts"
import { inProcess } from "../support/clusters.ts"
import * as TestClock from "../support/TestClock.ts"

const near = (options: { readonly shareValues?: boolean; readonly dialect?: "v1" | "v2" | "raft" } = {}) =>
  NearCache.layer({ capacity: 10, ttl: "1 hour", shareValues: options.shareValues, consistent: false }).pipe(
    Layer.provideMerge(TestCluster.layer({ dialect: options.dialect }))
  )

const hits = Effect.flatMap(NearCache, ({ stats }) => Effect.map(stats, ({ hits }) => hits))

describe("a near cache", () => {
  for (const dialect of ["v1", "v2", "raft"] as const) {
    it.effect(`holds another process's entry only as long as a ${dialect} node does`, () =>
      Effect.gen(function* () {
        yield* inProcess(yield* (yield* TestCluster).client())(
          GhostDB.putMany(
            [
              ["a", 1],
              ["b", 2]
            ],
            { ttl: 3 }
          )
        )
        const both = Effect.all([GhostDB.get("a"), Effect.map(GhostDB.getSomes(["b", "c"]), (all) => [...all])])
        for (const _ of [1, 2]) {
          yield* TestClock.adjust("1 second")
          expect(yield* both).toEqual([Option.some(1), [["b", 2]]])
        }
        expect(yield* hits).toBe(2)
        yield* TestClock.adjust("1 second")
        expect(yield* both).toEqual([Option.none(), []])
      }).pipe(Effect.provide(near({ dialect })))
    )
  }

  it.effect("holds a value that has a member expiresAt of its own", () =>
    Effect.gen(function* () {
      yield* TestClock.adjust("1 hour")
      const tokens = GhostDB.forSchema(Schema.Struct({ expiresAt: Schema.Number }), { prefix: "", ttl: 600 })
      yield* Effect.all([tokens.put("a", { expiresAt: 7200 }), GhostDB.put("b", { absentUntil: 1 })])
      for (const _ of [1, 2]) yield* Effect.all([tokens.get("a"), GhostDB.get("b")])
      expect(yield* hits).toBe(2)
    }).pipe(Effect.provide(near()))
  )

  const Order = Schema.Struct({ at: Schema.DateFromString, items: Schema.Array(Schema.String) })
  const orders = GhostDB.store("order", Order, { ttl: 60, version: 1, tags: ["orders"] })
  const order = { at: new Date(0), items: ["tea"] }
  const readThrice = Effect.all([orders.get("a"), orders.get("a"), orders.getOrElse("a", Effect.never)])

  it.effect("gives each caller a copy by default", () =>
    Effect.gen(function* () {
      const [, second, third] = yield* Effect.andThen(orders.put("a", order), readThrice)
      expect(second).toEqual(Option.some(third))
      expect(Option.getOrThrow(second)).not.toBe(third)
    }).pipe(Effect.provide(near()))
  )

  it.effect("with shareValues gives callers of one store one frozen value, until that is invalidated", () =>
    Effect.gen(function* () {
      const [, second, third] = yield* Effect.andThen(orders.put("a", order), readThrice)
      expect(Option.getOrThrow(second)).toBe(third)
      expect([third, Object.isFrozen(third), Object.isFrozen(third.items)]).toEqual([order, true, true])
      const asText = GhostDB.store("order", Schema.Struct({ at: Schema.String }), { ttl: 60, version: 1 })
      expect(yield* asText.get("a")).toEqual(Option.some({ at: order.at.toISOString() }))
      yield* orders.expireTags(["orders"])
      expect(yield* orders.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(near({ shareValues: true })))
  )

  class Author extends Schema.Class<Author>("Author")({ name: Schema.String, seen: Schema.Date }) {}

  /** Reads a value from memory, lets a caller try to change it, and reads it again. */
  const afterChange = <A>(schema: Schema.Codec<A, unknown>, make: () => A, change: (value: A) => unknown) =>
    Effect.gen(function* () {
      const store = GhostDB.store("shared", schema, { ttl: 60 })
      const read = store.getOrElse("a", Effect.sync(make))
      const held = yield* Effect.andThen(Effect.replicateEffect(read, 2), read)
      const isRefused = Result.isFailure(Result.try(() => change(held)))
      const later = yield* read
      assert.deepStrictEqual(later, make())
      return { isRefused, isShared: later === held }
    }).pipe(Effect.provide(near({ shareValues: true })))

  const epoch = () => new Date(0)
  const author = () => new Author({ name: "Ann", seen: epoch() })

  it.effect.each([
    ["a date", afterChange(Schema.Date, epoch, (date) => date.setUTCFullYear(2000))],
    ["a class", afterChange(Author, author, (one) => Object.assign(one, { name: "Bea" }))],
    ["a date in a class", afterChange(Author, author, ({ seen }) => seen.setTime(1))],
    [
      "a set",
      afterChange(
        Schema.ReadonlySet(Schema.Int),
        () => new Set([1]),
        (set) => set instanceof Set && set.add(2)
      )
    ],
    [
      "a map",
      afterChange(
        Schema.ReadonlyMap(Schema.Int, Schema.Int),
        () => new Map([[1, 1]]),
        (map) => map instanceof Map && map.clear()
      )
    ],
    [
      "an option",
      afterChange(
        Schema.Option(Schema.Date),
        () => Option.some(epoch()),
        Option.map((date) => date.setTime(1))
      )
    ],
    [
      "a hash map",
      afterChange(
        Schema.HashMap(Schema.Int, Author),
        () => HashMap.make([1, author()]),
        HashMap.forEach(({ seen }) => void seen.setTime(1))
      )
    ]
  ] as const)("with shareValues shares %s, which nobody can change", ([, outcome]) =>
    Effect.map(outcome, (found) => expect(found).toEqual({ isRefused: true, isShared: true }))
  )

  it.effect.each([
    [
      "bytes",
      afterChange(
        Schema.Uint8Array,
        () => Uint8Array.of(1),
        (bytes) => bytes.fill(2)
      )
    ],
    [
      "URL",
      afterChange(
        Schema.URL,
        () => new URL("file:///a"),
        (url) => Object.assign(url, { pathname: "/b" })
      )
    ]
  ] as const)("with shareValues gives each caller its own %s", ([, outcome]) =>
    Effect.map(outcome, (found) => expect(found).toEqual({ isRefused: false, isShared: false }))
  )

  // The lists of `Schema.Data` are of this kind: they store their hash in themselves when they are first compared.
  it("with shareValues does not freeze a list that has a class of its own", () => {
    class Row extends Array<number> {}
    const value = { plain: [1], row: Row.of(1) }
    freeze(value, isOfJson)
    expect([value, value.plain, value.row].map(Object.isFrozen)).toEqual([true, true, false])
  })
})

describe("the bytes of a shared value", () => {
  const length = 1000

  /** Reads a list of numbers, each of which decodes to an item, until it is in memory. */
  const hold = (decode: (number: number) => unknown, maxBytes = 1_000_000) =>
    Effect.gen(function* () {
      const Item = Schema.Number.pipe(
        Schema.decodeTo(Schema.Unknown, {
          decode: SchemaGetter.transform(decode),
          encode: SchemaGetter.transform(() => 1)
        })
      )
      const store = GhostDB.store("list", Schema.Array(Item), { ttl: 60 })
      const read = store.getOrElse("a", Effect.succeed(Array.from({ length }, () => decode(1))))
      yield* Effect.repeat(read, { times: 3 })
      const first = yield* read
      const isShared = first === (yield* read)
      return { isShared, perItem: Math.floor((yield* (yield* NearCache).bytes) / length) }
    }).pipe(
      Effect.provide(
        Layer.provide(
          NearCache.layer({ capacity: 10, ttl: 60, maxBytes, shareValues: true, consistent: false }),
          TestCluster.layer()
        )
      )
    )

  const items: Record<string, (number: number) => unknown> = {
    Date: (number) => new Date(number),
    DateTime: (number) => DateTime.makeUnsafe(1.7e12 + number),
    "Date in an Option": (number) => Option.some(new Date(number)),
    Map: (number) => new Map([[number, number]])
  }
  for (const [name, decode] of Object.entries(items))
    it.effect(`count each ${name} that a number decodes to`, () =>
      Effect.gen(function* () {
        const { isShared, perItem } = yield* hold(decode)
        expect(isShared).toBe(true)
        expect(perItem).toBeGreaterThan(60)
      })
    )

  it("include the content of bytes", () => expect(DecodedSize.of([new Uint8Array(100)], 16)).toBeGreaterThan(160))

  it.effect("are those of its JSON for plain data", () =>
    Effect.map(hold(Number), (held) => expect(held).toEqual({ isShared: true, perItem: 16 }))
  )

  it.effect("may not fit, and then only its JSON is held", () =>
    Effect.map(
      hold((number) => new Date(number), 50_000),
      (held) => expect(held).toEqual({ isShared: false, perItem: 16 })
    )
  )
})

describe.skipIf(!isInstalled)("Redis", () => {
  it.live("says how long an entry has left", () =>
    Effect.gen(function* () {
      const [port] = yield* shared("server")
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}`, prefix: ownPrefix() })
      yield* Effect.all([db.put("timed", 1, 600), db.put("lasting", 1)])
      const [timed, lasting] = yield* Effect.forEach(["timed", "lasting"], (key) =>
        backendOf(db).get(key, { withTimeLeft: true })
      )
      expect(timed?._tag === "Hit" && Math.round((timed.timeLeft ?? 0) / 200_000)).toBe(3)
      expect(lasting).toMatchObject({ _tag: "Hit", value: 1, timeLeft: undefined })
    })
  )
})
