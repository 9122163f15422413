/** An entry that does not decode, in the stores whose default is to keep it. */
import { describe, expect } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { test } from "../../support/logged.ts"

const schema = Schema.Number
const load = Effect.succeed(1)
const loader = (keys: ReadonlyArray<string>) => Effect.succeed(keys.map((key) => [key, 1] as const))

type Options = { readonly onDecodeError?: "fail" | "miss" }
type Read = (options: Options) => Effect.Effect<unknown, unknown, GhostDB>

const reads: Readonly<Record<string, readonly [key: string, read: Read]>> = {
  getOrElse: ["k", (options) => GhostDB.forSchema(schema, { ...options, prefix: "" }).getOrElse("k", load)],
  "getOrElse with a lock": [
    "k",
    (options) => GhostDB.forSchema(schema, { ...options, prefix: "", lock: true }).getOrElse("k", load)
  ],
  "getOrElse with exact expiry": [
    "k",
    (options) => GhostDB.forSchema(schema, { ...options, prefix: "", expiry: "exact" }).getOrElse("k", load)
  ],
  getOrElseMany: [
    "k",
    (options) =>
      Effect.map(GhostDB.forSchema(schema, { ...options, prefix: "" }).getOrElseMany(["k", "other"], loader), (all) =>
        all.get("k")
      )
  ]
}

describe.each(Object.entries(reads))("%s", (_, [key, read]) => {
  test("gives the load's result each time, and leaves the entry", () =>
    Effect.gen(function* () {
      yield* GhostDB.put(key, "another program's")
      expect([yield* read({}), yield* read({})]).toEqual([1, 1])
      expect(yield* Effect.all([read({}), read({})], { concurrency: 2 })).toEqual([1, 1])
      yield* GhostDB.awaitIdle
      expect(yield* GhostDB.get(key)).toEqual(Option.some("another program's"))
    }))

  test('fails with "fail", and replaces the entry with "miss"', () =>
    Effect.gen(function* () {
      yield* GhostDB.put(key, "another program's")
      expect(yield* Effect.flip(read({ onDecodeError: "fail" }))).toMatchObject({ _tag: "SchemaError" })
      expect([yield* read({ onDecodeError: "miss" }), yield* read({ onDecodeError: "fail" })]).toEqual([1, 1])
    }))
})

test("a get fails, since it has no load", () =>
  Effect.gen(function* () {
    yield* GhostDB.put("k", "another program's")
    expect(yield* Effect.flip(GhostDB.forSchema(schema, { prefix: "" }).get("k"))).toMatchObject({
      _tag: "SchemaError"
    })
  }))
