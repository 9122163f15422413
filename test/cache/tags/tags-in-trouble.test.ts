/** Tags between processes whose clocks differ, and when servers lose tag versions or do not answer. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, NearCache, Ring, TestCluster } from "effect-ghostdb"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { afterGet, tapped } from "../../support/tapped.ts"

const hour = 3_600_000
const fixed = GhostDB.forSchema(Schema.Number, { prefix: "f:", expiry: "exact", tags: ["tag"] })
const computed = GhostDB.forSchema(Schema.Number, { prefix: "c:", expiry: "exact", tags: () => ["tag"] })
const expire = GhostDB.expireTags(["tag"])
const soften = GhostDB.expireTags(["tag"], { keepStale: true })
const versionKey = ReservedKeys.tag("tag")

const client = Effect.flatMap(TestCluster, (cluster) => cluster.client())
const oneNode = (emulateQuirks = false) => Effect.provide(TestCluster.layer({ nodes: 1, emulateQuirks }))

/** Runs an effect in a process that knows nothing yet, and whose clock says this time. */
const at = <A, E>(time: number, effect: Effect.Effect<A, E, GhostDB>) =>
  Effect.scoped(Effect.flatMap(Effect.andThen(TestClock.setTime(time), client), (db) => inProcess(db)(effect)))

for (const emulateQuirks of [false, true]) {
  describe(emulateQuirks ? "on published servers" : "on nodes of this package", () => {
    for (const [name, store] of Object.entries({ fixed, computed })) {
      it.effect(`a ${name} tag ends what a process with a later clock has stored`, () =>
        Effect.gen(function* () {
          yield* at(2 * hour, Effect.zip(store.put("put", 1), store.getOrElse("loaded", Effect.succeed(1))))
          const both = at(hour, Effect.all([store.get("put"), store.get("loaded")]))
          expect(yield* both).toEqual([Option.some(1), Option.some(1)])
          yield* at(hour, expire)
          expect(yield* both).toEqual([Option.none(), Option.none()])
        }).pipe(oneNode(emulateQuirks))
      )

      it.effect(`a ${name} tag leaves what a process with an earlier clock stores afterwards`, () =>
        Effect.gen(function* () {
          yield* at(2 * hour, expire)
          yield* at(hour, store.put("a", 1))
          expect(yield* at(hour, store.get("a"))).toEqual(Option.some(1))
        }).pipe(oneNode(emulateQuirks))
      )
    }

    it.effect("entries stay expired if their tag version is lost and a process remembers an older one", () =>
      Effect.gen(function* () {
        yield* Effect.zip(expire, fixed.put("a", 1))
        yield* at(hour, Effect.zip(expire, GhostDB.delete(versionKey)))
        expect(yield* fixed.get("a")).toEqual(Option.none())
        expect(yield* at(hour, fixed.get("a"))).toEqual(Option.none())
      }).pipe(oneNode(emulateQuirks))
    )
  })
}

it.effect("a tag version that a node has evicted still ends its entries", () =>
  Effect.gen(function* () {
    yield* at(2 * hour, fixed.put("a", 1))
    yield* at(hour, expire)
    for (const key of "vwxyz") yield* Effect.zip(GhostDB.get("f:a"), GhostDB.put(key, 0))
    expect([yield* GhostDB.get("f:a"), yield* GhostDB.get(versionKey)].map(Option.isSome)).toEqual([true, false])
    expect(yield* fixed.get("a")).toEqual(Option.none())
  }).pipe(Effect.provide(TestCluster.layer({ nodes: 1, keyspaceSize: 3 })))
)

it.effect("a tag version that was deleted, as a client with a dialect does before a put, still ends its entries", () =>
  Effect.gen(function* () {
    yield* fixed.put("a", 1)
    yield* at(hour, expire)
    expect(yield* (yield* client).delete(versionKey)).toBe("REMOVED")
    expect(yield* at(hour, fixed.get("a"))).toEqual(Option.none())
  }).pipe(oneNode())
)

/** An entry on another node than its tag version, whose node can be stopped. */
const apart = Effect.gen(function* () {
  const { nodes, start, stop } = yield* TestCluster
  const ownerOf = (key: string) => Ring.owner(Ring.make(nodes), key)!
  const key = [..."abcdefghijklmnop"].find((key) => ownerOf(`f:${key}`) !== ownerOf(versionKey))!
  yield* fixed.put(key, 1)
  return { key, stop: stop(ownerOf(versionKey)), start: (keep: boolean) => start(ownerOf(versionKey), { keep }) }
})

it.effect("a value that was loaded while its tag's node was down is still a hit when that node returns", () =>
  Effect.gen(function* () {
    const { key, start, stop } = yield* apart
    yield* stop
    expect(yield* fixed.getOrElse(key, Effect.succeed(2))).toBe(2)
    yield* start(true)
    expect(yield* at(hour, fixed.get(key))).toEqual(Option.some(2))
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("a value loaded while its tag's node was down stays a hit, even if the tag version was evicted before", () =>
  Effect.gen(function* () {
    const { key, start, stop } = yield* apart
    yield* (yield* client).delete(versionKey)
    expect(yield* fixed.getOrElse(key, Effect.succeed(2))).toBe(2)
    yield* stop
    expect(yield* fixed.getOrElse(key, Effect.succeed(3))).toBe(3)
    yield* start(true)
    expect(yield* at(hour, fixed.get(key))).toEqual(Option.some(3))
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("a tag version that a node has lost in a restart still ends its entries", () =>
  Effect.gen(function* () {
    const { key, start, stop } = yield* apart
    yield* Effect.all([at(0, expire), stop, start(false)])
    expect(yield* fixed.get(key)).toEqual(Option.none())
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("keepStale does not undo what another process expires between its read and its write", () =>
  Effect.gen(function* () {
    const read = fixed.getOrElse("a", Effect.succeed(2), { staleFor: "1 minute" })
    const between = yield* Effect.cached(Effect.orDie(inProcess(yield* client)(expire)))
    yield* fixed.put("a", 1)
    yield* inProcess(yield* tapped(afterGet(() => between)))(soften)
    expect(yield* read).toBe(2)
    yield* fixed.put("a", 3)
    yield* Effect.zip(soften, soften)
    expect(yield* read).toBe(3)
  }).pipe(oneNode())
)

it.effect("a near cache that holds an old tag version does not hide a newer entry", () =>
  Effect.gen(function* () {
    yield* Effect.zip(fixed.put("a", 1), fixed.get("a"))
    yield* at(0, Effect.zip(expire, fixed.put("b", 2)))
    expect(yield* fixed.get("b")).toEqual(Option.some(2))
  }).pipe(Effect.provide(NearCache.layer({ capacity: 10, ttl: 60, consistent: false })), oneNode())
)

it.effect("a value whose fence could not be fetched replaces nothing", () =>
  Effect.gen(function* () {
    const { inject, nodes } = yield* TestCluster
    yield* Effect.zip(fixed.put("a", 0), expire)
    yield* inject(nodes[0]!, { reply: "", status: 502 }, { command: "ping", times: 1 })
    expect(yield* fixed.getOrElse("a", Effect.as(at(0, fixed.put("a", 2)), 1))).toBe(1)
    expect(yield* fixed.get("a")).toEqual(Option.some(2))
  }).pipe(oneNode())
)
