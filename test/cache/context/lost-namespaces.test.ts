/** A caller outside any namespace, in a process with tenants, may be a tenant's stream or `runPromise`. */
import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer, ManagedRuntime, Option, Request, RequestResolver, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache, Resolver } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { pass, test } from "../../support/logged.ts"

const ttl = "1 hour"
const firstTenant = GhostDB.withNamespace(Effect.void, "acme")
const atOnce = { concurrency: "unbounded" } as const

class Name extends Request.TaggedClass("Name")<{ readonly row: string }, string> {}
const rows = RequestResolver.fromFunction<Name>(({ request }) => request.row)

type Read = (row: string) => Effect.Effect<unknown, unknown, GhostDB>
type Options = { readonly namespace?: "optional" | "common" }

const storeOf = (options: Options) => GhostDB.store("name", Schema.String, { ttl, ...options })
const slowly = (row: string) => Effect.as(Effect.yieldNow, row)
const resolving = (store: ReturnType<typeof storeOf>): Read => {
  const resolver = Resolver.cached(rows, { store, key: () => "7" })
  return (row) => Effect.request(new Name({ row }), resolver)
}

/** Each way reads one key, whose load gives `row`. */
const ways: Record<string, (options: Options) => Read> = {
  getOrElse: (options) => (row) => storeOf(options).getOrElse("7", slowly(row)),
  "a lock": (options) => (row) => storeOf(options).getOrElse("7", slowly(row), { lock: true }),
  lookup: (options) => (row) => Effect.map(storeOf(options).lookup("7", slowly(row)), ({ value }) => value),
  getOrElseMany: (options) => (row) =>
    Effect.map(
      storeOf(options).getOrElseMany(["7"], () => Effect.succeed({ 7: row })),
      (all) => all.get("7")
    ),
  memoize: (options) => {
    const Row = Effect.map(Effect.currentSpan, ({ name }) => name)
    const nameOf = GhostDB.memoize("name", (_: number) => Row, {
      args: Schema.Number,
      schema: Schema.String,
      ttl,
      ...options
    })
    return (row) => Effect.withSpan(nameOf(7), row)
  },
  "a cached resolver": (options) => resolving(storeOf(options)),
  "plain JSON": (options) => {
    const store = GhostDB.forSchema(Schema.String, { prefix: "name:", ttl, ...options })
    return (row) => store.getOrElse("7", slowly(row))
  }
}

describe.each(Object.entries(ways))("%s", (_, make) => {
  test("serves, stores and shares no load after the first tenant, who has read nothing", () =>
    Effect.gen(function* () {
      const read = make({})
      expect([yield* read("early"), yield* read("again")]).toEqual(["early", "early"])
      yield* firstTenant
      expect([yield* read("Ann"), yield* read("Bea")]).toEqual(["Ann", "Bea"])
      expect(yield* Effect.forEach(["Ann", "Bea"], read, atOnce)).toEqual(["Ann", "Bea"])
      expect(yield* GhostDB.withoutNamespace(read("job"))).toBe("early")
    }))

  test("keeps a job apart from a caller who asks at the same moment", () =>
    Effect.gen(function* () {
      const read = make({})
      yield* firstTenant
      const job = (row: string) => GhostDB.withoutNamespace(read(row))
      expect(yield* Effect.all([read("Ann"), job("job"), read("Bea")], atOnce)).toEqual(["Ann", "job", "Bea"])
      expect(yield* job("again")).toBe("job")
    }))

  for (const namespace of ["optional", "common"] as const) {
    test(`keeps its hits with namespace: "${namespace}"`, () =>
      Effect.gen(function* () {
        const read = make({ namespace })
        yield* firstTenant
        expect([yield* read("first"), yield* read("second")]).toEqual(["first", "first"])
      }))
  }
})

const names = storeOf({})
const gets = Effect.all([
  names.get("7"),
  names.request("7"),
  Effect.map(names.getSomes(["7"]), (all) => Option.fromUndefinedOr(all.get("7")))
]).pipe(Effect.map((all) => all.map(Option.getOrNull)))

