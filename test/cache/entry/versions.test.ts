/** Values of several schemas under one key. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, GhostDBTest, TestCluster } from "effect-ghostdb"
import * as SchemaKey from "../../../src/cache/codec/SchemaKey.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"

const of = (version: string | number, ttl = -1) =>
  GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", version, ttl })

const schemas = () => {
  const tree = <A, I>(leaf: Schema.Codec<A, I>) => {
    const branch = Schema.Struct({ leaf: Schema.suspend(() => leaf) })
    return Schema.Struct({ branch: Schema.suspend(() => branch) })
  }
  const user = <A, I>(id: Schema.Codec<A, I>) => Schema.Class<object>("User")({ id })
  return [
    Schema.Struct({ a: Schema.String, b: Schema.Number }),
    Schema.Struct({ a: Schema.Number, b: Schema.String }),
    Schema.Struct({ a: Schema.String, c: Schema.Number }),
    Schema.Struct({ a: Schema.String, b: Schema.optional(Schema.Number) }),
    Schema.Struct({ a: Schema.String, b: Schema.Int }),
    Schema.Struct({ a: Schema.String, b: Schema.NumberFromString }),
    Schema.Literals(["a", "b"]),
    Schema.Literals(["a", "c"]),
    tree(Schema.String),
    tree(Schema.Number),
    user(Schema.String),
    user(Schema.Number)
  ]
}

it("auto tells schemas apart, and is the same for one that is made again and has been used", () => {
  const versions = schemas().map(({ ast }) => SchemaKey.version(ast))
  expect(new Set(versions).size).toBe(versions.length)
  const used = schemas()
  for (const schema of used) Schema.decodeUnknownOption(schema as Schema.Codec<unknown>)({ branch: { leaf: 1 }, id: 1 })
  expect(used.map(({ ast }) => SchemaKey.version(ast))).toEqual(versions)
})

it.effect("a key keeps the three versions that were loaded last", () =>
  Effect.gen(function* () {
    const versions = [9, "__proto__", 1, "constructor", 5]
    for (const version of versions) yield* of(version).getOrElse("a", Effect.succeed(1))
    const found = yield* Effect.forEach(versions, (version) => of(version).get("a"))
    expect(found.map(Option.isSome)).toEqual([false, false, true, true, true])
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("each version lives for its own TTL, and a plain value is a miss", () =>
  Effect.gen(function* () {
    yield* GhostDB.put("a", "plain")
    yield* of(1, 600).getOrElse("a", Effect.succeed(1))
    yield* of(2, 1).getOrElse("a", Effect.succeed(2))
    yield* TestClock.adjust("5 minutes")
    expect([yield* of(1).get("a"), yield* of(2).get("a")]).toEqual([Option.some(1), Option.none()])
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a load brings back no other version that was deleted just after its lookup", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const other = yield* (yield* TestCluster).client()
    yield* of(1).put("a", 1)
    const deleteOnce = yield* Effect.cached(other.delete("a"))
    const overtaken = inProcess({ ...db, get: (key) => Effect.tap(db.get(key), () => deleteOnce) })
    yield* overtaken(of(2).getOrElse("a", Effect.succeed(2)))
    expect([yield* of(1).get("a"), yield* of(2).get("a")]).toEqual([Option.none(), Option.some(2)])
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("auto waits for the first call, since a suspended schema may be declared after its store", () => {
  const author = Schema.suspend((): Schema.Codec<{ readonly name: string }> => Author)
  const options = { prefix: "", key: Schema.NullOr(author), expiry: "exact", version: "auto" } as const
  const posts = GhostDB.forSchema(Schema.Struct({ author: Schema.NullOr(author) }), options)
  const Author = Schema.Struct({ name: Schema.String })
  const post = { author: { name: "Ann" } }
  return Effect.gen(function* () {
    yield* posts.put(post.author, post)
    expect(yield* posts.get(post.author)).toEqual(Option.some(post))
  }).pipe(Effect.provide(GhostDBTest))
})

it.effect("a store with the default expiry goes on working while a deploy gives it a version", () =>
  Effect.gen(function* () {
    const before = GhostDB.forSchema(Schema.Unknown as Schema.Codec<number>, { prefix: "", ttl: 60 })
    yield* of("auto").getOrElse("a", Effect.succeed(1))
    expect(yield* before.get("a")).toEqual(Option.none())
    expect(yield* before.getOrElse("a", Effect.succeed(2))).toBe(2)
    expect(yield* before.get("a")).toEqual(Option.some(2))
    expect(yield* of("auto").getOrElse("a", Effect.succeed(3))).toBe(3)
    yield* before.delete("a")
    expect(yield* of("auto").get("a")).toEqual(Option.none())
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a value that is too large beside the other versions is stored without them", () =>
  Effect.gen(function* () {
    const texts = (version: number) =>
      GhostDB.forSchema(Schema.String, { prefix: "", expiry: "exact", version, ttl: 60 })
    for (const version of [1, 2]) {
      const values = { small: "x", large: "x".repeat(6000) }
      yield* texts(version).getOrElseMany(["small", "large"], () => Effect.succeed(values))
    }
    const keys = (version: number) => Effect.map(texts(version).getSomes(["small", "large"]), (all) => [...all.keys()])
    expect([yield* keys(1), yield* keys(2)]).toEqual([["small"], ["small", "large"]])
  }).pipe(Effect.provide(TestCluster.layer({ client: { maxRequestBytes: 10_000 } })))
)
