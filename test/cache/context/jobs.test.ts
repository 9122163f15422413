import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, TestCluster } from "effect-ghostdb"
import type { Backend } from "../../../src/core/backend/Backend.ts"
import { aroundWrites } from "../../../src/core/backend/Middleware.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import { inProcess } from "../../support/clusters.ts"
import { defectOf } from "../../support/exits.ts"
import { jobsContract } from "./jobs.contract.ts"

const clusterOf = (options?: Parameters<typeof TestCluster.layer>[0]) =>
  Effect.flatMap(Layer.build(TestCluster.layer(options)), (built) => Effect.provide(TestCluster, built))

/** Connects a client that shares nothing with the others but the nodes. */
const apart = (nodes: TestCluster["Service"]) =>
  Effect.tap(nodes.client(), (client) =>
    Effect.sync(() =>
      Object.assign(Service.backendOf(client).context, { isInProcess: false, cluster: undefined, nodes: undefined })
    )
  )

describe("with clients of one process", () => jobsContract(Effect.map(clusterOf(), (nodes) => nodes.client())))

describe("with clients of several processes", () => jobsContract(Effect.map(clusterOf(), apart)))

describe("behind a wrapper", () =>
  jobsContract(
    Effect.map(clusterOf(), (nodes) => Effect.map(nodes.client(), (db) => ({ ...db, get: (key) => db.get(key) })))
  ))

describe("on servers without fences", () =>
  jobsContract(
    Effect.map(clusterOf({ emulateQuirks: true }), (nodes) => nodes.client()),
    { hasFences: false }
  ))

/** A client that lists its round trips, each with the number of its keys. */
const counted = Effect.gen(function* () {
  const backend = Service.backendOf(yield* Effect.flatMap(clusterOf(), apart))
  const trips: Array<string> = []
  const trip = <A, E>(name: string, command: Effect.Effect<A, E>) =>
    Effect.andThen(
      Effect.sync(() => trips.push(name)),
      command
    )
  const noting: Backend = {
    ...backend,
    get: (key, options) => trip("get 1", backend.get(key, options)),
    getMany: (keys, options) => trip(`get ${keys.length}`, backend.getMany(keys, options)),
    ...aroundWrites(backend, (targets, options, write, command) => trip(`${command} ${targets.length}`, write(options)))
  }
  const run = inProcess(Service.make(noting))
  return (call: Effect.Effect<unknown, unknown, GhostDB>) =>
    Effect.map(run(Effect.andThen(call, GhostDB.awaitIdle)), () => trips.splice(0).filter((one) => !one.endsWith(" 0")))
})

const make = (more: { readonly namespace?: "required" } = {}) =>
  GhostDB.store("plan", Schema.String, { ttl: "1 hour", ...more })

const load = (store: ReturnType<typeof make>, tenant: string | number) =>
  GhostDB.withNamespace(store.getOrElse("a", Effect.succeed("row")), tenant)

const test = (name: string, body: (tripsOf: Effect.Success<typeof counted>) => Effect.gen.Return<void, unknown>) =>
  it.effect(name, () => Effect.provide(Effect.flatMap(counted, Effect.fnUntraced(body)), Logger.layer([])))

test("a tenant's hit takes one round trip, and its first load is the same beside any number of tenants", function* (tripsOf) {
  const store = make()
  yield* tripsOf(load(store, "first"))
  const beside = [yield* tripsOf(load(store, "second"))]
  yield* tripsOf(Effect.forEach(Array(200).keys(), (tenant) => load(store, tenant)))
  assert.deepStrictEqual([...beside, yield* tripsOf(load(store, "last"))], Array(2).fill(["get 2", "put 1"]))
  assert.deepStrictEqual(yield* tripsOf(load(store, "last")), ["get 2"])
})

test("the hit of a tenant's written value takes one round trip", function* (tripsOf) {
  const store = make()
  yield* tripsOf(GhostDB.withNamespace(store.put("a", "cart"), "acme"))
  assert.deepStrictEqual(yield* tripsOf(load(store, "acme")), ["get 2"])
})

test("a store that demands a namespace pays nothing", function* (tripsOf) {
  const store = make({ namespace: "required" })
  assert.deepStrictEqual(yield* tripsOf(load(store, "acme")), ["get 1", "put 1"])
  assert.deepStrictEqual(yield* tripsOf(load(store, "acme")), ["get 1"])
  const writes = GhostDB.withNamespace(Effect.all([store.put("a", "own"), store.delete("a")]), "acme")
  assert.deepStrictEqual(yield* tripsOf(writes), ["put 1", "delete 1"])
})

test("a program without tenants reads one marker for a removal, and nothing more", function* (tripsOf) {
  const store = make()
  const read = store.getOrElse("a", Effect.succeed("row"))
  assert.deepStrictEqual(yield* tripsOf(Effect.all([read, read])), ["get 1", "put 1", "get 1"])
  assert.deepStrictEqual(yield* tripsOf(Effect.all([store.put("a", "own"), store.delete("a")])), [
    "put 1",
    "get 1",
    "delete 1"
  ])
})

for (const order of [
  ["1 day", "1 minute"],
  ["1 minute", "1 day"]
] as const) {
  test(`a job is refused until the last written value has expired, with TTLs of ${order.join(" and ")}`, function* (tripsOf) {
    const store = make()
    for (const ttl of order) yield* tripsOf(GhostDB.withNamespace(store.put("a", "cart", { ttl }), ttl))
    yield* TestClock.adjust("2 hours")
    assert.include(defectOf(yield* Effect.exit(tripsOf(store.delete("a")))), "may be an only copy")
    yield* TestClock.adjust("23 hours")
    yield* tripsOf(store.delete("a"))
  })
}
