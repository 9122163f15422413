/** Writers and readers have the same limit of nesting, so that a value which is stored is a hit. */
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as ClearableEntries from "../../../src/adapters/ClearableEntries.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { recorder } from "../../support/recorder.ts"

const nested = (levels: number) => JSON.parse(`${"[".repeat(levels)}${"]".repeat(levels)}`)

const quiet = Layer.provideMerge(GhostDBTest, recorder().layer)

type Nested = ReadonlyArray<Nested>
const Nested: Schema.Codec<Nested> = Schema.Array(Schema.suspend(() => Nested))

it.effect.each([
  ["a store of any value", GhostDB.store("any", Schema.Any, { ttl: "1 hour" })],
  ["a store with a recursive schema", GhostDB.store("nested", Nested, { ttl: "1 hour" })],
  ["a store without an envelope", GhostDB.forSchema(Schema.Any, { prefix: "" })]
] as const)("%s stores and reads 512 levels, and refuses 513", ([, store]) =>
  Effect.gen(function* () {
    expect(yield* store.put("key", nested(512))).toBe("STORED")
    expect(Option.isSome(yield* store.get("key"))).toBe(true)
    expect((yield* Effect.flip(store.put("key", nested(513)))).message).toContain("nesting of more than 512 levels")
  }).pipe(Effect.provide(quiet))
)

it.effect("an adapter reports each value that it could not read back", () =>
  Effect.gen(function* () {
    const entries = ClearableEntries.make(yield* GhostDB, ReservedKeys.space("Persistence", "app", "store"))
    for (const levels of [511, 512, 513]) {
      const unstored = yield* entries.set("key", nested(levels), 60_000)
      const isHit = Option.isSome(yield* entries.get("key"))
      expect([levels, unstored === undefined, isHit]).toEqual([levels, levels < 512, levels < 512])
    }
  }).pipe(Effect.provide(quiet))
)

it.effect("a reader refuses deep JSON only if its schema would follow it or pass it on", () =>
  Effect.gen(function* () {
    yield* GhostDB.put("key", { id: 1, deep: { part: nested(600) } })
    const read = (deep: Schema.Struct.Fields) => {
      const schema = Schema.Struct({ id: Schema.Number, ...deep }) as Schema.Codec<Schema.Json>
      return Effect.catch(GhostDB.forSchema(schema, { prefix: "" }).get("key"), ({ message }) =>
        Effect.succeed(message)
      )
    }
    expect(yield* read({})).toEqual(Option.some({ id: 1 }))
    for (const deep of [Schema.Any, Schema.Json, Schema.Struct({}), Schema.Record(Schema.String, Nested)])
      expect(yield* read({ deep })).toContain("nested more than 512 levels")
  }).pipe(Effect.provide(quiet))
)
