/** The versions of keys on nodes. `test/redis/commands/inner-keys.test.ts` has them on Redis. */
import { createHash } from "node:crypto"
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Logger, Option, Request, RequestResolver, Schema } from "effect"
import { GhostDB, type GhostDBService, NearCache, Ring, TestCluster } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { ofTenant } from "../../support/wrappers.ts"
import { innerKeysContract } from "./inner-keys.contract.ts"

const processesOn = Effect.fnUntraced(function* (options: Parameters<typeof TestCluster.layer>[0]) {
  const cluster = Context.get(yield* Layer.build(TestCluster.layer({ nodes: 3, ...options })), TestCluster)
  return { reader: yield* cluster.client(), writer: yield* cluster.client() }
})

const wrapped = (wrap: (db: GhostDBService) => GhostDBService) =>
  Effect.map(processesOn({}), ({ reader, writer }) => ({ reader: wrap(reader), writer: wrap(writer) }))

const hashing = (db: GhostDBService): GhostDBService => {
  const hash = (key: string) => createHash("sha256").update(key).digest("hex")
  return {
    ...db,
    get: (key) => db.get(hash(key)),
    put: (key, value, ttl) => db.put(hash(key), value, ttl),
    add: (key, value, ttl) => db.add(hash(key), value, ttl),
    delete: (key) => db.delete(hash(key))
  }
}

const near = (db: GhostDBService, layer: ReturnType<typeof NearCache.layer>) =>
  Effect.map(inProcess(db)(Layer.build(layer)), Context.get(GhostDB))

describe("on nodes", () => innerKeysContract(processesOn({})))
describe("on Go servers", () => innerKeysContract(processesOn({ emulateQuirks: true })))
describe("behind a wrapper with a prefix", () => innerKeysContract(wrapped((db) => ofTenant(db, "a"))))
describe("behind a wrapper that hashes keys", () => innerKeysContract(wrapped(hashing), "a plain delete"))
describe("in a consistent near cache", () =>
  innerKeysContract(
    Effect.flatMap(processesOn({}), ({ reader, writer }) =>
      Effect.all({ reader: near(reader, NearCache.layer({ capacity: 1000 })), writer: Effect.succeed(writer) })
    )
  ))
describe("in the writer's own near cache without a channel", () =>
  innerKeysContract(
    Effect.flatMap(processesOn({}), ({ reader }) =>
      Effect.map(near(reader, NearCache.layer({ capacity: 1000, ttl: "1 hour", consistent: false })), (db) => ({
        reader: db,
        writer: db
      }))
    )
  ))

describe("an outer entry", () => {
  const names = GhostDB.store("name", Schema.String, { ttl: "1 minute" })
  const pages = GhostDB.store("page", Schema.String, { ttl: "1 day" })
  const name = names.getOrElse("7", Effect.succeed("Ann"))
  const isCached = Effect.map(pages.get("7"), Option.isSome)
  const test = (title: string, body: () => Generator<Effect.Effect<unknown, unknown, GhostDB | TestCluster>>) =>
    it.effect(title, () => Effect.provide(Effect.gen(body), [TestCluster.layer({ nodes: 3 }), Logger.layer([])]))
  const owner = Effect.map(GhostDB.ring, (ring) => Ring.owner(ring, "name:7") ?? "")

  test("outlasts the TTL and the reload of its inner one, and still ends with that key", function* () {
    yield* pages.getOrElse("7", name)
    yield* TestClock.adjust("23 hours")
    yield* name
    expect(yield* isCached).toBe(true)
    yield* TestClock.adjust("5 minutes")
    yield* names.delete("7")
    expect(yield* isCached).toBe(false)
  })

  for (const how of ["getOrElse", "getOrElseMany", "get"] as const) {
    test(`ends with a key whose ${how} it has given up for the row, and hits from its second load on`, function* () {
      let [row, loads] = ["Ann", 0]
      const find = Effect.sync(() => row)
      const reads: Record<typeof how, Effect.Effect<unknown, unknown, GhostDB>> = {
        getOrElse: names.getOrElse("7", find),
        getOrElseMany: names.getOrElseMany(["7"], () => Effect.succeed([["7", row] as const])),
        get: names.get("7")
      }
      const givenUp = Effect.flatMap(Effect.forkChild(reads[how], { startImmediately: true }), Fiber.interrupt)
      const page = pages.getOrElse(
        "7",
        Effect.andThen(
          Effect.sync(() => loads++),
          Effect.andThen(givenUp, find)
        )
      )
      yield* page
      row = "Bea"
      yield* names.delete("7")
      expect([yield* page, yield* page, loads]).toEqual(["Bea", "Bea", 2])
      row = "Cy"
      yield* names.put("7", row)
      expect([yield* page, yield* page, loads]).toEqual(["Cy", "Cy", 3])
    })
  }

  for (const namespace of [undefined, "required"] as const) {
    test(`of a tenant ends with a key that a plain resolver has read, with namespace ${namespace}`, function* () {
      const users = GhostDB.store("user", Schema.String, { ttl: "1 minute", namespace })
      let [row, loads] = ["Ann", 0]
      const find = Effect.sync(() => `${row} ${++loads}`)
      const context = yield* Effect.context<GhostDB>()
      const resolver = RequestResolver.fromEffect<Request.Request<string, unknown>>(() =>
        Effect.provide(users.getOrElse("7", find), context)
      )
      const page = pages.getOrElse("7", Effect.request(Request.of<Request.Request<string, unknown>>()(), resolver))
      const [acme, other] = [GhostDB.withNamespace("acme"), GhostDB.withNamespace("other")]
      yield* acme(page)
      yield* other(users.delete("7"))
      expect(yield* acme(page)).toBe("Ann 1")
      row = "Bea"
      yield* acme(users.delete("7"))
      expect([yield* acme(page), yield* acme(page)]).toEqual(["Bea 2", "Bea 2"])
      if (namespace === "required") return
      row = "Cy"
      yield* users.delete("7")
      expect(yield* acme(page)).toBe("Cy 3")
    })
  }

  test("ends with a removal that the inner key's node has missed", function* () {
    const [cluster, node] = [yield* TestCluster, yield* owner]
    yield* pages.getOrElse("7", name)
    yield* cluster.stop(node)
    yield* names.delete("7")
    yield* cluster.start(node, { keep: true })
    yield* TestClock.adjust("1 minute")
    expect((yield* pages.lookup("7", name)).outcome).toBe("miss")
  })

  test("stays if its store inherits nothing, or lives only in the cache", function* () {
    const stores = [
      GhostDB.store("report", Schema.String, { ttl: "1 day", inheritTags: false }),
      GhostDB.store("session", Schema.String, { ttl: "1 day", transactional: false })
    ]
    for (const store of stores) yield* store.getOrElse("7", name)
    yield* names.delete("7")
    for (const store of stores) expect(yield* store.get("7")).toEqual(Option.some("Ann"))
  })

  test("stays after the refresh that has read its own key", function* () {
    yield* pages.refresh("7", Effect.as(pages.get("7"), "page"))
    expect(yield* isCached).toBe(true)
  })

  test("costs a write no further request", function* () {
    const cluster = yield* TestCluster
    const deletes = Effect.forEach(cluster.nodes, (node) =>
      Effect.flatMap(cluster.node(node), ({ commandCounts }) => Effect.map(commandCounts, (counts) => counts.delete))
    )
    yield* pages.getOrElse("7", name)
    yield* names.delete("7")
    expect((yield* deletes).reduce((sum, count) => sum + count)).toBe(1)
  })
})
