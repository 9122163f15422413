import { assert, describe, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import * as EntryFormat from "../../../src/cache/entry/EntryFormat.ts"
import { GhostDB, GhostDBTest } from "../../../src/index.ts"

const options = { ttl: "1 hour", staleFor: "1 hour" } as const
const store = GhostDB.store("s", Schema.String, options)
const value = Effect.succeed("v")
const rows = (keys: ReadonlyArray<string>) => Effect.succeed(new Map(keys.map((key) => [key, "v"])))

const holdsWritten = Effect.map(GhostDB.get("s:a"), (json) => EntryFormat.holdsWritten(Option.getOrThrow(json)))

type Ways = Record<string, Effect.Effect<unknown, unknown, GhostDB>>

const loads: Ways = {
  getOrElse: store.getOrElse("a", value),
  getOrElseMany: store.getOrElseMany(["a"], rows),
  refresh: store.refresh("a", value),
  "a store without a version": GhostDB.forSchema(Schema.String, { prefix: "s:", expiry: "exact" }).getOrElse("a", value)
}

const writes: Ways = {
  put: store.put("a", "v"),
  add: store.add("a", "v"),
  putMany: store.putMany([["a", "v"]]),
  "a put over a loaded value": Effect.andThen(store.getOrElse("a", value), store.put("a", "v")),
  "a plain put": GhostDB.put("s:a", "v"),
  "a put, and then a load of another version": Effect.andThen(
    store.put("a", "v"),
    GhostDB.store("s", Schema.Number, options).getOrElse("a", Effect.succeed(1))
  )
}

describe.each([
  ["loaded", loads, false],
  ["written", writes, true]
] as const)("an entry counts as %s", (_, ways, isWritten) => {
  it.effect.each(Object.entries(ways))("after %s", ([, way]) =>
    Effect.gen(function* () {
      yield* way
      assert.strictEqual(yield* holdsWritten, isWritten)
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("after keepStale has rewritten it", () =>
    Effect.gen(function* () {
      yield* isWritten ? store.put("a", "v") : store.getOrElse("a", value)
      yield* store.expire("a", { keepStale: true })
      assert.strictEqual(yield* holdsWritten, isWritten)
    }).pipe(Effect.provide(GhostDBTest))
  )
})

it.effect("the plain JSON of forSchema has no mark", () =>
  Effect.gen(function* () {
    yield* GhostDB.forSchema(Schema.String, { prefix: "s:" }).getOrElse("a", value)
    assert.deepStrictEqual(yield* GhostDB.get("s:a"), Option.some("v"))
  }).pipe(Effect.provide(GhostDBTest))
)
