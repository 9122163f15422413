/** What `Resolver.forCallers` does with the entries and contexts of a resolver's requests. */
import {
  Context,
  Effect,
  Exit,
  Layer,
  ManagedRuntime,
  Metric,
  Option,
  RcMap,
  Request,
  RequestResolver,
  Schema
} from "effect"
import { SqlResolver } from "effect/sql"
import { GhostDB, GhostDBTest, Resolver, Transactions } from "effect-ghostdb"
import { describe, expect, it } from "vitest"

class NameOf extends Request.Class<{ readonly id: string }, string, string> {}

const Tenant = Context.Reference<string>("Tenant", { defaultValue: () => "nobody" })
const names = GhostDB.store("name", Schema.String, { ttl: "1 hour", readTimeout: "1 hour" })
const all = { concurrency: "unbounded" } as const

const test = (title: string, body: () => Generator<Effect.Effect<unknown, unknown, GhostDB>, void, never>) =>
  it(title, () => Effect.gen(body).pipe(Effect.provide(GhostDBTest), Effect.runPromise))

const forTenant = <A, E, R>(tenant: string, effect: Effect.Effect<A, E, R>) =>
  effect.pipe(Effect.provideService(Tenant, tenant), GhostDB.withNamespace(tenant))

/** Makes a resolver wait for this many requests. */
const waitingFor = <Req extends Request.Any>(count: number, resolver: RequestResolver.RequestResolver<Req>) =>
  RequestResolver.batchN(RequestResolver.setDelayEffect(resolver, Effect.never), count)

test("an SqlResolver behind a cached resolver gets each caller's own services", function* () {
  const source = SqlResolver.findById({
    Id: Schema.Number,
    Result: Schema.String,
    ResultId: () => 7,
    execute: () => Effect.map(Tenant, (tenant) => [tenant])
  })
  const request = SqlResolver.request(
    7,
    yield* Resolver.cached(waitingFor(3, source), { store: names, key: () => "7" })
  )
  expect(yield* Effect.all([forTenant("a", request), request, forTenant("b", request)], all)).toEqual([
    "a",
    "nobody",
    "b"
  ])
})

test("the failure of one tenant's query reaches no other tenant", function* () {
  const resolver = RequestResolver.make<NameOf>(([entry]) =>
    Effect.flatMap(Tenant, (tenant) => (tenant === "a" ? Effect.fail("down") : Request.succeed(entry, tenant)))
  )
  const request = Effect.exit(Effect.request(new NameOf({ id: "7" }), Resolver.forCallers(waitingFor(2, resolver))))
  expect(yield* Effect.all([forTenant("a", request), forTenant("b", request)], all)).toEqual([
    Exit.fail("down"),
    Exit.succeed("b")
  ])
})

test("what a transaction's request loads is not stored, although the batch's first caller is in none", function* () {
  const own = yield* names.bound
  const resolver = RequestResolver.make<NameOf>((entries) =>
    Effect.forEach(entries, (entry) => Request.completeEffect(entry, own.getOrElse(entry.request.id, Tenant)))
  )
  const shared = Resolver.forCallers(waitingFor(2, resolver))
  const request = (id: string) => Effect.request(new NameOf({ id }), shared)
  yield* Effect.all([request("outside"), Transactions.around(request("inside"))], all)
  expect([yield* own.get("outside"), yield* own.get("inside")]).toEqual([Option.some("nobody"), Option.none()])
})

test("a namespace keeps the program's metrics of fibers", function* () {
  const events: Array<string> = []
  const metrics = { recordFiberStart: () => events.push("start"), recordFiberEnd: () => events.push("end") }
  const fork = Effect.forkChild(Effect.void, { startImmediately: true })
  yield* Effect.provideService(forTenant("a", forTenant("b", fork)), Metric.FiberRuntimeMetrics, metrics)
  expect(events).toEqual(["start", "end"])
})

