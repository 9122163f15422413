/** What `Resolver.forCallers` does with the entries and contexts that only the resolvers of Effect 4 have. */
import { Context, Effect, Exit, Metric, Option, Request, RequestResolver, Schema } from "effect"
import { SqlResolver } from "effect/sql"
import { GhostDB, GhostDBTest, Resolver, Transactions } from "effect-ghostdb"
import { expect, it } from "vitest"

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
