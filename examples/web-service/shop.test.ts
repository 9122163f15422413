import { createServer } from "node:http"
import { HttpServer } from "@effect/platform"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { TestCluster } from "effect-ghostdb"
import { Server } from "./Api.js"
import { Database } from "./Database.js"
import { Products } from "./Products.js"

const Shop = Server.pipe(
  Layer.provide(Products.Default),
  Layer.provideMerge(Layer.merge(Database.Default, TestCluster.layer({ nodes: 2 }))),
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

const save = (product: object) =>
  request("/products", {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(product)
  })

const matcha = { id: 4, name: "Matcha", category: "tea", price: 20 }

it.live("asks the database once, also for a product that it does not have", () =>
  Effect.gen(function* () {
    const db = yield* Database
    expect(yield* request("/products?id=1&id=2&id=4")).toMatchObject([{ id: 1 }, { id: 2 }])
    expect(yield* request("/products?id=2&id=4")).toMatchObject([{ id: 2 }])
    expect(yield* request("/products/1")).toMatchObject({ name: "Sencha" })
    expect(yield* db.queries).toBe(1)
  }).pipe(Effect.provide(Shop))
)

it.live("shows a saved product at once, in lists too", () =>
  Effect.gen(function* () {
    expect(yield* request("/products/4")).toBe(404)
    expect(yield* request("/products?id=1&id=4")).toHaveLength(1)
    expect(yield* request("/categories/tea")).toHaveLength(2)
    expect(yield* save(matcha)).toBe(204)
    expect(yield* request("/products?id=1&id=4")).toContainEqual(matcha)
    expect(yield* request("/categories/tea")).toContainEqual(matcha)
  }).pipe(Effect.provide(Shop))
)

it.live("reads from the database while the cache is down", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    yield* Effect.forEach(cluster.nodes, cluster.stop)
    expect(yield* request("/products/1")).toMatchObject({ name: "Sencha" })
    expect(yield* save(matcha)).toBe(503)
  }).pipe(Effect.provide(Shop))
)
