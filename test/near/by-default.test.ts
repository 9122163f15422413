/** A near cache whose options do not say `consistent`. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Queue, Schema, Stream } from "effect"
import { GhostDB, type Invalidation, Invalidations, NearCache, TestCluster } from "effect-ghostdb"
import { until } from "../support/until.ts"

const roles = GhostDB.store("role", Schema.String, { ttl: "1 hour" })

type Options = Parameters<typeof NearCache.layer>[0]

/** Fills a near cache, lets another client invalidate the entry, and expects the new value at once. */
const expectCurrent = Effect.fnUntraced(function* (layer: ReturnType<typeof NearCache.layer>) {
  const other = yield* (yield* TestCluster).client()
  const near = yield* Layer.build(layer)
  let row = "admin"
  const load = Effect.sync(() => row)
  const read = Effect.provide(roles.getOrElse("ann", load), near)
  const { stats } = Context.get(near, NearCache)
  yield* until(Effect.map(Effect.andThen(read, stats), ({ hits }) => hits > 0))
  yield* Effect.sync(() => (row = "guest")).pipe(roles.invalidating("ann"), Effect.provideService(GhostDB, other))
  expect(yield* read).toBe("guest")
  return near
})

describe("a near cache is consistent by default", () => {
  it.live.each<[string, Partial<Options>]>([
    ["without a channel", {}],
    ["with the nodes' channel", { invalidations: Invalidations.throughNodes }],
    ["with a channel that cannot confirm", { invalidations: Invalidations.inProcess }]
  ])("%s", ([, options]) =>
    Effect.provide(expectCurrent(NearCache.layer({ capacity: 10, ...options, ttl: "1 hour" })), TestCluster.layer())
  )

  it.live("without a ttl", () => Effect.provide(expectCurrent(NearCache.layer({ capacity: 10 })), TestCluster.layer()))

  it.live("and still tells a channel of the user's own what it writes", () =>
    Effect.gen(function* () {
      const published = yield* Queue.unbounded<Invalidation>()
      const publish = (message: Invalidation) => Effect.asVoid(Queue.offer(published, message))
      const invalidations = { publish, stream: Stream.never }
      const near = yield* expectCurrent(NearCache.layer({ capacity: 10, invalidations }))
      yield* Effect.provide(roles.delete("bea"), near)
      const isOfBea = (message: Invalidation) => message._tag === "Keys" && message.keys.includes("role:bea")
      expect(yield* Effect.repeat(Queue.take(published), { until: isOfBea })).toMatchObject({ keys: ["role:bea"] })
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})
