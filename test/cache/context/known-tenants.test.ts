import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { limits } from "../../../src/cache/entry/KnownTenants.ts"
import * as TenantList from "../../../src/cache/entry/TenantList.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import { inProcess } from "../../support/clusters.ts"
import { defectOf } from "../../support/exits.ts"
import { knownTenantsContract } from "./known-tenants.contract.ts"

const cluster = Effect.flatMap(Layer.build(TestCluster.layer()), (built) => Effect.provide(TestCluster, built))

/** Connects a client that shares nothing with the others but the nodes, and notes its reads of lists. */
const apart = (nodes: TestCluster["Service"], lists: Array<string> = []) =>
  Effect.map(nodes.client(), (client) => {
    const backend = Service.backendOf(client)
    Object.assign(backend.context, { isInProcess: false, cluster: undefined, nodes: undefined })
    const getMany: typeof backend.getMany = (keys, options) => {
      lists.push(...keys.filter((key) => key.startsWith(ReservedKeys.tenants(""))))
      return backend.getMany(keys, options)
    }
    return Service.make({ ...backend, getMany })
  })

describe("with clients of one process", () => knownTenantsContract(Effect.map(cluster, (nodes) => nodes.client())))

describe("with clients of several processes", () => knownTenantsContract(Effect.map(cluster, (nodes) => apart(nodes))))

const make = (more: { readonly namespace?: "optional" } = {}) =>
  GhostDB.store("plan", Schema.String, { ttl: "1 hour", ...more })

it.effect("hits never read the list, writes without tenants now and then, and a store with the option never", () =>
  Effect.gen(function* () {
    const lists: Array<string> = []
    const run = inProcess(yield* apart(yield* cluster, lists))
    const [usual, optional] = [make(), make({ namespace: "optional" })]
    const inAcme = (store: typeof usual) => GhostDB.withNamespace(store.getOrElse("a", Effect.succeed("row")), "acme")
    yield* run(Effect.all([optional.delete("a"), inAcme(optional), usual.getOrElse("a", Effect.succeed("row"))]))
    assert.lengthOf(lists, 0)
    const writes = run(Effect.all([usual.delete("a"), usual.put("a", "own"), usual.invalidating("a")(Effect.void)]))
    yield* Effect.all([writes, writes, TestClock.adjust(limits.maxAge), writes])
    assert.lengthOf(lists, 2)
    yield* Effect.andThen(TestClock.adjust(limits.maxAge), run(inAcme(usual)))
    assert.lengthOf(lists, 2)
  }).pipe(Effect.provide(Logger.layer([])))
)

it.effect("a later load restores a list that the server has lost", () =>
  Effect.gen(function* () {
    const nodes = yield* cluster
    const [service, job] = [inProcess(yield* apart(nodes)), inProcess(yield* apart(nodes))]
    const store = make()
    const load = (tenant: string, key: string, row: string) =>
      service(GhostDB.withNamespace(store.getOrElse(key, Effect.succeed(row)), tenant))
    yield* Effect.all([load("acme", "a", "old"), load("globex", "a", "old")])
    const lost = yield* Service.backendOf(yield* nodes.client()).delete([ReservedKeys.tenants("store:plan:")])
    assert.deepNestedInclude(lost[0], { success: "REMOVED" })
    yield* Effect.all([TestClock.adjust(limits.maxAge), load("globex", "b", "row"), service(GhostDB.awaitIdle)])
    yield* job(make().delete("a"))
    assert.strictEqual(yield* load("acme", "a", "new"), "new")
  }).pipe(Effect.provide(Logger.layer([])))
)

it.effect("a load soon after another client's flush has the list restored, with no further load", () =>
  Effect.gen(function* () {
    const nodes = yield* cluster
    const [service, job] = [inProcess(yield* apart(nodes)), inProcess(yield* apart(nodes))]
    const store = make()
    const load = (row: string) => service(GhostDB.withNamespace(store.getOrElse("a", Effect.succeed(row)), "acme"))
    yield* load("older")
    // The flush follows the client's first write of the list, and then a later look.
    for (let round = 0; round < 2; round++) {
      yield* Effect.all([job(GhostDB.flush), load("old"), TestClock.adjust(limits.maxAge), service(GhostDB.awaitIdle)])
      assert.strictEqual(yield* load("unused"), "old")
      yield* job(make().delete("a"))
      assert.strictEqual(yield* load("new"), "new")
    }
  }).pipe(Effect.provide(Logger.layer([])))
)

it.effect("concurrent first loads lose no name on servers without fences", () =>
  Effect.gen(function* () {
    const nodes = yield* Effect.provide(TestCluster, yield* Layer.build(TestCluster.layer({ emulateQuirks: true })))
    // The write of a list takes time, so that two of them overlap.
    const start = Effect.map(apart(nodes), (client) => {
      const backend = Service.backendOf(client)
      const put: typeof backend.put = (entries, options) =>
        entries.some(({ key }) => key.startsWith(ReservedKeys.tenants("")))
          ? Effect.delay(backend.put(entries, options), "5 millis")
          : backend.put(entries, options)
      return { run: inProcess(Service.make({ ...backend, put })), store: make() }
    })
    const [one, other, job] = yield* Effect.all([start, start, start])
    const loads = (row: string) =>
      Effect.forEach(
        [one, other, one, other, one, other],
        ({ run, store }, tenant) => run(GhostDB.withNamespace(store.getOrElse("a", Effect.succeed(row)), tenant)),
        { concurrency: "unbounded" }
      )
    const first = yield* Effect.forkChild(loads("old"))
    yield* Effect.all([TestClock.adjust("1 second"), Fiber.join(first), job.run(job.store.delete("a"))])
    assert.deepStrictEqual(yield* loads("new"), Array(6).fill("new"))
  }).pipe(Effect.provide(Logger.layer([])))
)

it.effect("with too many tenants, a removal outside namespaces is refused, and a put is not", () =>
  Effect.gen(function* () {
    const store = make()
    const tenants = Array.from({ length: TenantList.mostNames + 1 }, (_, at) => at)
    yield* Effect.forEach(tenants, (tenant) => GhostDB.withNamespace(store.getOrElse("a", Effect.succeed("")), tenant))
    assert.include(defectOf(yield* Effect.exit(store.delete("a"))), "has over 1000 tenants")
    assert.include(defectOf(yield* Effect.exit(store.invalidating("a")(Effect.die("ran")))), "has over 1000 tenants")
    assert.strictEqual(yield* store.put("a", "own"), "STORED")
    assert.strictEqual(yield* GhostDB.withoutNamespace(store.delete("a")), "REMOVED")
    yield* TestClock.adjust("3 days")
    assert.strictEqual(yield* make().delete("b"), "NOT_FOUND")
  }).pipe(Effect.provide([TestCluster.layer(), Logger.layer([])]))
)

it("a list keeps each tenant's later time, drops those that have ended, and has a fixed format", () => {
  const list = TenantList.fromJson({ tenants: { acme: 5, globex: 9, initech: 2, broken: "7" } })
  const merged = TenantList.merge(list, new Map(Object.entries({ acme: 7, globex: 8 })), 2)
  assert.deepStrictEqual(TenantList.toJson(merged), { tenants: { acme: 7, globex: 9 } })
  assert.strictEqual(TenantList.fromJson([]).size, 0)
})
