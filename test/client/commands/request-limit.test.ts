/** A message about a value that is too large names the option by which its client's user can raise the limit. */

import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { KeyValueStore } from "effect/persistence"
import { GhostDB, GhostDBMemory, GhostDBTest, NearCache } from "effect-ghostdb"
import * as GhostKeyValueStore from "effect-ghostdb/KeyValueStore"
import { recorder } from "../../support/recorder.ts"

const texts = GhostDB.store("text", Schema.String, { ttl: "1 hour" })

const writes: Record<string, (value: string) => Effect.Effect<unknown, unknown, GhostDB>> = {
  put: (value) => GhostDB.put("key", value),
  putMany: (value) => GhostDB.putMany(Object.entries({ a: value, b: value })),
  "a load": (value) => texts.getOrElse("key", Effect.succeed(value)),
  "an adapter": (value) =>
    Effect.flatMap(KeyValueStore.KeyValueStore, (store) => store.set("key", value)).pipe(
      Effect.catch((error) => Effect.logWarning(error.message)),
      Effect.provide(GhostKeyValueStore.layer({ prefix: "kv:" }))
    )
}

const memory = GhostDBMemory({ maxBytes: 100_000 })
const near = Layer.provide(NearCache.layer({ capacity: 10, ttl: 60, consistent: false }), memory)
const ofMemory = { length: 60_000, named: "half of maxBytes", lacking: "maxRequestBytes" }

describe.each([
  { name: "GhostDBMemory", layer: memory, ...ofMemory },
  { name: "GhostDBMemory behind a near cache", layer: near, ...ofMemory },
  { name: "GhostDBTest", layer: GhostDBTest, length: 4_200_000, named: "TestCluster", lacking: "maxBytes" }
])("on $name", ({ lacking, layer, length, named }) => {
  for (const [way, write] of Object.entries(writes)) {
    it.effect(`${way} names ${named}`, () =>
      Effect.gen(function* () {
        const log = recorder()
        yield* write("x".repeat(length)).pipe(Effect.provide(Layer.provideMerge(layer, log.layer)))
        expect(log.lines).not.toEqual([])
        for (const line of log.lines) {
          expect(JSON.stringify(line)).toContain(named)
          expect(JSON.stringify(line)).not.toContain(lacking)
        }
      })
    )
  }
})
