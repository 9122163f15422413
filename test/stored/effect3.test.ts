/** What 0.12.0 stored on Effect 3, read by the schemas that its users write on Effect 4. */
import { assert, describe, it } from "@effect/vitest"
import {
  BigDecimal,
  Cause,
  Chunk,
  DateTime,
  Duration,
  Effect,
  Exit,
  HashMap,
  HashSet,
  Option,
  Redacted,
  Result,
  Schema,
  SchemaTransformation,
  type Scope
} from "effect"
import { KeyValueStore, Persistable, PersistedCache, Persistence } from "effect/persistence"
import { GhostDB, GhostDBMemory, GhostDBTest, type Json } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"
import { inProcess } from "../support/clusters.ts"
import type { AnySchema } from "../support/schemas.ts"
import { type Entry, fixture, nodes, patient, since } from "./places.ts"

const stored: {
  readonly at: number
  readonly values: Readonly<Record<string, Json>>
  readonly keys: Readonly<Record<string, string>>
  readonly entries: Readonly<Record<string, ReadonlyArray<Entry>>>
} = JSON.parse(fixture("0.12.0-1e84336/effect3.json"))

const { Duration: Time, NullishOr, Number: Count, String: Text, Struct, Tuple, Uint8Array: Bytes, UndefinedOr } = Schema
const [time, bytes, day] = [Duration.seconds(3), Uint8Array.of(0, 255), new Date(1_700_000_000_000)]
const unread = Effect.die("the entry was not read")

class Plan extends Schema.Class<Plan>("Plan")({ trial: Time, note: NullishOr(Text) }) {}
const Tree: AnySchema = Struct({ wait: Time, children: Schema.Array(Schema.suspend(() => Tree)) })
const Failures = Schema.Cause(Text, Schema.Defect())
const inMillis = SchemaTransformation.transform({
  decode: ({ time }: { readonly time: Duration.Duration }) => Duration.toMillis(time),
  encode: (millis: number) => ({ time: Duration.millis(millis) })
})

