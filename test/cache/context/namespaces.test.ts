import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, ManagedRuntime, Option, Request, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache, Resolver, Transactions } from "effect-ghostdb"
import { all, counter, settle } from "../../support/cache.ts"
import { defectOf } from "../../support/exits.ts"
import { test } from "../../support/logged.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"

const options = { ttl: "1 hour", clearable: true, tags: ["tag"] } as const
const names = GhostDB.store("name", Schema.String, options)
const plans = GhostDB.store("plan", Schema.String, { ...options, namespace: "common" })
const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })
const name = (row: string) => names.getOrElse("1", Effect.succeed(row))
const inA = GhostDB.withNamespace("a")

/** Runs an effect for the tenants a and b at once, in one batched traversal. */
const both = <A, E, R>(effect: (tenant: string) => Effect.Effect<A, E, R>) =>
  Effect.forEach(["a", "b"], (tenant) => GhostDB.withNamespace(effect(tenant), tenant), {
    ...all,
    concurrency: "unbounded"
  })

interface Name extends Request.Request<string> {
  readonly _tag: "Name"
  readonly row: string
}
const Name = Request.tagged<Name>("Name")

const resolverOf = (answer: (row: string) => Effect.Effect<string>) =>
  Requests.makeBatched((requests: ReadonlyArray<Name>) =>
    Effect.forEach(
      requests,
      (request) => Effect.flatMap(answer(request.row), (value) => Requests.succeed(request, value)),
      { discard: true }
    )
  )

describe("tenants that read one key at once get their own values", () => {
  const cached = Resolver.cached(resolverOf(Effect.succeed), { store: names, key: () => "1" })
  const reads: Record<string, (row: string) => Effect.Effect<unknown, unknown, GhostDB>> = {
    getOrElse: name,
    "a lock": (row) => names.getOrElse("1", Effect.succeed(row), { lock: true }),
    getOrElseMany: (row) =>
      Effect.map(
        names.getOrElseMany(["1"], () => Effect.succeed({ 1: row })),
        (found) => found.get("1")
      ),
    request: (row) => Effect.andThen(names.add("1", row), Effect.map(names.request("1"), Option.getOrNull)),
    "a cached resolver": (row) => Effect.request(Name({ row }), cached),
    "a cached resolver in a load": (row) => pages.getOrElse("1", Effect.request(Name({ row }), cached)),
    "a store that was bound in another namespace": (row) =>
      Effect.flatMap(inA(names.bound), (own) => own.getOrElse("1", Effect.succeed(row)))
  }
  for (const [how, read] of Object.entries(reads)) {
    test(`by ${how}`, () =>
      Effect.gen(function* () {
        expect(yield* both(read)).toEqual(["a", "b"])
        for (const _ of ["from the server", "from the near cache"])
          expect(yield* both(() => read("loaded"))).toEqual(["a", "b"])
        expect(yield* read("outside")).toBe("outside")
      }).pipe(Effect.provide(NearCache.layer({ capacity: 100, ttl: "1 hour", shareValues: true, consistent: false }))))
  }

  it.live("by a resolver of the user's, which reads a store", () =>
    Effect.gen(function* () {
      const own = yield* names.bound
      const resolver = resolverOf((row) => own.getOrElse("1", Effect.succeed(row)))
      expect(yield* both((row) => Effect.request(Name({ row }), resolver))).toEqual(["a", "b"])
      expect(yield* both((row) => pages.getOrElse("1", Effect.request(Name({ row }), resolver)))).toEqual(["a", "b"])
      expect(yield* name("outside")).toBe("outside")
    }).pipe(Effect.provide(GhostDBTest), Effect.provide(recorder().layer))
  )

  it.live("by a resolver of the user's, which names their namespaces and so caches", () =>
    Effect.gen(function* () {
      const own = yield* names.bound
      const resolver = resolverOf((row) => GhostDB.withNamespace(own.getOrElse("1", Effect.succeed(row)), row))
      yield* both((row) => Effect.request(Name({ row }), resolver))
      expect(yield* both(() => name("loaded"))).toEqual(["a", "b"])
    }).pipe(Effect.provide(GhostDBTest), Effect.provide(recorder().layer))
  )
})

describe("an invalidation ends the entries of a, b, no namespace and a common store as follows", () => {
  const cases: Record<string, readonly [Effect.Effect<unknown, unknown, GhostDB>, string]> = {
    "delete in a": [inA(names.delete("1")), "new old new old"],
    "delete in a, inside a transaction": [Transactions.around(inA(names.delete("1"))), "new old new old"],
    "delete in b, inside a": [inA(GhostDB.withNamespace(names.delete("1"), "b")), "old new new old"],
    "a plain delete in a": [inA(GhostDB.delete("name:1")), "new old new old"],
    "delete of the common store in a": [inA(plans.delete("1")), "old old old new"],
    "clear in a": [inA(names.clear), "new old new old"],
    "clear outside": [names.clear, "new new new old"],
    "clear of the common store in a": [inA(plans.clear), "old old old new"],
    "expireTags in a": [inA(GhostDB.expireTags(["tag"])), "new old new new"],
    "expireTags outside": [names.expireTags(["tag"]), "new new new new"]
  }
  const state = (row: string) =>
    Effect.map(
      Effect.all([
        both(() => name(row)),
        GhostDB.withoutNamespace(name(row)),
        GhostDB.withNamespace(plans.getOrElse("1", Effect.succeed(row)), "b")
      ]),
      (values) => values.flat().join(" ")
    )
  for (const [what, [invalidate, expected]] of Object.entries(cases)) {
    test(`${what}: ${expected}`, () =>
      Effect.gen(function* () {
        yield* Effect.andThen(state("old"), invalidate)
        expect(yield* state("new")).toBe(expected)
      }))
  }
})

