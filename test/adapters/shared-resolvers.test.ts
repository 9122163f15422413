/** Resolvers that tenants and loads share. Most tests run on Effect's own scheduler, as a program does. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Latch, Layer, ManagedRuntime, Option, Request, Schema } from "effect"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import { all } from "../support/cache.ts"
import * as Requests from "../support/Requests.ts"
import { recorder } from "../support/recorder.ts"

const options = { ttl: "1 hour", readTimeout: "1 hour" } as const
const names = GhostDB.store("name", Schema.String, options)
const pages = GhostDB.store("page", Schema.String, options)
const plans = GhostDB.store("plan", Schema.String, { ...options, namespace: "common" })
const Cache = Layer.merge(GhostDBTest, recorder().layer)

interface Name extends Request.Request<string> {
  readonly _tag: "Name"
  readonly row: string
}
const Name = Request.tagged<Name>("Name")

const resolverOf = (answer: (row: string, batch: ReadonlyArray<string>) => Effect.Effect<string>) =>
  Requests.makeBatched((requests: ReadonlyArray<Name>) => {
    const batch = requests.map(({ row }) => row)
    const complete = (request: Name) =>
      Effect.flatMap(answer(request.row, batch), (value) => Requests.succeed(request, value))
    return Effect.forEach(requests, complete, { ...all, discard: true })
  })

/** Runs an effect for these callers at once. The caller "none" has no namespace. */
const atOnce = <A, E, R>(callers: ReadonlyArray<string>, effect: (caller: string) => Effect.Effect<A, E, R>) =>
  Effect.forEach(callers, (one) => (one === "none" ? effect(one) : GhostDB.withNamespace(effect(one), one)), all)

/** What these callers find after their loads. That of "none" is not stored. */
const stored = (callers: ReadonlyArray<string>) =>
  callers.map((one) => (one === "none" ? Option.none() : Option.some(one)))

const orders = [
  ["a", "b", "none"],
  ["none", "a", "b"]
]

for (const callers of orders) {
  describe(`the callers ${callers.join(", ")}`, () => {
    for (const [clock, test] of [
      ["real", it.live],
      ["test", it.effect]
    ] as const) {
      test(`have their own batches behind a cached resolver, on the ${clock} clock`, () =>
        Effect.gen(function* () {
          const source = resolverOf((_, batch) => Effect.succeed(batch.join()))
          const cached = yield* Resolver.cached(source, { store: names, key: () => "1" })
          expect(yield* atOnce(callers, (row) => Effect.request(Name({ row }), cached))).toEqual(callers)
          expect(yield* atOnce(callers, () => names.get("1"))).toEqual(stored(callers))
        }).pipe(Effect.provide(Cache)))

      test(`read and delete their own entries through forCallers, on the ${clock} clock`, () =>
        Effect.gen(function* () {
          const own = yield* names.bound
          const reader = Resolver.forCallers(resolverOf((row) => own.getOrElse("1", Effect.succeed(row))))
          const remover = Resolver.forCallers(resolverOf(() => Effect.orDie(own.delete("1"))))
          expect(yield* atOnce(callers, (row) => Effect.request(Name({ row }), reader))).toEqual(callers)
          expect(yield* atOnce(callers, () => names.get("1"))).toEqual(stored(callers))
          yield* atOnce(callers, (row) => Effect.request(Name({ row }), remover))
          expect(yield* atOnce(callers, () => names.get("1"))).toEqual(callers.map(() => Option.none()))
        }).pipe(Effect.provide(Cache)))
    }

    const cached = Resolver.cached(resolverOf(Effect.succeed), { store: names, key: () => "1" })
    const name = (row: string) => names.getOrElse("1", Effect.succeed(row))
    const bodies: Record<string, (row: string) => Effect.Effect<string, unknown, GhostDB>> = {
      "reads a store": name,
      "reads in a span": (row) => name(row).pipe(Effect.withSpan("read"), Effect.annotateLogs({ row })),
      "reads inside a load": (row) => pages.getOrElse("1", name(row)),
      "reads inside a common load": (row) => plans.getOrElse(row === "none" ? "0" : "1", name(row)),
      "asks a cached resolver": (row) => Effect.request(Name({ row }), cached),
      "calls request": (row) =>
        Effect.map(
          names.request("1"),
          Option.getOrElse(() => row)
        )
    }
    for (const [what, body] of Object.entries(bodies)) {
      it.live(`get their own rows from an unwrapped resolver that ${what}`, () =>
        Effect.gen(function* () {
          const db = yield* GhostDB
          const resolver = resolverOf((row) => Effect.orDie(Effect.provideService(body(row), GhostDB, db)))
          for (const _ of ["on an empty cache", "on a full one"]) {
            expect(yield* atOnce(callers, (row) => Effect.request(Name({ row }), resolver))).toEqual(callers)
            expect(yield* atOnce(callers, name)).toEqual(callers)
          }
        }).pipe(Effect.provide(Cache))
      )
    }
  })
}

