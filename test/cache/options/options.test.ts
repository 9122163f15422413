/** Each option of a store is checked, and so are the arguments of what is built on stores. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Equal, Option, Schema } from "effect"
import { GhostDB, GhostDBTest, type StoreOptions } from "effect-ghostdb"
import { all } from "../../support/cache.ts"
import { defectOf } from "../../support/exits.ts"
import * as TestClock from "../../support/TestClock.ts"

const { Number: schema } = Schema

/** A wrong value of each option. The compiler asks for that of a new one, and the test fails until it is read. */
const wrong: Record<Exclude<keyof StoreOptions<never, "fail", "exact">, "onOutage" | "onDecodeError">, unknown> = {
  prefix: 1,
  name: "",
  key: "number",
  expiry: "never",
  clearable: true,
  transactional: "no",
  version: true,
  ttl: "soon",
  jitter: 2,
  timeout: 5,
  lock: null,
  staleFor: 5,
  refreshAhead: "1s",
  failure: {},
  absenceTtl: "soon",
  inheritTags: "yes",
  maxReloads: 0,
  reloadBackoff: "5s",
  tags: "a",
  extraTags: "a",
  namespace: "acme",
  readTimeout: 500,
  audit: true
}

it.each(Object.entries(wrong))("a wrong %s is refused by name", (name, value) => {
  expect(() => GhostDB.forSchema(schema, { prefix: "", expiry: "exact", [name]: value })).toThrow(
    new RegExp(`: .*${name}`, "i")
  )
})

describe("untyped code gets a defect that says why", () => {
  const plain = GhostDB.forSchema(schema, { prefix: "" })
  const exact = GhostDB.forSchema(schema, { prefix: "", expiry: "exact" })
  const [one, args] = [() => Effect.succeed(1), Schema.Tuple([Schema.Int])]
  const cached = (options: object) => GhostDB.memoize("f", one, { schema, args, ttl: 60, ...options })
  const cases: Record<string, () => Effect.Effect<unknown, unknown, GhostDB>> = {
    "tags: only a store with expiry": () => plain.put("a", 1, { tags: ["a"] } as never),
    "absenceTtl: only a store with expiry": () => plain.getOrElse("a", one(), { absenceTtl: 1 } as never),
    "keepStale: only a store with expiry": () => plain.expire("a", { keepStale: true } as never),
    "its options are ttl, tags, extraTags: not tag": () => exact.put("a", 1, { tag: "a" } as never),
    "the only option of ending entries": () => GhostDB.expireTags(["a"], { stale: true } as never),
    "it is not made with clearable": () => exact.expireAll({ keepStale: true }),
    "a loader of rows is": () => exact.getOrElseMany(["a"], { rows: one } as never),
    "refresh takes an effect": () => exact.refresh("a", one as never),
    "needs a prefix of its own": () => cached({ prefix: "" })(1),
    "args is the Schema of its argument": () => cached({ args: undefined })(1),
    "a key does not fit its schema": () => cached({}).delete(1.5),
    "must encode it as JSON": () => cached({ args: Schema.Tuple([Schema.Unknown]) }).delete(new Map() as never)
  }
  for (const [message, call] of Object.entries(cases)) {
    it.effect(message, () =>
      Effect.map(Effect.exit(Effect.provide(Effect.suspend(call), GhostDBTest)), (exit) => {
        expect(defectOf(exit)).toContain(message)
      })
    )
  }
})

it.effect("a load function that uses its argument as a string or number gets the key, not the previous value", () =>
  Effect.gen(function* () {
    const store = GhostDB.forSchema(Schema.String, { prefix: "p:", ttl: 1, expiry: "exact" })
    const read = store.getOrElse("7", (key) => Effect.succeed(`/users/${key}/${Number(key) + 1}`))
    const later = TestClock.adjust("1 second")
    expect(yield* Effect.all([read, Effect.andThen(later, read)])).toEqual(["/users/7/8", "/users/7/8"])
    yield* later
    const same = yield* store.getOrElse("7", (old) => Effect.succeed(`${Equal.equals(old, Option.some("/users/7/8"))}`))
    expect(same).toBe("true")
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("the index of Effect.forEach is neither an argument nor an option", () =>
  Effect.gen(function* () {
    let runs = 0
    const count = GhostDB.memoize("f", () => Effect.sync(() => ++runs), {
      schema,
      args: Schema.Tuple([Schema.String]),
      ttl: 60,
      tags: (_, [tag]) => [tag]
    })
    expect(yield* Effect.forEach(["a", "a"], count)).toEqual([1, 1])
    yield* Effect.forEach([["b"], ["a"]], GhostDB.expireTags)
    expect(yield* count("a")).toBe(2)
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("statistics group prefixes beyond the first 100 as other, and count each caller of a shared lookup", () =>
  Effect.gen(function* () {
    for (let user = 0; user < 110; user++) {
      yield* GhostDB.forSchema(schema, { prefix: `of:${user}:` }).getOrElse("a", Effect.succeed(1))
    }
    const read = GhostDB.forSchema(schema, { prefix: "", name: "chosen" }).getOrElse("a", Effect.succeed(1))
    for (let round = 0; round < 2; round++) yield* Effect.all([read, read, read], all)
    expect((yield* GhostDB.storeStats).slice(99)).toMatchObject([
      { store: "of:99", loads: 1 },
      { store: "other", loads: 10 },
      { store: "chosen", hits: 3, misses: 3, loads: 1 }
    ])
  }).pipe(Effect.provide(GhostDBTest))
)