test("any tenant's expireTags invalidates the pages that all tenants have built from a common entry", () =>
  Effect.gen(function* () {
    const page = (row: string) =>
      both(() => pages.getOrElse("1", plans.getOrElse("1", Effect.as(GhostDB.dependsOn(["plans"]), row))))
    expect([yield* page("old"), yield* page("new")].flat()).toEqual(["old", "old", "old", "old"])
    yield* GhostDB.withNamespace(GhostDB.expireTags(["plans"]), "c")
    expect(yield* page("new")).toEqual(["new", "new"])
  }))

test("tenants share the load of a common store", () =>
  Effect.gen(function* () {
    const { close, effect, open } = yield* counter
    yield* close
    const reads = yield* Effect.forkChild(both(() => plans.getOrElse("1", Effect.map(effect, String))))
    yield* Effect.andThen(settle, open)
    expect(yield* Fiber.join(reads)).toEqual(["1", "1"])
  }))

test("a common value that is made of a tenant's is neither shared nor stored, unless its load has named another tenant", (logged) =>
  Effect.gen(function* () {
    expect(yield* both((tenant) => plans.getOrElse("outer", plans.getOrElse("inner", name(tenant))))).toEqual([
      "a",
      "b"
    ])
    expect((yield* plans.getSomes(["outer", "inner"])).size).toBe(0)
    expect(logged('the common store "plan"')).toHaveLength(1)
    expect(yield* both((tenant) => plans.getOrElse("again", GhostDB.withNamespace(name(tenant), tenant)))).toEqual([
      "a",
      "b"
    ])
    yield* both(() => plans.getOrElse("of a", inA(name("loaded"))))
    expect(yield* plans.get("of a")).toEqual(Option.some("a"))
  }))

test("no name or key reaches the entry of another namespace", () =>
  Effect.gen(function* () {
    const bare = GhostDB.forSchema(Schema.Number, { prefix: "" })
    const places = [
      ["a", "b:c"],
      ["a:b", "c"],
      ["a%003ab", "c"],
      ["*", "c"],
      ["\ud800", "c"],
      ["\ud801", "c"]
    ] as const
    for (const [at, [tenant, key]] of places.entries())
      expect(yield* GhostDB.withNamespace(bare.getOrElse(key, Effect.succeed(at)), tenant)).toBe(at)
    expect((yield* bare.getSomes(["c", "\u0001namespace:a:b:c"])).size).toBe(0)
  }))

test("a missing required namespace or an invalid name is a defect, and a write outside any namespace warns", (logged) =>
  Effect.gen(function* () {
    const strict = GhostDB.store("strict", Schema.String, { ttl: 60, namespace: "required" })
    expect(defectOf(yield* Effect.exit(strict.get("1")))).toContain("demands a namespace")
    expect(defectOf(yield* Effect.exit(strict.delete("1")))).toContain("demands a namespace")
    expect(yield* inA(strict.put("1", "a"))).toBe("STORED")
    for (const none of ["", undefined, Number.NaN]) {
      expect(defectOf(yield* Effect.exit(GhostDB.withNamespace(name("x"), none as never)))).toContain(
        "a namespace is named by"
      )
    }
    yield* Effect.all([inA(name("a")), names.delete("1"), names.delete("2")])
    expect(logged("a write outside them")).toHaveLength(1)
  }))

test("a read outside any namespace warns once tenants use the client, unless its store allows it", (logged) =>
  Effect.gen(function* () {
    const either = GhostDB.store("either", Schema.String, { ttl: 60, namespace: "optional" })
    const outside = Effect.all([pages.get("1"), pages.get("2"), plans.get("1"), either.get("1")])
    yield* outside
    expect(logged("is read outside")).toEqual([])
    yield* Effect.andThen(inA(name("a")), outside)
    expect(logged("is read outside")).toEqual([expect.stringContaining('"page"')])
  }))

it("a service that provides the context of its layer works in its caller's namespace", async () => {
  const Kept = Context.Service<Context.Context<GhostDB>>("test/Kept")
  const runtime = ManagedRuntime.make(Layer.provide(Layer.effect(Kept, Effect.context<GhostDB>()), GhostDBTest))
  const calls = (tenant: string) => Effect.andThen(names.put("1", tenant), name("loaded"))
  const values = Effect.flatMap(Kept, (context) => both((tenant) => Effect.provide(calls(tenant), context)))
  expect(await runtime.runPromise(values)).toEqual(["a", "b"])
  await runtime.dispose()
})
