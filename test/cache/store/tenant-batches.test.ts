/** Batched requests behind a wrapper that takes the tenant from its caller's services. */
import { expect, it } from "@effect/vitest"
import { Context, Effect, Option, Request, Schema } from "effect"
import { GhostDB, type GhostDBService, GhostDBTest, Resolver } from "effect-ghostdb"
import * as Requests from "../../support/Requests.ts"

class Tenant extends Context.Service<Tenant, string>()("test/Tenant") {}

class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: string }, string, never> {}

const tenant = Effect.map(Effect.serviceOption(Tenant), Option.getOrNull)
const names = GhostDB.forSchema(Schema.String, { prefix: "name:" })

const forTenants = <A, E>(read: Effect.Effect<A, E, GhostDB>) =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    yield* db.put("a/name:1", "Ann")
    yield* db.put("b/name:1", "Bea")
    const wrapper: GhostDBService = { ...db, get: (key) => Effect.flatMap(tenant, (name) => db.get(`${name}/${key}`)) }
    const reads = Effect.forEach(["a", "b"], (name) => Effect.provideService(read, Tenant, name), {
      concurrency: "unbounded"
    })
    return yield* Effect.provideService(reads, GhostDB, wrapper)
  }).pipe(Effect.provide(GhostDBTest))

it.effect("a store's requests in one traversal get each tenant's own value", () =>
  Effect.map(forTenants(names.request("1")), (found) => expect(found).toEqual([Option.some("Ann"), Option.some("Bea")]))
)

it.effect("a cached resolver's requests in one traversal get each tenant's own value", () => {
  const source = Requests.fromFunction((_: NameOf) => "loaded")
  const resolver = Resolver.cached(source, { store: names, key: ({ id }) => id })
  return Effect.map(forTenants(Effect.request(new NameOf({ id: "1" }), resolver)), (found) =>
    expect(found).toEqual(["Ann", "Bea"])
  )
})