const values: Readonly<Record<string, readonly [AnySchema, unknown]>> = {
  "a Duration": [Schema.Array(Time), [time, Duration.nanos(5n), Duration.infinity, Duration.zero]],
  "an Either": [Schema.Array(Schema.Result(Count, Text)), [Result.succeed(1), Result.fail("no")]],
  bytes: [Tuple([Bytes, Bytes, Bytes, Schema.Uint8ArrayFromHex]), [bytes, new Uint8Array(), bytes, bytes]],
  "a Cause": [
    Schema.Array(Failures),
    [
      Cause.empty,
      Cause.fail("a"),
      Cause.die("b"),
      Cause.interrupt(7),
      Cause.interrupt(),
      Cause.fromReasons(["a", "b", "c"].map((error) => Cause.makeFailReason(error)))
    ]
  ],
  "an Exit": [Schema.Array(Schema.Exit(Time, Time, Schema.Defect())), [Exit.succeed(time), Exit.fail(time)]],
  "an Exit without a value": [Schema.Exit(Schema.Void, Text, Schema.Defect()), Exit.void],
  "a symbol": [Tuple([Schema.Symbol, Schema.PropertyKey]), [Symbol.for("a"), Symbol.for("b")]],
  "undefined in a struct": [
    Struct({
      a: NullishOr(Text),
      b: NullishOr(Text),
      c: UndefinedOr(Text),
      d: Schema.Undefined,
      e: Schema.Unknown,
      f: Schema.optional(Text),
      g: Schema.OptionFromUndefinedOr(Text)
    }),
    { a: undefined, b: null, c: undefined, d: undefined, e: undefined, g: Option.none() }
  ],
  "undefined in an Option": [
    Tuple([Schema.Option(UndefinedOr(Text)), Schema.Option(Struct({ a: NullishOr(Text) }))]),
    [Option.some(undefined), Option.some({ a: undefined })]
  ],
  "optional members": [
    Struct({
      a: Schema.optional(Time),
      b: Schema.optional(Time),
      c: Schema.optionalKey(Time),
      d: Schema.optionalKey(Struct({ a: UndefinedOr(Text) }))
    }),
    { a: time }
  ],
  "a union": [
    Schema.Array(
      Schema.Union([
        Text,
        Schema.TaggedStruct("Wait", { time: Time }),
        Schema.TaggedStruct("Data", { data: Bytes, note: UndefinedOr(Text) }),
        Time,
        Schema.Null
      ])
    ),
    ["a", { _tag: "Wait", time }, { _tag: "Data", data: bytes, note: undefined }, time, null]
  ],
  "a record": [Schema.Record(Text, Time), { a: time }],
  "a tuple with a rest": [Schema.TupleWithRest(Tuple([Text]), [Time, Bytes]), ["a", time, time, bytes]],
  "a class": [Plan, new Plan({ trial: time, note: undefined })],
  "a recursive schema": [Tree, { wait: time, children: [{ wait: time, children: [] }] }],
  collections: [
    Tuple([
      Schema.Option(Time),
      Schema.ReadonlyMap(Text, Time),
      Schema.ReadonlySet(Bytes),
      Schema.HashMap(Time, Time),
      Schema.HashSet(Time),
      Schema.Chunk(Time),
      Schema.Result(Schema.Option(Time), Text)
    ]),
    [
      Option.some(time),
      new Map([["a", time]]),
      new Set([bytes]),
      HashMap.make([time, time]),
      HashSet.make(time),
      Chunk.make(time),
      Result.succeed(Option.some(time))
    ]
  ],
  "a secret": [Schema.Redacted(Bytes), Redacted.make(bytes)],
  "JSON in a string": [Schema.fromJsonString(Schema.toCodecJson(Struct({ time: Time }))), { time }],
  "a transformation": [Struct({ time: Time }).pipe(Schema.decodeTo(Count, inMillis)), 3000],
  "types with the same form": [
    Tuple([
      Schema.Date,
      Schema.Date,
      Schema.DateFromMillis,
      Schema.DateTimeUtc,
      Schema.DateTimeZoned,
      Schema.TimeZone,
      Schema.BigInt,
      Schema.BigInt,
      Schema.BigDecimal,
      Schema.URL,
      Schema.DurationFromMillis,
      Schema.DurationFromNanos,
      Schema.OptionFromNullOr(Text),
      Schema.Defect()
    ]),
    [
      day,
      day,
      day,
      DateTime.makeUnsafe(day),
      DateTime.makeZonedUnsafe(day, { timeZone: "Europe/London" }),
      DateTime.zoneMakeNamedUnsafe("Europe/London"),
      5n,
      5n,
      BigDecimal.make(15n, 1),
      new URL("https://a.example/"),
      time,
      Duration.nanos(5n),
      Option.none(),
      new Error("no")
    ]
  ]
}

