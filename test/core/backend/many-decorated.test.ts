/** Many keys through decorated clients, and through services written by hand. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Latch, Layer, Option, Result } from "effect"
import { GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { afterGet, tapped } from "../../support/tapped.ts"

const gets = Effect.flatMap(TestCluster, (cluster) =>
  Effect.map(
    Effect.forEach(cluster.nodes, (node) => Effect.flatMap(cluster.node(node), ({ commandCounts }) => commandCounts)),
    (counts) => counts.reduce((sum, { get }) => sum + get, 0)
  )
)

const some = (value: number) => Result.succeed(Option.some(value))

describe("many keys, decorated", () => {
  it.effect("failing open, an outage is a miss for each key", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      expect([...(yield* GhostDB.getMany(["a", "b"])).values()]).toEqual([
        Result.succeed(Option.none()),
        Result.succeed(Option.none())
      ])
      expect([...(yield* GhostDB.putMany([["a", 1]])).values()]).toEqual([Result.succeed("NOT_STORED")])
      expect([...(yield* GhostDB.deleteMany(["a", "b"])).values()]).toEqual([
        Result.succeed("NOT_FOUND"),
        Result.succeed("NOT_FOUND")
      ])
    }).pipe(Effect.provide(TestCluster.layer({ client: { failOpen: true } })))
  )

  it.effect("a near cache answers what it holds, requests the rest together, and drops written keys", () =>
    Effect.gen(function* () {
      yield* GhostDB.putMany([
        ["a", 1],
        ["b", 2]
      ])
      yield* GhostDB.get("a")
      const before = yield* gets
      expect([...(yield* GhostDB.getMany(["b", "a", "c"]))]).toEqual([
        ["b", some(2)],
        ["a", some(1)],
        ["c", Result.succeed(Option.none())]
      ])
      expect((yield* gets) - before).toBe(2)
      yield* GhostDB.getMany(["a", "b"])
      expect((yield* gets) - before).toBe(2)
      yield* GhostDB.putMany([["a", 10]])
      yield* GhostDB.deleteMany(["b"])
      expect([...(yield* GhostDB.getMany(["a", "b"])).values()]).toEqual([some(10), Result.succeed(Option.none())])
    }).pipe(
      Effect.provide(
        NearCache.layer({ capacity: 10, ttl: 60, consistent: false }).pipe(Layer.provideMerge(TestCluster.layer()))
      )
    )
  )

  it.effect("concurrent callers of the same keys cause one request to the nodes, and each gets all values", () =>
    Effect.gen(function* () {
      yield* GhostDB.putMany([
        ["a", 1],
        ["b", 2],
        ["c", 3]
      ])
      const before = yield* gets
      const [first, second] = yield* Effect.all([GhostDB.getMany(["a", "b"]), GhostDB.getMany(["b", "a", "c"])], {
        concurrency: "unbounded"
      })
      expect([...first.values()]).toEqual([some(1), some(2)])
      expect([...second.values()]).toEqual([some(2), some(1), some(3)])
      expect((yield* gets) - before).toBe(3)
    }).pipe(
      Effect.provide(
        NearCache.layer({ capacity: 10, ttl: 60, consistent: false }).pipe(Layer.provideMerge(TestCluster.layer()))
      )
    )
  )

  /** A near cache over a client whose replies wait: `open` releases those of a key, and `asked` lists the requests. */
  const gated = Effect.gen(function* () {
    const [gates, asked] = [{ a: yield* Latch.make(), b: yield* Latch.make() }, [] as Array<string>]
    yield* GhostDB.putMany(Object.entries({ a: 1, b: 2 }))
    const db = yield* tapped(afterGet((key) => Effect.as((key === "a" ? gates.a : gates.b).await, asked.push(key))))
    const context = yield* Layer.build(
      NearCache.layer({ capacity: 10, ttl: 60, consistent: false }).pipe(Layer.provide(Layer.succeed(GhostDB, db)))
    )
    const fork = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
      Effect.tap(Effect.forkChild(Effect.provide(effect, context)), () => settle)
    return { asked, fork, open: (key: "a" | "b") => gates[key].open }
  })

  it.effect("keys already requested by another caller may arrive before the rest", () =>
    Effect.gen(function* () {
      const { asked, fork, open } = yield* gated
      const one = yield* fork(GhostDB.get("a"))
      const many = yield* fork(GhostDB.getMany(["a", "b"]))
      yield* open("a")
      yield* Fiber.join(one)
      yield* open("b")
      expect([...(yield* Fiber.join(many)).values()]).toEqual([some(1), some(2)])
      expect(asked).toEqual(["a", "b"])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a request that its first caller has abandoned goes on for another, and ends with the last", () =>
    Effect.gen(function* () {
      const { asked, fork, open } = yield* gated
      const one = yield* fork(GhostDB.getMany(["a", "b"]))
      const [ofA, ofB] = [yield* fork(GhostDB.getMany(["a"])), yield* fork(GhostDB.getMany(["b"]))]
      yield* Effect.all([Effect.andThen(Fiber.interrupt(one), Fiber.await(one)), settle, open("a")])
      expect([...(yield* Fiber.join(ofA)).values()]).toEqual([some(1)])
      expect(Exit.hasInterrupts(yield* Effect.andThen(Fiber.interrupt(ofB), Fiber.await(ofB)))).toBe(true)
      const later = yield* fork(GhostDB.get("b"))
      expect(yield* Effect.andThen(open("b"), Fiber.join(later))).toEqual(Option.some(2))
      expect(asked).toEqual(["a", "b", "b"])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a service that overrides a command overrides it for many keys too", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      yield* GhostDB.put("a", 1)
      const changed = { ...db, get: () => Effect.succeedSome(7) }
      const values = yield* Effect.provideService(GhostDB.getMany(["a", "b"]), GhostDB, changed)
      expect([...values.values()]).toEqual([some(7), some(7)])
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})
