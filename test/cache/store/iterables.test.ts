/** An effect that was given an iterable does the same each time that it runs, as when it is retried. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { defectOf } from "../../support/exits.ts"

const store = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", tags: (_, key) => [`${key}`] })

const keys = ["a", "b"]

/** Gives a list in a form that can be read only once. */
type Once = <A>(items: ReadonlyArray<A>) => Iterable<A>

const forms: Readonly<Record<string, Once>> = {
  "an iterator": (items) => new Set(items).keys(),
  "a generator": function* (items) {
    yield* items
  },
  "a view of an iterator": (items) => {
    const source = items.values()
    return {
      *[Symbol.iterator]() {
        yield* source
      }
    }
  }
}

const entries = keys.map((key) => [key, 1] as const)

const commands: Readonly<
  Record<string, (once: Once) => Effect.Effect<ReadonlyMap<string, unknown>, unknown, GhostDB>>
> = {
  getMany: (once) => GhostDB.getMany(once(keys)),
  getSomes: (once) => GhostDB.getSomes(once(keys)),
  putMany: (once) => GhostDB.putMany(once(entries)),
  addMany: (once) => GhostDB.addMany(once(entries)),
  deleteMany: (once) => GhostDB.deleteMany(once(keys)),
  "a store's getMany": (once) => store.getMany(once(keys)),
  "a store's getSomes": (once) => store.getSomes(once(keys)),
  "a store's putMany": (once) => store.putMany(once(entries)),
  "a store's addMany": (once) => store.addMany(once(entries)),
  "a store's deleteMany": (once) => store.deleteMany(once(keys)),
  getOrElseMany: (once) => store.getOrElseMany(once(keys), () => Effect.succeed(entries))
}

for (const [form, once] of Object.entries(forms)) {
  describe(`with ${form}`, () => {
    for (const [name, make] of Object.entries(commands)) {
      it.effect(`${name} answers for all keys in each run`, () =>
        Effect.gen(function* () {
          const command = make(once)
          for (const _ of [1, 2, 3]) {
            yield* store.putMany(entries)
            expect([...(yield* command).keys()]).toEqual(keys)
          }
        }).pipe(Effect.provide(GhostDBTest))
      )
    }

    it.effect("expireTags expires the tags in each run", () =>
      Effect.gen(function* () {
        for (const expire of [GhostDB.expireTags(once(keys)), store.expireTags(once(keys))]) {
          for (const _ of [1, 2]) {
            yield* Effect.andThen(store.putMany(entries), expire)
            expect((yield* store.getSomes(keys)).size).toBe(0)
          }
        }
      }).pipe(Effect.provide(GhostDBTest))
    )

    it.effect("dependsOn gives its tags to each load", () =>
      Effect.gen(function* () {
        const load = Effect.as(GhostDB.dependsOn(once(keys)), 1)
        for (const tag of keys) {
          yield* store.getOrElse("page", load)
          yield* GhostDB.expireTags(tag)
          expect(yield* store.get("page")).toEqual(Option.none())
        }
      }).pipe(Effect.provide(GhostDBTest))
    )
  })
}

it.effect("a collection is read anew in each run", () =>
  Effect.gen(function* () {
    const changed = new Set<string>()
    const view = { [Symbol.iterator]: () => changed.values() }
    const both = Effect.all([GhostDB.deleteMany(changed), GhostDB.deleteMany(view)])
    for (const now of [["a"], ["b", "c"], []]) {
      changed.clear()
      for (const key of now) changed.add(key)
      expect((yield* both).map((results) => [...results.keys()])).toEqual([now, now])
    }
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("an iterable that refuses a second reading serves one run", () =>
  Effect.gen(function* () {
    const readings = [keys.values()]
    const stream = { [Symbol.iterator]: () => Option.getOrThrow(Option.fromNullishOr(readings.pop())) }
    expect([...(yield* GhostDB.deleteMany(stream)).keys()]).toEqual(keys)
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("a generator that throws halfway is a defect of each run", () =>
  Effect.gen(function* () {
    function* tags() {
      yield "a"
      throw new Error("no more tags")
    }
    const expire = GhostDB.expireTags(tags())
    for (const _ of [1, 2]) expect(defectOf(yield* Effect.exit(expire))).toContain("no more tags")
  }).pipe(Effect.provide(GhostDBTest))
)
