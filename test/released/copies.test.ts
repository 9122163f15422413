/**
 * A process with two copies of the package on one client: that of a release, and the current sources. They are to each other as two
 * processes.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Request, Schema } from "effect"
import type { GhostDB } from "effect-ghostdb"
import { all, settle } from "../support/cache.ts"
import * as Requests from "../support/Requests.ts"
import { codeSince, isSince, load, type Release, releases, runsCodeOf, sources } from "./releases.ts"

const storeOf = ({ GhostDB }: Release) =>
  GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, expiry: "exact", tags: ["n"], clearable: true })

class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: number }, string, never> {}

const onEitherClient = (await codeSince(releases[0])).flatMap(({ name, release }) => [
  { name: `${name}, on its client`, before: release, client: release },
  ...(isSince("0.1.0-450521b", name)
    ? [{ name: `${name}, on the sources' client`, before: release, client: sources }]
    : [])
])

describe.each(onEitherClient)("the sources beside $name", ({ before, client }) => {
  const [one, other] = [storeOf(before), storeOf(sources)]

  for (const [who, mine, theirs] of [
    ["the release", one, other],
    ["the sources", other, one]
  ] as const) {
    it.effect(`both copies see the writes and invalidations of ${who}`, () =>
      Effect.gen(function* () {
        yield* mine.put("a", 1)
        expect(yield* theirs.getOrElse("a", Effect.succeed(100))).toEqual(1)
        yield* mine.put("a", 2)
        expect([yield* mine.get("a"), yield* theirs.get("a")]).toEqual([Option.some(2), Option.some(2)])
        yield* mine.delete("a")
        expect(yield* theirs.get("a")).toEqual(Option.none())
        expect(yield* theirs.getOrElse("a", Effect.succeed(3))).toEqual(3)
        yield* mine.clear
        expect([yield* mine.get("a"), yield* theirs.get("a")]).toEqual([Option.none(), Option.none()])
      }).pipe(Effect.provide(client.GhostDBTest))
    )
  }

  it.effect("both load a value at the same time", () =>
    Effect.gen(function* () {
      const lookups = [one, other, one, other].map((store) => store.getOrElse("a", Effect.as(settle, 7)))
      expect(yield* Effect.all(lookups, all)).toEqual([7, 7, 7, 7])
      const many = [one, other].map((store) =>
        store.getOrElseMany(["a", "b"], (keys) => Effect.succeed(keys.map((key) => [key, 7])))
      )
      for (const found of yield* Effect.all(many, all)) expect([...found.values()]).toEqual([7, 7])
      yield* before.GhostDB.expireTags(["n"])
      expect(yield* other.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(client.GhostDBTest))
  )
})

it.effect.each(await codeSince("0.1.0-450521b"))(
  "a load of the sources, on their client, replaces nothing that $name writes meanwhile",
  ({ release: before }) =>
    Effect.gen(function* () {
      const [one, other] = [storeOf(before), storeOf(sources)]
      yield* other.getOrElse("a", Effect.as(one.put("a", 200), 100))
      expect([yield* one.get("a"), yield* other.get("a")]).toEqual([Option.some(200), Option.some(200)])
    }).pipe(Effect.provide(sources.GhostDBTest))
)

if (runsCodeOf("0.1.0-450521b")) {
  const released = await load("0.1.0-450521b")

  it.effect("0.1.0-450521b takes absences, versions and stale entries for misses, and its writes end them", () =>
    Effect.gen(function* () {
      const options = {
        prefix: "n:",
        ttl: 60,
        expiry: "exact",
        tags: ["n"],
        failure: { schema: Schema.Null, ttl: 60 }
      } as const
      const old = released.GhostDB.forSchema(Schema.Number, options)
      const own = sources.GhostDB.forSchema(Schema.Number, { ...options, absenceTtl: 60 })
      const versioned = sources.GhostDB.forSchema(Schema.String, { ...options, version: "auto" })
      const writes: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
        own.getOrElseMany(["a"], () => Effect.succeed([])),
        versioned.put("a", "new"),
        own.expire("a", { keepStale: true }),
        own.expireTags("n", { keepStale: true })
      ]
      for (const [at, write] of writes.entries()) {
        yield* write
        expect(yield* old.getOrElse("a", Effect.succeed(at))).toBe(at)
      }
      yield* versioned.getOrElse("a", Effect.succeed("new"))
      expect([yield* old.get("a"), yield* versioned.get("a")]).toEqual([Option.some(3), Option.some("new")])
      yield* old.put("a", 5)
      expect(yield* versioned.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(sources.GhostDBTest))
  )
}

const withFunctions = (await codeSince("0.1.0-7e3bb5f")).flatMap(({ name, release }) => [
  { name: `${name}, on its client`, release, client: release },
  { name: `${name}, on the sources' client`, release, client: sources }
])

describe.each(withFunctions)("functions and resolvers beside $name", ({ client, release }) => {
  for (const [who, mine, theirs] of [
    ["the release", release, sources],
    ["the sources", sources, release]
  ] as const) {
    it.effect(`both copies see a refresh or delete of a function's result by ${who}`, () =>
      Effect.gen(function* () {
        const returning = ({ GhostDB }: Release, result: number) =>
          GhostDB.cachedFunction(() => Effect.succeed(result), {
            args: Schema.Tuple([Schema.Struct({ id: Schema.Number })]),
            schema: Schema.Number,
            prefix: "f:"
          })
        expect(yield* returning(theirs, 1)({ id: 7 })).toBe(1)
        yield* returning(mine, 2).refresh({ id: 7 })
        expect(yield* returning(theirs, 100)({ id: 7 })).toBe(2)
        yield* returning(mine, 100).delete({ id: 7 })
        expect(yield* returning(theirs, 3)({ id: 7 })).toBe(3)
      }).pipe(Effect.provide(client.GhostDBTest))
    )

    it.effect(`a resolver of ${who} uses a bound store of the other copy`, () =>
      Effect.gen(function* () {
        const store = yield* theirs.GhostDB.forSchema(Schema.String, { prefix: "name:", key: Schema.Number }).bound
        const source = Requests.fromFunction(({ id }: NameOf) => `user ${id}`)
        const resolver = mine.Resolver.cached(source, { store, key: ({ id }) => id })
        yield* store.put(1, "Ann")
        const names = Effect.forEach([1, 2], (id) => Effect.request(new NameOf({ id }), resolver), {
          concurrency: "unbounded"
        })
        expect(yield* names).toEqual(["Ann", "user 2"])
        expect(yield* store.get(2)).toEqual(Option.some("user 2"))
      }).pipe(Effect.provide(client.GhostDBTest))
    )
  }
})

const withTransactions = (await codeSince("0.2.0-8f2ed6e")).flatMap(({ name, release }) => [
  { name: `${name} within the sources`, outer: sources, inner: release },
  { name: `the sources within ${name}`, outer: release, inner: sources }
])

describe.each(withTransactions)("a transaction of $name", ({ inner, outer }) => {
  it.effect("leaves its removals to the outer one", () =>
    Effect.gen(function* () {
      const [one, other] = [storeOf(inner), storeOf(outer)]
      const stored = Effect.map(outer.Transactions.outside(other.getSomes(["a", "b"])), ({ size }) => size)
      yield* Effect.all([one.put("a", 1), one.put("b", 2)])
      const nested = inner.Transactions.around(Effect.all([one.delete("a"), other.delete("b")]))
      expect(yield* outer.Transactions.around(Effect.andThen(nested, stored))).toBe(2)
      expect(yield* stored).toBe(0)
    }).pipe(Effect.provide(outer.GhostDBTest))
  )
})

const withReloads = (await codeSince("0.2.0-8f2ed6e")).flatMap(({ name, release }) => [
  { name: `the sources on ${name}'s client`, own: sources, client: release },
  ...(isSince("0.3.0-7b125c3", name) ? [{ name: `${name} on the sources' client`, own: release, client: sources }] : [])
])

it.effect.each(withReloads)("awaitIdle waits for a reload of $name", ({ client, own }) =>
  Effect.gen(function* () {
    const store = own.GhostDB.forSchema(Schema.Number, { expiry: "exact", staleFor: "1 hour" })
    yield* Effect.andThen(store.put("a", 1), store.expire("a", { keepStale: true }))
    expect(yield* store.getOrElse("a", Effect.as(settle, 2))).toBe(1)
    yield* own.GhostDB.awaitIdle
    expect(yield* store.get("a")).toEqual(Option.some(2))
  }).pipe(Effect.provide(client.GhostDBTest))
)

const withNamespaces = (await codeSince("0.4.0-65f182a")).flatMap(({ name, release }) => [
  { name: `${name} within the sources`, outer: sources, inner: release },
  { name: `the sources within ${name}`, outer: release, inner: sources }
])

describe.each(withNamespaces)("a store of $name", ({ inner, outer }) => {
  const named = ({ GhostDB }: Release) =>
    GhostDB.store("n", Schema.Number, { ttl: 60, tags: ["n"], namespace: "required" })

  it.effect.each([inner, outer])("has the effect's namespace, on either client (%#)", (client) =>
    Effect.gen(function* () {
      const { expireTags, withNamespace } = outer.GhostDB
      const values = Effect.forEach([1, 2], (tenant) => withNamespace(named(outer).get("a"), tenant))
      for (const tenant of [1, 2]) yield* withNamespace(named(inner).getOrElse("a", Effect.succeed(tenant)), tenant)
      expect(yield* values).toEqual([Option.some(1), Option.some(2)])
      yield* withNamespace(expireTags(["n"]), 1)
      expect(yield* values).toEqual([Option.none(), Option.some(2)])
      yield* withNamespace(named(inner).delete("a"), 2)
      expect(yield* values).toEqual([Option.none(), Option.none()])
    }).pipe(Effect.provide(client.GhostDBTest))
  )
})