test("a read without a load finds written values only", () =>
  Effect.gen(function* () {
    yield* Effect.andThen(names.getOrElse("7", slowly("loaded")), firstTenant)
    expect(yield* gets).toEqual([null, null, null])
    expect(yield* GhostDB.withoutNamespace(gets)).toEqual(["loaded", "loaded", "loaded"])
    yield* names.put("7", "written")
    expect(yield* gets).toEqual(["written", "written", "written"])
    expect(yield* names.getOrElse("7", slowly("Ann"))).toBe("written")
  }))

test("plain JSON that another program has written stays, although this one has only loaded", () =>
  Effect.gen(function* () {
    const carts = GhostDB.forSchema(Schema.String, { prefix: "cart:", ttl })
    yield* Effect.all([carts.getOrElse("bea", slowly("")), GhostDB.put("cart:ann", "tea"), firstTenant])
    expect(yield* carts.getOrElse("ann", slowly(""))).toBe("tea")
  }))

test("refresh removes the old value, and stores nothing", () =>
  Effect.gen(function* () {
    yield* Effect.andThen(names.getOrElse("7", slowly("old")), firstTenant)
    expect(yield* names.refresh("7", slowly("Ann"))).toBe("Ann")
    expect(yield* GhostDB.withoutNamespace(names.get("7"))).toEqual(Option.none())
    yield* GhostDB.withoutNamespace(names.refresh("7", slowly("job")))
    expect(yield* GhostDB.withoutNamespace(names.get("7"))).toEqual(Option.some("job"))
  }))

test("a resolver on a changed store puts nothing", () =>
  Effect.gen(function* () {
    const read = resolving({ ...names, getMany: (keys) => names.getMany(keys) })
    yield* firstTenant
    expect([yield* read("Ann"), yield* read("Bea"), yield* names.get("7")]).toEqual(["Ann", "Bea", Option.none()])
  }))

test("a stale value is neither served, nor shown to the load, nor reloaded", () =>
  Effect.gen(function* () {
    const store = GhostDB.store("stale", Schema.String, { ttl: "1 second", staleFor: "1 hour" })
    yield* Effect.all([store.getOrElse("7", slowly("old")), firstTenant, pass(2000)])
    expect(yield* store.getOrElse("7", (old) => slowly(Option.getOrElse(old, () => "Ann")))).toBe("Ann")
    yield* settle
    expect(yield* GhostDB.withoutNamespace(store.getOrElse("7", slowly("job")))).toBe("old")
  }))

test("nobody joins a load that was running when the first tenant came", () =>
  Effect.gen(function* () {
    const row = yield* Deferred.make<string>()
    const early = yield* Effect.forkChild(names.getOrElse("7", Deferred.await(row)))
    yield* Effect.andThen(settle, firstTenant)
    expect(yield* names.getOrElse("7", slowly("Ann"))).toBe("Ann")
    yield* Effect.andThen(Deferred.succeed(row, "early"), Fiber.join(early))
    expect(yield* names.getOrElse("7", slowly("Bea"))).toBe("Bea")
  }))

for (const way of ["getOrElse", "a cached resolver"]) {
  test(`a common value that is made of such a load is not stored: ${way}`, () =>
    Effect.gen(function* () {
      const [pages, read] = [GhostDB.store("page", Schema.String, { ttl, namespace: "common" }), ways[way]!({})]
      const page = (row: string) => pages.getOrElse("7", Effect.map(read(row), String))
      yield* firstTenant
      expect([yield* page("Ann"), yield* GhostDB.withNamespace(page("Bea"), "globex")]).toEqual(["Ann", "Bea"])
    }))
}

test("the warning and the miss reason name the cause and the way back", (logged) =>
  Effect.gen(function* () {
    yield* firstTenant
    expect(yield* names.lookup("7", slowly("Ann"))).toMatchObject({ reason: "namespace", notStored: "bypassed" })
    expect(logged("is read outside")).toEqual([expect.stringContaining("its hits back by GhostDB.withoutNamespace")])
  }))

it("a tenant of another client counts, and a near cache does not answer", async () => {
  const runtime = ManagedRuntime.make(Layer.provide(NearCache.layer({ capacity: 10, ttl }), GhostDBTest))
  const read = (row: string) => runtime.runPromise(names.getOrElse("7", slowly(row)))
  expect([await read("early"), await read("again")]).toEqual(["early", "early"])
  await Effect.runPromise(Effect.provide(firstTenant, GhostDBTest))
  expect([await read("Ann"), await read("Bea")]).toEqual(["Ann", "Bea"])
  await runtime.dispose()
})