it.effect("all loads of a batch get its tags, with one query", () =>
  Effect.gen(function* () {
    const batches = new Set<unknown>()
    let state = "old"
    const resolver = resolverOf((row, batch) => {
      batches.add(batch)
      return Effect.map(GhostDB.dependsOn([row]), () => state)
    })
    const [allLoad, rows] = [yield* Latch.make(), ["1", "2", "3"]]
    let loads = 0
    const load = (row: string) =>
      Effect.andThen(
        Effect.suspend(() => (++loads === rows.length ? allLoad.open : allLoad.await)),
        Effect.andThen(Effect.yieldNow, Effect.request(Name({ row }), Resolver.forCallers(resolver)))
      )
    const read = Effect.forEach(rows, (row) => pages.getOrElse(row, load(row)), all)
    yield* Effect.andThen(read, read)
    expect(batches.size).toBe(1)
    state = "new"
    yield* GhostDB.expireTags(rows)
    expect(yield* read).toEqual(["new", "new", "new"])
  }).pipe(Effect.provide(Cache))
)

describe("code that is given the context of a ManagedRuntime's layer, as the handlers of an HttpApi are,", () => {
  class Routes extends Context.Service<Routes, string>()("Routes") {}
  class App extends Context.Service<App, Context.Context<GhostDB>>()("App") {}
  const Main = Layer.effect(App, Effect.context<GhostDB>()).pipe(
    Layer.provide(Layer.succeed(Routes, "routes")),
    Layer.provideMerge(Cache)
  )
  const handler = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.flatMap(App, (context) => Effect.provide(effect, context))
  const test = (title: string, body: Effect.Effect<void, unknown, App | GhostDB>) =>
    it(title, async () => {
      const runtime = ManagedRuntime.make(Main)
      await runtime.runPromise(body).finally(() => runtime.dispose())
    })

  const cached = Resolver.cached(resolverOf(Effect.succeed), { store: names, key: () => "1" })
  const work = Effect.gen(function* () {
    yield* names.put("1", "stored")
    expect(yield* names.getOrElse("1", Effect.succeed("loaded"))).toBe("stored")
    expect(yield* Effect.request(Name({ row: "loaded" }), cached)).toBe("stored")
    expect(yield* names.request("1")).toEqual(Option.some("stored"))
    expect(yield* names.delete("1")).toBe("REMOVED")
  })
  const timed = Effect.timeout("1 hour")
  const forks: Record<string, Effect.Effect<unknown, unknown, App>> = {
    "in a timeout": handler(timed(work)),
    "if the whole handler has a timeout": timed(handler(work)),
    "in a concurrent traversal": handler(Effect.all([Effect.withSpan(timed(work), "work"), Effect.void], all)),
    "in a daemon": handler(Effect.flatMap(Effect.forkDetach(work), Fiber.join)),
    "in a load in the background": handler(pages.getOrElse("1", Effect.as(work, ""), { timeout: { hard: "1 hour" } })),
    "right after a request": handler(
      Effect.andThen(
        Effect.suspend(() => Effect.request(Name({ row: "" }), resolverOf(Effect.succeed))),
        timed(work)
      )
    )
  }
  for (const [where, forked] of Object.entries(forks)) {
    test(`uses its tenant's entries ${where}`, Effect.asVoid(atOnce(["a", "b"], () => forked)))
  }

  test(
    "uses the cache outside any namespace while a tenant is served",
    Effect.gen(function* () {
      const isServed = yield* Latch.make()
      yield* Effect.forkChild(GhostDB.withNamespace(Effect.andThen(isServed.open, Effect.never), "a"))
      yield* isServed.await
      expect(yield* Effect.exit(handler(timed(work)))).toEqual(Exit.void)
    })
  )

  test(
    "gets no other tenant's row from an unwrapped resolver",
    Effect.gen(function* () {
      const own = yield* names.bound
      const resolver = resolverOf((row) => own.getOrElse("1", Effect.succeed(row)))
      expect(yield* atOnce(["a", "b"], (row) => handler(Effect.request(Name({ row }), resolver)))).toEqual(["a", "b"])
    })
  )
})
