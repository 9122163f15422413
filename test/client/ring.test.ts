import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Option } from "effect"
import { GhostDB, GhostDBTest, NearCache, Ring, TestCluster } from "effect-ghostdb"
import { heal, pass, test } from "../support/logged.ts"

const nodeOf = (key: string) => Effect.map(GhostDB.ring, (ring) => Option.getOrThrow(ring.pipe(Ring.lookup(key))))
const nodes = Effect.map(GhostDB.ring, Ring.nodes)

test("GhostDB.ring names the node that has a key, also while its owner is dead", () =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster
    const owner = yield* nodeOf("key")
    yield* GhostDB.put("key", 1)
    expect(yield* GhostDB.nodeSize(owner)).toEqual(Option.some(1))

    yield* cluster.inject(owner, "refuse")
    yield* GhostDB.put("key", 2)
    const inOutage = yield* GhostDB.ring
    expect(yield* GhostDB.nodeSize(yield* nodeOf("key"))).toEqual(Option.some(1))

    yield* Effect.andThen(heal, pass(60_000))
    expect(yield* nodeOf("key")).toBe(owner)
    expect(Ring.nodes(inOutage)).toEqual(cluster.nodes.filter((node) => node !== owner))
  }))

it.effect("a dead node stays on the ring if its keys do not fail over", () =>
  Effect.gen(function* () {
    const owner = yield* nodeOf("key")
    yield* (yield* TestCluster).inject(owner, "refuse")
    expect(yield* Effect.flip(GhostDB.put("key", 1))).toMatchObject({ _tag: "NoMoreServers" })
    expect(yield* nodeOf("key")).toBe(owner)
  }).pipe(Effect.provide(TestCluster.layer({ client: { failover: "none" } })))
)

test("middleware and wrappers pass the ring on, and a service without one has an empty ring", () =>
  Effect.gen(function* () {
    const [db, cluster] = [yield* GhostDB, yield* TestCluster]
    const behindAll = GhostDB.failOpen(nodes).pipe(
      Effect.provide(NearCache.layer({ capacity: 10, ttl: "1 hour", consistent: false }))
    )
    expect(yield* behindAll).toEqual(cluster.nodes)
    expect(yield* Effect.provideService(behindAll, GhostDB, { ...db, get: (key) => db.get(key) })).toEqual(
      cluster.nodes
    )
    expect(yield* Effect.provideService(behindAll, GhostDB, { ...db, ring: undefined })).toEqual([])
  }))

it.effect("the ring is empty once its layer has closed", () =>
  Effect.gen(function* () {
    const db = Context.get(yield* Effect.scoped(Layer.build(GhostDBTest)), GhostDB)
    expect(yield* Effect.provideService(nodes, GhostDB, db)).toEqual([])
  })
)
