/** What a store with the automatic version reads after a deploy has changed its schema. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import type { AnySchema } from "../../support/schemas.ts"

const storeOf = (fields: Record<string, AnySchema>) => GhostDB.store("s", Schema.Struct(fields), { ttl: "1 hour" })
const [user, theme] = [Schema.String, Schema.optional(Schema.String)]
const [before, after] = [storeOf({ user }), storeOf({ user, theme })]
const [ann, bob] = [{ user: "ann" }, { user: "bob" }]

const test = (name: string, body: () => Effect.gen.Return<void, unknown, GhostDB>) =>
  it.effect(name, () => Effect.provide(Effect.gen(body), GhostDBTest))

const reads: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  get: Effect.map(after.get("a"), Option.getOrUndefined),
  request: Effect.map(after.request("a"), Option.getOrUndefined),
  getSomes: Effect.map(after.getSomes(["a"]), (found) => found.get("a")),
  getOrElse: after.getOrElse("a", Effect.succeed(bob)),
  getOrElseMany: Effect.map(
    after.getOrElseMany(["a"], () => Effect.succeed({ a: bob })),
    (found) => found.get("a")
  )
}

describe.each(Object.entries(reads))("with a new optional field, %s", (_, read) => {
  test("reads a written value", function* () {
    yield* before.put("a", ann)
    assert.deepStrictEqual(yield* read, ann)
  })

  test("does not read a loaded value", function* () {
    yield* before.getOrElse("a", Effect.succeed(ann))
    assert.notDeepEqual(yield* read, ann)
  })
})

test("a written value that would lose a field is a miss, and stays", function* () {
  const dark = { ...ann, theme: "dark" }
  yield* after.put("a", dark)
  assert.deepStrictEqual(yield* before.get("a"), Option.none())
  assert.strictEqual(yield* before.add("a", bob), "NOT_STORED")
  assert.deepStrictEqual(yield* after.get("a"), Option.some(dark))
})

test("add does not take the key of a written value, but that of a loaded one", function* () {
  yield* Effect.all([before.add("a", ann), before.getOrElse("b", Effect.succeed(ann))])
  assert.deepStrictEqual([yield* after.add("a", bob), yield* after.add("b", bob)], ["NOT_STORED", "STORED"])
})

test("the loads of other schemas do not crowd out a written value", function* () {
  yield* before.put("a", ann)
  for (const name of ["a", "b", "c", "d"])
    yield* storeOf({ [name]: user }).getOrElse("a", Effect.succeed({ [name]: "" }))
  assert.deepStrictEqual(yield* after.get("a"), Option.some(ann))
})

describe.each([
  ["this release", {}],
  ["release 0.12.0", { writtenAt: undefined }]
])("a value that %s has put", (_, unmarked) => {
  const Stored = Schema.Struct({ versions: Schema.Record(Schema.String, Schema.Record(Schema.String, Schema.Json)) })
  /** Puts Ann, and adds the loads of two other schemas as release 0.12.0 does, without the mark of a load. */
  const besideOldLoads = Effect.gen(function* () {
    yield* before.put("a", ann)
    const { versions } = yield* Schema.decodeUnknownEffect(Stored)(Option.getOrThrow(yield* GhostDB.get("s:a")))
    const ranked = Object.entries(versions).map(([name, entry]) => [name, { ...entry, ...unmarked, rank: 2 }])
    const loads = { aaaaaa: { value: bob, expiresAt: null }, zzzzzz: { value: bob, expiresAt: null, rank: 1 } }
    yield* GhostDB.put("s:a", { failure: null, expiresAt: 0, versions: { ...loads, ...Object.fromEntries(ranked) } })
  })

  test("is not hidden by the loads of release 0.12.0, and add does not take its key", function* () {
    yield* besideOldLoads
    assert.deepStrictEqual([yield* after.add("a", bob), yield* after.get("a")], ["NOT_STORED", Option.some(ann)])
  })

  test("is not crowded out by them", function* () {
    yield* besideOldLoads
    for (const name of ["b", "c"]) yield* storeOf({ [name]: user }).getOrElse("a", Effect.succeed({ [name]: "" }))
    assert.deepStrictEqual(yield* after.get("a"), Option.some(ann))
  })
})
