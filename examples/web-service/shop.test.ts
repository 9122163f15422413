import { createServer } from "node:http"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { expect, layer, vi } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { HttpServer } from "effect/http"
import { SqlClient } from "effect/sql"
import { TestCluster } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { Server } from "./Api.ts"
import { Migrated, tables } from "./Database.ts"
import { Products } from "./Products.ts"
import { Embedded } from "./Sql.ts"

// On a busy machine, the embedded database needs more time than vitest gives by default.
vi.setConfig({ hookTimeout: 120_000, testTimeout: 120_000 })

const Local = PgCache.layer(tables, { migrate: true, audit: true })
const Shared = PgCache.layerShared(tables, { migrate: true, audit: true, release: "test" })

/**
 * Each test has a server and a cache of its own. With `audit`, a load that reads rows without saying so fails the test,
 * and so does a hit that differs from the database.
 */
const shopOn = (cache: typeof Shared) =>
  Server.pipe(
    Layer.provide(Products.layer),
    Layer.provideMerge(cache),
    Layer.provide(Migrated),
    Layer.provideMerge(TestCluster.layer({ nodes: 2 })),
    Layer.provideMerge(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 0 }))
  )

/** The JSON of a reply, or its status if that is not 200. */
const request = (path: string, init: RequestInit = {}) =>
  HttpServer.addressFormattedWith((url) =>
    Effect.promise(async (): Promise<unknown> => {
      const reply = await fetch(`${url}${path}`, init)
      return reply.status === 200 ? reply.json() : reply.status
    })
  )

const put = (path: string, body: object) =>
  request(path, { method: "PUT", headers: { "content-type": "application/json" }, body: JSON.stringify(body) })

const matcha = { id: 4, name: "Matcha", category: "tea", price: 20 }

// The embedded database takes seconds to start, so the tests share it. Each ends by dropping its tables.
layer(Embedded, { excludeTestServices: true })("the shop", (it) => {
  const dropTables = Effect.flatMap(SqlClient.SqlClient, (sql) =>
    Effect.orDie(Effect.all([sql`drop table products`, sql`drop schema ghostdb_log cascade`]))
  )
  /** The layer closes before the test's own failure counts, so that the report has the audit's finding, and not a 500. */
  const inShop = <A, E, R>(test: Effect.Effect<A, E, R>, cache: typeof Shared = Local) =>
    Effect.ensuring(Effect.flatten(Effect.provide(Effect.exit(test), shopOn(cache))), dropTables)

  // This test comes first, since a process shares a query only while it has built its service once.
  it.effect("reads and writes while the nodes are down", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      expect(yield* put("/products", matcha)).toBe(204)
      expect(yield* request("/products/4")).toEqual(matcha)
    }).pipe((test) => inShop(test, Shared))
  )

  it.effect("answers from the cache, also for a product that it does not have", () =>
    Effect.gen(function* () {
      for (const hits of [0, 2]) {
        expect(yield* request("/products/1")).toMatchObject({ name: "Sencha" })
        expect(yield* request("/products/4")).toBe(404)
        expect(yield* PgCache.stats).toMatchObject({ hits, misses: 2 })
      }
      expect(yield* request("/products/1e10")).toBe(400)
    }).pipe(inShop)
  )

  it.effect("shows a saved product at once, in lists too", () =>
    Effect.gen(function* () {
      expect(yield* request("/products/4")).toBe(404)
      expect(yield* request("/products?id=1&id=4")).toHaveLength(1)
      expect(yield* request("/categories/tea")).toHaveLength(2)
      expect(yield* put("/products", matcha)).toBe(204)
      expect(yield* request("/products?id=1&id=4")).toContainEqual(matcha)
      expect(yield* request("/categories/tea")).toContainEqual(matcha)
      expect(yield* put("/products", { ...matcha, category: "powder" })).toBe(204)
      expect(yield* request("/categories/tea")).toHaveLength(2)
    }).pipe(inShop)
  )

  it.effect("changes a total when one of its products changes", () =>
    Effect.gen(function* () {
      expect(yield* request("/total?id=1&id=2")).toBe(16)
      expect(yield* put("/prices", [{ id: 2, price: 8 }])).toBe(204)
      expect(yield* request("/total?id=1&id=2")).toBe(17)
    }).pipe(inShop)
  )

  it.effect("changes all prices of a request, or none", () =>
    Effect.gen(function* () {
      const toTen = (...ids: ReadonlyArray<number>) =>
        put(
          "/prices",
          ids.map((id) => ({ id, price: 10 }))
        )
      expect(yield* toTen(1, 99)).toBe(404)
      expect(yield* request("/products?id=1&id=2")).toMatchObject([{ price: 9 }, { price: 7 }])
      expect(yield* toTen(1, 2)).toBe(204)
      expect(yield* request("/products?id=1&id=2")).toMatchObject([{ price: 10 }, { price: 10 }])
    }).pipe(inShop)
  )

  it.effect("shows a write at once that has bypassed the repository", () =>
    Effect.gen(function* () {
      const sql = yield* SqlClient.SqlClient
      expect(yield* request("/products/3")).toMatchObject({ price: 12 })
      expect(yield* request("/categories/coffee")).toMatchObject([{ price: 12 }])
      yield* sql`update products set price = 13 where id = 3`
      expect(yield* request("/products/3")).toMatchObject({ price: 13 })
      expect(yield* request("/categories/coffee")).toMatchObject([{ price: 13 }])
    }).pipe(inShop)
  )
})
