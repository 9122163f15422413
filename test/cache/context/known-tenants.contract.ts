/** A job that invalidates outside any namespace, in a process that no tenant has used. */
import { assert, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Logger, Option, Schema, type Scope } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, type GhostDBService, Transactions } from "effect-ghostdb"
import { limits } from "../../../src/cache/entry/KnownTenants.ts"
import { inProcess } from "../../support/clusters.ts"

/** Each process has its own object for the store. */
const make = () => GhostDB.store("plan", Schema.String, { ttl: "1 hour", readTimeout: "1 minute" })

type Act = Effect.Effect<unknown, unknown, GhostDB>

const removals = Object.entries<(store: ReturnType<typeof make>) => Act>({
  delete: (store) => store.delete("a"),
  put: (store) => store.put("a", "own"),
  refresh: (store) => store.refresh("a", Effect.succeed("own")),
  invalidating: (store) => store.invalidating("a")(Effect.void),
  "a transaction": (store) => Transactions.around(store.deleteMany(["b", "a"]))
})

/** `servers` starts servers, and gives the effect that connects a client. */
export const knownTenantsContract = (
  servers: Effect.Effect<Effect.Effect<GhostDBService, unknown, Scope.Scope>, unknown, Scope.Scope>
) => {
  const processes = Effect.map(servers, (connect) =>
    Effect.map(connect, (client) => {
      const [run, store] = [inProcess(client), make()]
      const load = (tenant: string, row: Effect.Effect<string>) =>
        run(GhostDB.withNamespace(store.getOrElse("a", row), tenant))
      return { run, store, load: (tenant: string, row: string) => load(tenant, Effect.succeed(row)), loadBy: load }
    })
  )
  const test = (name: string, body: () => Effect.gen.Return<void, unknown, Scope.Scope>) =>
    it.effect(name, () => Effect.provide(Effect.scoped(Effect.gen(body)), Logger.layer([])))

  for (const [name, remove] of removals) {
    test(`ends what tenants have loaded elsewhere, and nothing that they have put, by ${name}`, function* () {
      const start = yield* processes
      const [one, other, job] = yield* Effect.all([start, start, start])
      yield* Effect.all([one.load("acme", "old"), other.load("globex", "old")], { concurrency: 2 })
      yield* one.run(GhostDB.withNamespace(one.store.put("a", "cart"), "initech"))
      yield* one.load("initech", "old")
      yield* job.run(remove(job.store))
      const left = yield* Effect.forEach(["acme", "globex", "initech"], (tenant) => one.load(tenant, "new"))
      assert.deepStrictEqual(left, ["new", "new", "cart"])
    })
  }

  test("meets the first tenant once its look has aged, and each further one at once, even during its load", function* () {
    const start = yield* processes
    const [service, job] = yield* Effect.all([start, start])
    const remove = job.run(job.store.delete("a"))
    yield* Effect.all([remove, service.load("acme", "old"), TestClock.adjust(limits.maxAge), remove])
    assert.strictEqual(yield* service.load("acme", "new"), "new")
    const [hasRead, hasWritten] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
    const slow = Effect.andThen(Deferred.succeed(hasRead, undefined), Effect.as(Deferred.await(hasWritten), "old"))
    const reader = yield* Effect.forkChild(service.loadBy("globex", slow))
    yield* Effect.all([Deferred.await(hasRead), remove, Deferred.succeed(hasWritten, undefined), Fiber.join(reader)])
    assert.strictEqual(yield* service.load("globex", "new"), "new")
  })

  test("ends a tenant's outer entry whose load has found no inner one", function* () {
    const start = yield* processes
    const [service, job] = yield* Effect.all([start, start])
    const outer = GhostDB.store("page", Schema.String, { ttl: "30 days", readTimeout: "1 minute" })
    const page = (row: string) =>
      service.run(GhostDB.withNamespace(outer.getOrElse("a", Effect.as(service.store.get("a"), row)), "acme"))
    assert.deepStrictEqual([yield* page("old"), yield* page("unused")], ["old", "old"])
    yield* job.run(job.store.delete("a"))
    assert.strictEqual(yield* page("new"), "new")
  })

  test("reaches the tenants that have loaded after a flush, and those of a cached function", function* () {
    const start = yield* processes
    const [service, job] = yield* Effect.all([start, start])
    yield* Effect.all([service.load("acme", "older"), service.run(GhostDB.flush), service.load("acme", "old")])
    yield* job.run(job.store.delete("a"))
    assert.deepStrictEqual(yield* service.run(GhostDB.withNamespace(service.store.get("a"), "acme")), Option.none())
    const options = { args: Schema.String, schema: Schema.String, ttl: "1 hour", readTimeout: "1 minute" } as const
    const memoized = (row: string) => GhostDB.memoize("find", (_: string) => Effect.succeed(row), options)
    const find = (row: string) => service.run(GhostDB.withNamespace(memoized(row)("a"), "acme"))
    yield* Effect.andThen(find("old"), job.run(memoized("unused").delete("a")))
    assert.strictEqual(yield* find("new"), "new")
  })
}
