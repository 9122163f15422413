/** Effects that look up the key that they are loaded for: to wait for their own result would never end. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { all, settle } from "../../support/cache.ts"
import { inMemory } from "../../support/clusters.ts"

const load = Effect.succeed(1)

for (const [name, options] of [
  ["a plain store", {}],
  ["a lock", { lock: true }],
  ["a timeout", { timeout: { hard: "10 seconds" } }],
  ["exact expiry", { expiry: "exact", clearable: true, refreshAhead: true }]
] as const) {
  describe(`getOrElse within getOrElse: ${name}`, () => {
    const outer = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, ...options })
    const inner = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 30, ...options })
    const many = (effect: Effect.Effect<number, unknown, GhostDB>) =>
      Effect.map(
        outer.getOrElseMany(["key", "other"], (keys) =>
          Effect.map(effect, (n) => keys.map((key) => [key, n] as const))
        ),
        (values) => values.get("key")
      )
    for (const [what, nested] of [
      ["the same key", outer.getOrElse("key", outer.getOrElse("key", load))],
      ["the same key of another store", outer.getOrElse("key", inner.getOrElse("key", load))],
      ["a key of a loader", many(inner.getOrElse("key", load))],
      [
        "a loader of the key",
        outer.getOrElse(
          "key",
          Effect.map(many(load), (n) => n ?? 0)
        )
      ],
      [
        "the same key, in a fiber of its own",
        outer.getOrElse("key", Effect.timeout(inner.getOrElse("key", load), 1e6))
      ],
      ["the same key, by way of another", outer.getOrElse("key", outer.getOrElse("b", inner.getOrElse("key", load)))]
    ] satisfies ReadonlyArray<readonly [string, Effect.Effect<unknown, unknown, GhostDB>]>) {
      it.effect(what, () =>
        Effect.gen(function* () {
          // The callers beside it get the value, too.
          expect(yield* Effect.all([nested, nested, outer.getOrElse("key", load)], all)).toEqual([1, 1, 1])
          expect(yield* outer.get("key")).toEqual(Option.some(1))
        }).pipe(Effect.provide(inMemory()))
      )
    }
  })
}

describe("effects that look up other keys do not wait for each other", () => {
  for (const [name, options] of [
    ["a plain store", {}],
    ["a lock", { lock: true }],
    ["a timeout", { timeout: { hard: "10 seconds" } }]
  ] as const) {
    it.effect(name, () =>
      Effect.gen(function* () {
        /** The path of a folder, which begins with that of its parent. */
        const paths = GhostDB.forSchema(Schema.String, { prefix: "path:", ttl: 60, ...options })
        const load = (id: number): Effect.Effect<string, unknown, GhostDB> =>
          Effect.andThen(
            settle,
            id === 0 ? Effect.succeed("0") : Effect.map(path(id - 1), (parent) => `${parent}/${id}`)
          )
        const path = (id: number) => paths.getOrElse(`${id}`, load(id))
        const some = (...ids: ReadonlyArray<number>) =>
          paths.getOrElseMany(ids.map(String), (keys) =>
            Effect.forEach(keys, (key) => Effect.map(load(Number(key)), (value) => [key, value] as const), all)
          )
        // The first loads 1 and 3 together and needs 2, the second loads 2 and needs 1.
        const [odd, two, even] = yield* Effect.all([some(1, 3), path(2), some(0, 4, 2)], all)
        expect([...odd.values(), two, ...even.values()]).toEqual(["0/1", "0/1/2/3", "0/1/2", "0", "0/1/2/3/4", "0/1/2"])
      }).pipe(Effect.provide(inMemory()))
    )
  }
})
