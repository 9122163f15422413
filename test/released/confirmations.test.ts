/** Consistent near caches on the nodes of another release. */
import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Option } from "effect"
import { codeSince, load, previous, sources } from "./releases.ts"

const clients = (await codeSince("0.7.0-78c141e")).map(({ name }) => ["client", name] as const)

it.effect.each([...clients, ["nodes", previous] as const])(
  "a consistent near cache answers from memory and sees each write, with the %s of %s",
  ([earlier, name]) =>
    Effect.gen(function* () {
      const release = yield* Effect.promise(() => load(name))
      const of = (part: typeof earlier) => (part === earlier ? release : sources)
      const nodes = (yield* of("nodes").NodeServer.cluster({ nodes: 3 })).map(({ address }) => address)
      const { Client, GhostDB, Invalidations, NearCache, SocketTransport } = of("client")
      const writer = yield* Effect.provide(Client.make({ nodes }), SocketTransport.layer)
      // The test's clock stands still, so no second poll is sent, and only confirmations tell of writes.
      const near = yield* NearCache.layer({
        capacity: 100,
        ttl: "1 hour",
        consistent: true,
        invalidations: Invalidations.throughNodes
      }).pipe(Layer.provide(Client.layer({ nodes })), Layer.provide(SocketTransport.layer), Layer.build)
      for (let value = 0; value < 20; value++) {
        const key = `key ${(value % 5) * 7919}`
        yield* writer.put(key, value)
        const reads = yield* Effect.replicateEffect(Context.get(near, GhostDB).get(key), 4)
        expect(reads.map(Option.getOrNull)).toEqual([value, value, value, value])
      }
      expect((yield* Context.get(near, NearCache).stats).hits).toBeGreaterThanOrEqual(40)
    })
)
