/** An invalidation that reaches no server is sent later, and hides its entry from its own client until then. */

import { describe, expect } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, NearCache, TestCluster, Transactions } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { anotherProcess, inProcess } from "../../support/clusters.ts"
import { digestOf } from "../../support/digestOf.ts"
import { heal, pass, refuse, test } from "../../support/logged.ts"
import { ofTenant } from "../../support/wrappers.ts"

const options = {
  ttl: "1 hour",
  staleFor: "1 hour",
  clearable: true,
  tags: (_: string, id: string) => [`user:${id}`]
} as const
const names = GhostDB.store("name", Schema.String, options)
const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:" })
const other = Effect.flatMap(TestCluster, (cluster) => cluster.client())
const outage = refuse("put", "delete")

const invalidations: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  delete: names.delete("1"),
  deleteMany: names.deleteMany(["1", "2"]),
  "expire with keepStale": names.expire("1", { keepStale: true }),
  expireTags: GhostDB.expireTags(["user:1"]),
  "expireTags with keepStale": names.expireTags(["user:1"], { keepStale: true }),
  clear: names.clear,
  put: names.put("1", "new"),
  refresh: names.refresh("1", Effect.succeed("new")),
  "a transaction": Transactions.around(names.delete("1"))
}

const failingOpen = GhostDB.failOpen(Effect.map(GhostDB, (db) => db))

const clients = {
  "a client": Effect.map(GhostDB, (db) => db),
  failOpen: failingOpen,
  "a near cache": Effect.map(
    Layer.build(NearCache.layer({ capacity: 10, ttl: "1 hour", consistent: false })),
    Context.get(GhostDB)
  ),
  "a wrapper that hides failOpen": Effect.map(failingOpen, anotherProcess)
}

for (const [through, client] of Object.entries(clients)) {
  describe(`through ${through}`, () => {
    for (const [name, invalidate] of Object.entries(invalidations)) {
      test(`${name} is made up for`, () =>
        Effect.gen(function* () {
          const [here, there] = [inProcess(yield* client), inProcess(yield* other)]
          yield* here(Effect.all([names.put("1", "old"), names.get("1")]))
          yield* Effect.andThen(outage, Effect.exit(here(invalidate)))
          yield* Effect.andThen(pass(2000), heal)
          expect(yield* there(names.get("1"))).toEqual(Option.some("old"))
          expect(yield* here(names.get("1"))).toEqual(Option.none())
          expect((yield* here(names.getSomes(["1", "2"]))).size).toBe(0)
          yield* pass(300)
          expect(yield* there(names.getOrElse("1", Effect.succeed("new")))).toBe("new")
          expect(yield* here(names.getOrElse("1", Effect.succeed("new")))).toBe("new")
          expect(yield* here(names.get("1"))).toEqual(Option.some("new"))
        }))
    }
  })
}

test("an interrupted delete is retried in the background", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    yield* plain.put("1", "old")
    for (const node of cluster.nodes) yield* cluster.inject(node, "hang", { command: "delete", times: 1 })
    yield* Effect.flatMap(
      Effect.tap(Effect.forkChild(plain.delete("1")), () => settle),
      (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
    )
    yield* pass(100)
    expect(yield* GhostDB.get("plain:1")).toEqual(Option.none())
  }))

/** Interrupts a write while it reads the versions of its tags, and so before it has sent its value. */
const cutShort = (write: (hang: Effect.Effect<void>) => Effect.Effect<unknown, unknown, GhostDB>) =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const hang = Effect.forEach(cluster.nodes, (node) => cluster.inject(node, "hang", { command: "get" }))
    const fiber = yield* Effect.forkChild(write(Effect.asVoid(hang)))
    yield* Effect.all([settle, Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)), heal])
  })

test("a refresh that is interrupted before its write removes the old value", () =>
  Effect.gen(function* () {
    yield* names.put("1", "old")
    yield* cutShort((hang) => names.refresh("1", Effect.as(hang, "new"), { tags: (name) => [name] }))
    yield* pass(100)
    yield* pass(2000)
    expect(yield* GhostDB.get("name:1")).toEqual(Option.none())
  }))

test("after a put that is interrupted before its write, no caller joins an earlier load", () =>
  Effect.gen(function* () {
    yield* Effect.andThen(Effect.forkChild(names.getOrElse("1", Effect.delay(Effect.succeed("old"), 10))), settle)
    yield* cutShort((hang) => Effect.andThen(hang, names.put("1", "new")))
    const later = yield* Effect.forkChild(names.getOrElse("1", Effect.succeed("new")))
    yield* Effect.andThen(settle, pass(10))
    expect(yield* Fiber.join(later)).toBe("new")
  }))

test("a later put takes the place of the retry, and its value stays", () =>
  Effect.gen(function* () {
    yield* Effect.all([outage, GhostDB.failOpen(plain.delete("1")), heal, plain.put("1", "new")])
    expect(yield* plain.get("1")).toEqual(Option.some("new"))
    yield* pass(1000)
    expect(yield* plain.get("1")).toEqual(Option.some("new"))
  }))

test("a failed put removes no value that may live only in the cache, and neither does a failed load of a refresh", () =>
  Effect.gen(function* () {
    const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour", transactional: false })
    yield* Effect.all([plain.put("1", "old"), sessions.put("1", "old"), names.put("1", "old"), outage])
    yield* Effect.all([Effect.exit(plain.put("1", "new")), Effect.exit(sessions.put("1", "new"))])
    yield* Effect.exit(names.refresh("1", Effect.as(GhostDB.put("other", 1), "new")))
    yield* Effect.andThen(heal, pass(1000))
    for (const read of [plain.get("1"), sessions.get("1"), names.get("1")])
      expect(yield* read).toEqual(Option.some("old"))
  }))

test("a wrapper that takes the tenant from its caller gets each retry as that tenant", () =>
  Effect.gen(function* () {
    const Tenant = Context.Service<string>("test/Tenant")
    const wrapper = ofTenant(yield* GhostDB, Effect.map(Effect.serviceOption(Tenant), Option.getOrThrow))
    const as = <A, E>(tenants: string, effect: Effect.Effect<A, E, GhostDB>) =>
      Effect.forEach([...tenants], (tenant) => inProcess(wrapper)(Effect.provideService(effect, Tenant, tenant)))
    yield* Effect.all([as("abc", plain.put("1", "old")), outage, as("ab", Effect.exit(plain.delete("1"))), heal])
    yield* Effect.andThen(as("c", plain.put("1", "new")), pass(300))
    expect(yield* as("abc", Effect.map(plain.get("1"), Option.getOrNull))).toEqual([null, null, "new"])
  }))

for (const [what, wrap] of [
  ["a client", (db: GhostDBService) => db],
  ["the client behind a wrapper", anotherProcess]
] as const) {
  test(`the log names what is lost when ${what} is closed`, (logged) =>
    Effect.gen(function* () {
      const calls = Effect.all([Effect.exit(names.delete("1")), Effect.exit(GhostDB.expireTags(["user:2"]))])
      yield* outage
      yield* Effect.scoped(Effect.flatMap(other, (db) => inProcess(wrap(db))(calls)))
      yield* pass(300)
      expect(logged("the client is closed")).toEqual([
        expect.stringContaining(`the key ${digestOf("name:1")}, the tag ${digestOf("user:2")}`)
      ])
    }))
}
