/**
 * Two layers stay two. Effect builds a layer once in a program, so a constant layer inside one of this package's would
 * give each later service what the first has provided to it.
 */
import { basename } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { FetchHttpClient } from "effect/http"
import { type GhostDB, GhostDBLive, TestCluster } from "effect-ghostdb"
import { publicDeclarations } from "../docs/public.ts"
import { patient } from "../support/patient.ts"
import { cachedName, results } from "../support/persistenceLayers.ts"
import { until } from "../support/until.ts"
import { rows, type Service } from "./rows.ts"
import { fetchAs, recordingNode } from "./senders.ts"

/** The ways to build services one after the other, while the earlier ones stay open. */
const programs = {
  "in one layer": (services: ReadonlyArray<Service>) =>
    Effect.provide(
      Effect.void,
      services.reduce((earlier, next) => Layer.provide(next, earlier))
    ),
  // A nested `Effect.provide` reuses the layers that the outer ones have built.
  nested: (services: ReadonlyArray<Service>) =>
    services.reduceRight<Effect.Effect<void, unknown, GhostDB>>(
      (later, next) => Effect.provide(later, next),
      Effect.void
    )
}

it("each public layer has a row", () => {
  const layers = publicDeclarations()
    .filter(({ category, name }) => category === "layers" || name.startsWith("layer"))
    .map(({ file, name }) => `${basename(file, ".ts")}.${name}`)
  expect(Object.keys(rows).sort()).toEqual(layers.sort())
})

describe("each service keeps its own", () => {
  for (const [name, { lacksServer, services }] of Object.entries(rows)) {
    for (const [shape, program] of Object.entries(programs)) {
      for (const order of ["in order", "reversed"]) {
        it.live.skipIf(lacksServer)(`${name}, ${shape}, ${order}`, () =>
          Effect.flatMap(services, (all) => program(order === "reversed" ? [...all].reverse() : all)).pipe(
            Effect.scoped,
            Effect.provide(TestCluster.layer({ client: patient }))
          )
        )
      }
    }
  }
})

describe("what a program provides on purpose applies", () => {
  const given = {
    Fetch: Layer.succeed(FetchHttpClient.Fetch, fetchAs("own")),
    RequestInit: Layer.succeed(FetchHttpClient.RequestInit, { headers: { sender: "own" } })
  }
  for (const [name, own] of Object.entries<Layer.Layer<never>>(given)) {
    it.live(`GhostDBLive fetches and polls its URL with the program's ${name}`, () =>
      Effect.gen(function* () {
        const { address, senders } = yield* recordingNode
        const live = GhostDBLive(`http://${address}/gdb.conf`, { pollInterval: "10 millis" })
        yield* Layer.build(Layer.provide(live, own))
        expect(senders.get("/gdb.conf")).toBe("own")
        senders.clear()
        yield* until(Effect.sync(() => senders.has("/gdb.conf")))
        expect(senders.get("/gdb.conf")).toBe("own")
      })
    )
  }

  for (const [name, layer] of Object.entries(results.own)) {
    it.effect(`two of Persistence.${name} with one prefix share the program's one client and its entries`, () =>
      Effect.gen(function* () {
        const seen: Array<string> = []
        const client = TestCluster.layer()
        const serviceOf = (value: string) =>
          Layer.effectDiscard(Effect.map(cachedName(value), (found) => seen.push(found))).pipe(
            Layer.provide(layer({ prefix: "shop" })),
            Layer.provide(client)
          )
        yield* Layer.build(Layer.provide(serviceOf("second"), serviceOf("first")))
        expect(seen).toEqual(["first", "first"])
      })
    )
  }
})
