import { describe, expect, layer } from "@effect/vitest"
import { Effect, type Layer, Option, Result } from "effect"
import { type Dialect, GhostDB, Ring, TestCluster } from "effect-ghostdb"
import { backendOf } from "../../../src/core/backend/Service.ts"
import type { Read } from "../../../src/core/model/Answer.ts"
import * as Fence from "../../../src/core/model/Fence.ts"
import { Ttl } from "../../../src/core/model/Ttl.ts"
import { embeddedLayer } from "../../support/clients.ts"

const keys = Array.from({ length: 20 }, (_, i) => `key:${i}`)

/** The client's commands on many keys, as the cache layer uses them. */
const own = Effect.map(GhostDB, (db) => {
  const many = backendOf(db)
  const ask = (keys: ReadonlyArray<string>, isExact: boolean) =>
    many.fences(
      keys.map((key) => ({ key })),
      isExact
    )
  const store = (value: string, fences: ReadonlyArray<Fence.Fence | undefined>) =>
    Effect.map(many.put(keys.map((key, i) => ({ key, value, ttl: Ttl.forever, fence: fences[i] }))), (results) =>
      results.map((result) => (Result.isSuccess(result) ? result.success : result.failure._tag))
    )
  const values = Effect.forEach(keys, GhostDB.get)
  return { ask, many, store, values }
})

const fenceOf = (read: Read) => (read._tag === "Miss" ? read.fence : undefined)

const all = <A>(value: A) => keys.map(() => value)

const contract = (name: string, nodes: Layer.Layer<GhostDB>) =>
  layer(nodes)(name, (it) => {
    it.effect("a miss carries a fence, which the public service leaves out", () =>
      Effect.gen(function* () {
        expect(yield* GhostDB.get("missing")).toBe(Option.none())
        expect(Fence.epochOf(fenceOf(yield* backendOf(yield* GhostDB).get("missing")))).toBeDefined()
      })
    )

    for (const [from, ask] of [
      [
        "misses",
        ({ many }: Effect.Success<typeof own>) =>
          Effect.map(many.getMany(keys), (found) =>
            found.map((one) => (Result.isSuccess(one) ? fenceOf(one.success) : undefined))
          )
      ],
      ["one question", ({ ask }: Effect.Success<typeof own>) => ask(keys, true)]
    ] as const) {
      it.effect(`what was loaded before a write is not stored: fences of ${from}`, () =>
        Effect.gen(function* () {
          yield* GhostDB.flush
          const client = yield* own
          const before = yield* ask(client)
          expect(before.filter((fence) => fence === undefined)).toEqual([])
          for (const key of keys) yield* GhostDB.delete(key)
          expect(yield* client.store("old", before)).toEqual(all("REFUSED"))
          expect(yield* client.values).toEqual(all(Option.none()))
          const after = yield* ask(client)
          expect(yield* client.store("new", after)).toEqual(all("STORED"))
          expect(yield* client.values).toEqual(all(Option.some("new")))
        })
      )
    }
  })

describe("fences", () => {
  for (const dialect of ["v1", "v2", "raft"] as const satisfies ReadonlyArray<Dialect>) {
    contract(`${dialect} nodes in memory`, TestCluster.layer({ dialect }))
    contract(`${dialect} nodes over HTTP`, embeddedLayer({ dialect }))
  }

  layer(TestCluster.layer())("when a node dies", (it) => {
    it.effect("its fences do not hold on the fallback node", () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        const client = yield* own
        const before = yield* client.ask(keys, true)
        yield* cluster.stop(Ring.owner(Ring.make(cluster.nodes), keys[0]!)!)
        const results = yield* client.store("loaded", before)
        // Nobody can tell whether the dead node had taken a write.
        expect(new Set(results)).toEqual(new Set(["STORED", "REFUSED"]))
      })
    )
  })

  layer(TestCluster.layer({ emulateQuirks: true }))("published servers", (it) => {
    it.effect("hand out no fences, and store a value whatever its fence", () =>
      Effect.gen(function* () {
        const { ask, store } = yield* own
        expect(yield* ask(keys, true)).toEqual(all(undefined))
        expect(fenceOf(yield* backendOf(yield* GhostDB).get("missing"))).toBeUndefined()
        expect(yield* store("value", all({ text: "1-a-1" }))).toEqual(all("STORED"))
      })
    )
  })
})