describe("a value is read whole", () => {
  it("each that is on record has a test", () => assert.hasAllKeys(values, Object.keys(stored.values)))

  it.effect.each(Object.entries(values))("%s", ([name, [schema, value]]) =>
    Effect.gen(function* () {
      yield* GhostDB.put("old", stored.values[name] ?? null)
      const read = Option.getOrThrow(yield* GhostDB.forSchema(schema, { prefix: "" }).get("old"))
      // The encoded forms show the insides of secrets and of Effect's collections, but not `undefined` beside `null`.
      const encode = Schema.encodeUnknownSync(Schema.toCodecJson(schema))
      if (name.startsWith("undefined") || name === "a class") assert.deepStrictEqual(read, value)
      else assert.deepStrictEqual(encode(read), encode(value))
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("and one that fits neither Effect gives the error of today's schema", () =>
    Effect.gen(function* () {
      yield* GhostDB.put("old", { trial: { _tag: "Millis", millis: "soon" } })
      assert.include((yield* Effect.flip(GhostDB.forSchema(Plan, { prefix: "" }).get("old"))).message, "trial")
    }).pipe(Effect.provide(GhostDBTest))
  )
})

/** A test on nodes that have the entries of this name. */
const on = (name: string, title: string, test: () => Effect.Effect<unknown, unknown, GhostDB | Scope.Scope>) =>
  it.effect(title, () =>
    Effect.gen(function* () {
      const place = yield* since(stored.at, nodes)
      yield* Effect.forEach(stored.entries[name] ?? [], place.write)
      yield* inProcess(yield* place.join)(test())
    })
  )

const fields = { user: Text, idle: Time, theme: Schema.optional(Text) }
const sessionsOf = (schema: AnySchema, options?: { readonly version?: number; readonly onDecodeError?: "fail" }) =>
  GhostDB.store("session", schema, { ...patient, ...options, tags: (_, id) => [`session:${id}`] })
const sessions = sessionsOf(Struct(fields))
const [ann, bob] = [
  { user: "Ann", idle: time, theme: "dark" },
  { user: "Bob", idle: time }
]

describe("under Effect 3's automatic version", () => {
  on("sessions", "a session is read", () =>
    Effect.gen(function* () {
      assert.deepStrictEqual(
        yield* sessions.getSomes(["ann", "bob"]),
        new Map([
          ["ann", ann],
          ["bob", bob]
        ])
      )
      assert.deepStrictEqual(yield* sessions.getOrElse("ann", unread), ann)
    })
  )

  for (const [how, end] of Object.entries<Effect.Effect<unknown, unknown, GhostDB>>({
    delete: sessions.delete("ann"),
    "an expired tag": GhostDB.expireTags(["session:ann"]),
    keepStale: sessions.expire("ann", { keepStale: true }),
    "a put with another schema": sessionsOf(Struct({ ...fields, admin: Text })).put("ann", { ...ann, admin: "no" })
  })) {
    on("sessions", `a session ends by ${how}`, () =>
      Effect.map(Effect.andThen(end, sessions.get("ann")), (found) => assert.deepStrictEqual(found, Option.none()))
    )
  }

  for (const [change, schema] of Object.entries<AnySchema>({
    "a new member": Struct({ ...fields, admin: Schema.Boolean }),
    "a renamed optional member": Struct({ user: Text, idle: Time, look: Schema.optional(Text) }),
    "another type": Struct({ ...fields, idle: Count })
  })) {
    on("sessions", `a schema with ${change} has a miss, even with "fail"`, () =>
      Effect.map(sessionsOf(schema, { onDecodeError: "fail" }).get("ann"), (found) =>
        assert.deepStrictEqual(found, Option.none())
      )
    )
  }

  on("sessions", "a schema with a new optional member reads it, also with a load", () =>
    Effect.gen(function* () {
      const wider = sessionsOf(Struct({ ...fields, email: Schema.optional(Text) }))
      assert.deepStrictEqual(yield* wider.getOrElse("ann", unread), ann)
    })
  )

  on("sessions", "a version that the user has named neither reads it nor is read", () =>
    Effect.gen(function* () {
      assert.deepStrictEqual(yield* sessionsOf(Struct(fields), { version: 2 }).get("ann"), Option.none())
      const fixedOf = (version: 1 | "auto") =>
        GhostDB.store("fixed", Struct(fields), { ...patient, version }).get("ann")
      assert.deepStrictEqual(yield* fixedOf("auto"), Option.none())
      assert.deepStrictEqual(yield* fixedOf(1), Option.some({ user: "Ann", idle: time }))
    })
  )

  on("sessions", "of several versions the oldest is read, since only that one may have been put", () =>
    Effect.map(GhostDB.store("two", Text, patient).get("1"), (found) =>
      assert.deepStrictEqual(found, Option.some("first"))
    )
  )

  on("sessions", "a function's result is loaded again", () =>
    Effect.gen(function* () {
      const nameOf = GhostDB.memoize("name", () => Effect.succeed("loaded"), { ...patient, args: Count, schema: Text })
      assert.strictEqual(yield* nameOf(1), "loaded")
    })
  )
})

on("sessions", "a cached failure is read", () => {
  const store = GhostDB.store("failing", Text, { ...patient, version: 1, failure: { schema: Time, ttl: "1 hour" } })
  return Effect.map(Effect.flip(store.getOrElse("1", unread)), (error) => assert.deepStrictEqual(error, time))
})

class Ask extends Persistable.Class<{ payload: { readonly id: string } }>()("Ask", {
  primaryKey: ({ id }) => id,
  success: Struct({ time: Time, note: NullishOr(Text) }),
  error: Text
}) {}

on("persistence", "the values and failures of a Persistence are read", () =>
  Effect.gen(function* () {
    const asks = [new Ask({ id: "found" }), new Ask({ id: "failed" })]
    const exits = [Exit.succeed({ time, note: undefined }), Exit.fail("no")]
    const store = yield* (yield* Persistence.Persistence).make({ storeId: "asks" })
    assert.deepStrictEqual<unknown>(yield* store.getMany([...asks, new Ask({ id: "none" })]), [...exits, undefined])
    assert.deepStrictEqual<unknown>(yield* Effect.forEach(asks, (ask) => store.get(ask)), exits)
    const cache = yield* PersistedCache.make((_: Ask) => unread, { storeId: "asks", timeToLive: () => "1 hour" })
    assert.strictEqual(yield* Effect.flip(cache.get(new Ask({ id: "failed" }))), "no")
  }).pipe(Effect.provide(GhostDBPersistence.layerGhostDB()))
)

const keys: Readonly<Record<string, readonly [AnySchema, unknown]>> = {
  "a Duration": [Time, time],
  "an Either": [Schema.Result(Count, Text), Result.succeed(1)],
  bytes: [Bytes, bytes],
  "a Cause": [Failures, Cause.fail("a")],
  "a failed Exit": [Schema.Exit(Text, Text, Schema.Defect()), Exit.fail("a")],
  "a symbol": [Schema.Symbol, Symbol.for("a")],
  "a bigint in a struct": [Struct({ user: Schema.BigInt }), { user: 5n }],
  "a bigint in a tuple": [Tuple([Schema.BigInt, Text]), [5n, "a"]]
}

// No process on Effect 4 invalidates such an entry, so it may be old.
it.effect.each(Object.entries(stored.keys))("Effect 3's spelling of a key is never read: %s", ([name, text]) =>
  Effect.gen(function* () {
    const [key, id] = keys[name]!
    yield* GhostDB.put(text, "old")
    assert.deepStrictEqual(yield* GhostDB.forSchema(Text, { prefix: "", key }).get(id), Option.none())
  }).pipe(Effect.provide(GhostDBTest))
)

describe("the upgrade step keeps", () => {
  on("carts", "a value whose key Effect 3 spelled differently", () =>
    Effect.gen(function* () {
      const before = GhostDB.store("cart", Schema.Array(Text), patient)
      const carts = GhostDB.store("cart", Schema.Array(Text), { ...patient, key: Struct({ user: Schema.BigInt }) })
      assert.deepStrictEqual(yield* carts.get({ user: 5n }), Option.none())
      yield* carts.put({ user: 5n }, Option.getOrThrow(yield* before.get('{"user":5}')))
      yield* before.delete('{"user":5}')
      assert.deepStrictEqual(yield* carts.get({ user: 5n }), Option.some(["tea"]))
      assert.deepStrictEqual(yield* GhostDB.get('cart:{"user":5}'), Option.none())
    })
  )

  on("a KeyValueStore", "a value of Effect's own toSchemaStore", () =>
    Effect.gen(function* () {
      const [texts, Trial] = [yield* GhostDBKeyValueStore.make({ prefix: "plans" }), Struct({ trial: Time })]
      const plans = KeyValueStore.toSchemaStore(texts, Trial)
      const json = JSON.parse((yield* texts.get("pro")) ?? "")
      const decoded = Effect.andThen(GhostDB.put("old", json), GhostDB.forSchema(Trial, { prefix: "" }).get("old"))
      yield* plans.set("pro", Option.getOrThrow(yield* Effect.provide(decoded, GhostDBMemory())))
      assert.deepStrictEqual(yield* plans.get("pro"), Option.some({ trial: time }))
    })
  )
})