it("refuses what is no resolver", () => {
  expect(() => Resolver.forCallers(Effect.void as never)).toThrow("Resolver.forCallers takes a RequestResolver")
})

const rows = RequestResolver.fromFunction<NameOf>(({ context }) => Context.get(context, Tenant))
const ask = (resolver: RequestResolver.RequestResolver<NameOf>) => Effect.request(new NameOf({ id: "7" }), resolver)
const resolverOf = (body: Effect.Effect<string, unknown>) =>
  RequestResolver.make<NameOf>((entries) => Effect.forEach(entries, Request.completeEffect(Effect.orDie(body))))
const serveTenant = Effect.forkChild(forTenant("a", Effect.never), { startImmediately: true })

test("a cached resolver keeps tenants apart although a combinator replaces its key", function* () {
  const cached = yield* Resolver.cached(rows, { store: names, key: () => "7" })
  for (const resolver of [
    RequestResolver.grouped(cached, () => 1),
    RequestResolver.race(
      cached,
      RequestResolver.make<NameOf>(() => Effect.never)
    )
  ]) {
    const request = ask(resolver)
    expect(yield* Effect.all([forTenant("a", request), forTenant("b", request), request], all)).toEqual([
      "a",
      "b",
      "nobody"
    ])
  }
})

test("a combinator sees the failure of a batch that needed no split", function* () {
  const failing = Resolver.forCallers(RequestResolver.make<NameOf>(() => Effect.fail("down")))
  expect(yield* ask(RequestResolver.race(failing, rows))).toBe("nobody")
})

test("while a tenant is served, a batch outside any namespace may write, and is refused where one is required", function* () {
  yield* serveTenant
  const writer = Resolver.forCallers(resolverOf((yield* names.bound).put("7", "row")))
  expect(yield* ask(resolverOf(ask(writer)))).toBe("STORED")
  const strict = yield* GhostDB.store("strict", Schema.String, { ttl: "1 hour", namespace: "required" }).bound
  expect(String(yield* Effect.exit(ask(resolverOf(strict.getOrElse("7", Tenant)))))).toContain("demands a namespace")
})

describe("with the context of a ManagedRuntime's layer", () => {
  const Captured = Context.Service<Context.Context<GhostDB>>("Captured")
  const withCaptured = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Captured.use((context) => Effect.provideContext(effect, context))
  const run = <A, E>(effect: Effect.Effect<A, E, GhostDB | Context.Context<GhostDB>>) => {
    const runtime = ManagedRuntime.make(
      Layer.provideMerge(Layer.effect(Captured, Effect.context<GhostDB>()), GhostDBTest)
    )
    return runtime.runPromise(effect).finally(() => runtime.dispose())
  }
  const putAndGet = Effect.andThen(names.put("7", "row"), names.get("7"))

  it("a read outside any namespace hits while a tenant is served", async () => {
    expect(await run(Effect.andThen(serveTenant, withCaptured(putAndGet)))).toEqual(Option.some("row"))
  })

  it("a fiber that Effect starts in a new scope, as for an RPC, uses its tenant's entries", async () => {
    const lookup = Effect.flatMap(RcMap.make({ lookup: (_: number) => putAndGet }), RcMap.get(1))
    expect(await run(forTenant("a", withCaptured(Effect.scoped(lookup))))).toEqual(Option.some("row"))
  })

  it("a batch is no fork, although its first caller's tenant fills it from another scope", async () => {
    const reads = Effect.gen(function* () {
      yield* forTenant("a", names.put("7", "a's row"))
      const resolver = waitingFor(3, resolverOf((yield* names.bound).getOrElse("7", Effect.succeed("loaded"))))
      const request = withCaptured(Effect.scoped(ask(resolver)))
      return yield* forTenant("a", Effect.all([request, forTenant("b", request), request], all))
    })
    expect(await run(reads)).toEqual(["loaded", "loaded", "loaded"])
  })
})
