/** Keys have the same text exactly when they are equal, and the text shows no secret. */
import { createHash } from "node:crypto"
import { describe, expect, it } from "@effect/vitest"
import { Effect, HashMap, HashSet, Option, Redacted, Request, Schema } from "effect"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import * as StoreKeys from "../../../src/cache/keys/StoreKeys.ts"
import * as Sha256 from "../../../src/core/model/Sha256.ts"
import * as Random from "../../lab/simulation/Random.ts"
import { defectOf } from "../../support/exits.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import {
  type AnySchema,
  hashMapOf,
  hashSetOf,
  mapOf,
  paged,
  redacted,
  setOf,
  withOptional
} from "../../support/schemas.ts"
import { seeds } from "../../support/seeds.ts"

/** A value. Equal values have the same name, and `build` makes a new one each time, in any of its orders and forms. */
interface Sample {
  readonly name: string
  readonly build: () => unknown
}

interface Kind {
  readonly schema: AnySchema
  readonly sample: () => Sample
}

const kindOf = (random: Random.Random, depth: number): Kind => {
  const shuffled = <A>(items: ReadonlyArray<A>) =>
    items
      .map((item) => ({ item, place: random.next() }))
      .sort((one, other) => one.place - other.place)
      .map(({ item }) => item)
  const among = <A>(schema: unknown, values: ReadonlyArray<A>, build = (value: A): unknown => value): Kind => ({
    schema: schema as AnySchema,
    sample: () => {
      const at = random.int(0, values.length - 1)
      return { name: String(at), build: () => build(values[at]!) }
    }
  })
  const joined = (parts: ReadonlyArray<Sample>, build: (values: Array<unknown>) => unknown): Sample => ({
    name: `(${parts.map(({ name }) => name).join()})`,
    build: () => build(parts.map((part) => part.build()))
  })
  const some = ({ sample }: Kind) => Array.from({ length: random.int(0, 3) }, sample)
  const distinct = (kind: Kind) =>
    [...new Map(some(kind).map((one) => [one.name, one])).values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  const leaves = [
    // "Aa" and "BB" collide in many hash functions.
    () => among(Schema.String, ["", "7", "null", '","', "Aa", "BB"]),
    () => among(Schema.Number, [0, 7, 10, -1.5]),
    () => among(Schema.NullOr(Schema.Boolean), [true, false, null]),
    () => among(Schema.Union([Schema.String, Schema.Number]), [7, "7", "a"]),
    () => among(Schema.DateFromString, [0, 1, 1e12], (time) => new Date(time)),
    () => among(redacted(Schema.String), ["hunter2", "hunter3"], (text) => Redacted.make(text))
  ]
  if (depth === 0) return random.pick(leaves)()
  const [a, b] = [kindOf(random, depth - 1), kindOf(random, random.int(0, depth - 1))]
  const kind = (schema: unknown, sample: () => Sample): Kind => ({ schema: schema as AnySchema, sample })
  const both = (build: (values: Array<unknown>) => unknown) => () => joined([a.sample(), b.sample()], build)
  const items = (build: (items: Array<unknown>) => unknown) => () => joined(distinct(a), (all) => build(shuffled(all)))
  const pairs = (build: (pairs: Array<[unknown, unknown]>) => unknown) => () =>
    joined(
      distinct(b).map((key) => joined([key, a.sample()], (pair) => pair)),
      (all) => build(shuffled(all as Array<[unknown, unknown]>))
    )
  const maybe = (absent: () => unknown, present: (value: unknown) => unknown) => () =>
    random.chance(0.3) ? joined([], absent) : joined([a.sample()], ([value]) => present(value))
  const struct = ([x, y]: Array<unknown>) => (random.chance(0.5) ? { x, y } : { y, x })
  return random.pick<() => Kind>([
    () => kind(Schema.Struct({ x: a.schema, y: b.schema }), both(struct)),
    () => kind(Schema.Tuple([a.schema, b.schema]), both(Array.from)),
    () => kind(Schema.Array(a.schema), () => joined(some(a), Array.from)),
    () =>
      kind(
        setOf(a.schema),
        items((all) => new Set(all))
      ),
    () => kind(hashSetOf(a.schema), items(HashSet.fromIterable)),
    () =>
      kind(
        mapOf(b.schema, a.schema),
        pairs((all) => new Map(all))
      ),
    () => kind(hashMapOf(b.schema, a.schema), pairs(HashMap.fromIterable)),
    () => kind(Schema.Option(a.schema), maybe(Option.none, Option.some)),
    () =>
      kind(
        Schema.Struct({ page: Schema.optional(Schema.Tuple([a.schema])) }),
        maybe(
          () => random.pick([{}, { page: undefined }]),
          (page) => ({ page: [page] })
        )
      ),
    () => kind(redacted(a.schema), () => joined([a.sample()], ([secret]) => Redacted.make(secret))),
    () => {
      class Pair extends Schema.Class<Pair>("Pair")({ x: a.schema, y: b.schema }) {}
      return kind(
        Pair,
        both(([x, y]) => new Pair({ x, y }))
      )
    }
  ])()
}

it("generated arguments have the same key exactly when they are equal", () => {
  for (const seed of seeds(150)) {
    const random = Random.make(seed, "keys")
    const [first, second] = [kindOf(random, random.int(0, 3)), kindOf(random, random.int(0, 1))]
    const fix = StoreKeys.make("f:", withOptional(first.schema, second.schema))
    const [keys, names] = [new Map<string, string>(), new Map<string, string>()]
    for (let count = 0; count < 8; count++) {
      const [one, other] = [first.sample(), random.chance(0.5) ? second.sample() : undefined]
      const name = `${one.name};${other?.name}`
      for (const isShort of [true, false]) {
        const { id, key } = fix(isShort && !other ? [one.build()] : [one.build(), other?.build()])
        expect(key, `seed ${seed}: equal arguments`).toBe(keys.get(name) ?? key)
        expect(name, `seed ${seed}: different arguments`).toBe(names.get(key) ?? name)
        expect(fix(id).key, `seed ${seed}: the copy`).toBe(key)
        expect(key, `seed ${seed}`).not.toContain("hunter")
        keys.set(name, key)
        names.set(key, name)
      }
    }
  }
})

/** A cached function that returns its arguments, after how many runs it has had. */
const counting = (args: AnySchema) => {
  let runs = 0
  const f = (...given: Array<unknown>) => Effect.sync(() => `${++runs}: ${given.map(String).join()}`)
  return GhostDB.memoize("f", f, {
    args: args as Schema.Codec<Array<unknown>, unknown>,
    schema: Schema.String,
    ttl: 60
  })
}

describe("an optional argument", () => {
  it.effect("that is undefined is the same as none, and may be followed by another", () =>
    Effect.gen(function* () {
      const f = counting(withOptional(Schema.String, Schema.String, Schema.Number))
      const calls = [f("a"), f("a", undefined), f("a", undefined, undefined), f("a", undefined, 3)]
      expect(yield* Effect.all(calls)).toEqual(["1: a", "1: a", "1: a", "2: a,undefined,3"])
      expect(yield* f.delete("a", undefined)).toBe("REMOVED")
      expect(yield* f("a")).toBe("3: a")
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("may be undefined as a member too, but a required argument may not", () =>
    Effect.gen(function* () {
      const f = counting(Schema.Tuple([paged(Schema.Number)]))
      expect(yield* f({ page: undefined })).toBe(yield* f({}))
      expect(defectOf(yield* Effect.exit(f.delete(undefined)))).toContain("does not fit its schema")
    }).pipe(Effect.provide(GhostDBTest))
  )
})

describe("a Set", () => {
  const fix = StoreKeys.make("f:", Schema.Tuple([setOf(Schema.String), Schema.Unknown]) as AnySchema)

  it("is sorted in the key alone: not in the copy, and not in the caller's lists", () => {
    const list = ["d", "c"]
    const { id, key } = fix([new Set(["b", "a"]), list])
    expect(key).toBe('f:[["a","b"],["d","c"]]')
    expect([[...(id as [Set<string>])[0]], list]).toEqual([
      ["b", "a"],
      ["d", "c"]
    ])
  })

  it("that is in order keeps the key that it had", () => {
    expect(fix([new Set(["a", "b"]), null])).toMatchObject({ key: 'f:[["a","b"],null]' })
  })
})

it("a HashSet of structs inside an Option has one key, although its order differs from one copy to the next", () => {
  const fix = StoreKeys.make("", Schema.Option(hashSetOf(Schema.Struct({ id: Schema.Number }))) as AnySchema)
  const keyOf = (ids: ReadonlyArray<number>) => fix(Option.some(HashSet.fromIterable(ids.map((id) => ({ id }))))).key
  expect(keyOf([6, 5, 4, 3, 2, 1])).toBe(keyOf([1, 2, 3, 4, 5, 6]))
})

describe("a secret", () => {
  it.effect("reaches the function, but not its errors", () =>
    Effect.gen(function* () {
      const options = {
        args: Schema.Tuple([Schema.Redacted(Schema.String)]),
        schema: Schema.Number,
        prefix: "f:",
        ttl: 60
      }
      const f = GhostDB.memoize("f", (token) => Effect.succeed(Number(Redacted.value(token))), options)
      expect(yield* f(Redacted.make("12"))).toBe(12)
      // NaN cannot be stored, and the warning names the key.
      const log = recorder()
      yield* Effect.provide(f(Redacted.make("hunter2")), log.layer)
      expect(JSON.stringify(log.lines)).toContain("the key sha256:")
      expect(JSON.stringify(log.lines)).not.toContain("hunter2")
    }).pipe(Effect.provide(GhostDBTest))
  )

  it("is stored under the SHA-256 of the whole key, a format that must not change", () => {
    const digest = createHash("sha256").update('f:["a",1]').digest("hex")
    const fix = StoreKeys.make("f:", Schema.Tuple([redacted(Schema.String), Schema.Number]) as AnySchema)
    expect(fix([Redacted.make("a"), 1]).key).toBe(`f:{sha256:${digest}}`)
  })

  it("is hashed as Node.js does it, at every length around the ends of blocks", () => {
    for (let length = 0; length < 200; length++) {
      const text = `${"x".repeat(length)}${length % 3 === 0 ? "" : "é😀"}`
      expect(Sha256.hex(text)).toBe(createHash("sha256").update(text).digest("hex"))
    }
  })
})

it.effect("a cached resolver merges equal struct keys, and a bad key fails only its own request", () =>
  Effect.gen(function* () {
    class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: number; readonly nth: number }, string, never> {}
    const asked: Array<number> = []
    const source = Requests.makeBatched((requests: ReadonlyArray<NameOf>) => {
      asked.push(...requests.map(({ id }) => id))
      return Effect.forEach(requests, (request) => Requests.succeed(request, `user ${request.id}`), { discard: true })
    })
    const store = GhostDB.forSchema(Schema.String, { prefix: "", key: Schema.Struct({ id: Schema.Int }), ttl: 60 })
    const resolver = Resolver.cached(source, { store, key: ({ id }) => ({ id }) })
    const nameOf = (id: number, nth: number) =>
      Effect.catchDefect(Effect.request(new NameOf({ id, nth }), resolver), () => Effect.succeed("refused"))
    const names = yield* Effect.forEach([1, 2, 1, 0.5, 2], nameOf, { concurrency: "unbounded" })
    expect(names).toEqual(["user 1", "user 2", "user 1", "refused", "user 2"])
    expect(asked).toEqual([1, 2])
  }).pipe(Effect.provide(GhostDBTest))
)
