/** A `set` of an adapter that has answered has replaced the old value, also if it could not store its own. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Layer, type Scope } from "effect"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../redis/observed.ts"
import { isInstalled } from "../redis/programs.ts"
import { shared } from "../redis/shared.ts"
import { inProcess } from "../support/clusters.ts"
import { recorder } from "../support/recorder.ts"
import { persisted, textIn } from "../support/stored.ts"
import * as TestClock from "../support/TestClock.ts"
import { ofTenant } from "../support/wrappers.ts"

type Connect = Effect.Effect<GhostDBService, unknown, Scope.Scope>

const maxRequestBytes = 2000

const onNodes = Effect.map(
  Layer.build(TestCluster.layer()),
  (context): Connect => Context.get(context, TestCluster).client({ maxRequestBytes })
)

const onRedis = Effect.map(
  shared("server"),
  ([port]): Connect => Redis.make({ url: `redis://127.0.0.1:${port}`, prefix: ownPrefix(), maxRequestBytes })
)

const services: Readonly<Record<string, (db: GhostDBService) => Connect>> = {
  "a client": Effect.succeed,
  "one that fails open": (db) => inProcess(db)(GhostDB.failOpen(GhostDB)),
  "a near cache": (db) =>
    Effect.map(
      Layer.build(
        NearCache.layer({ capacity: 10, ttl: "1 hour", consistent: false }).pipe(
          Layer.provide(Layer.succeed(GhostDB, db))
        )
      ),
      Context.get(GhostDB)
    ),
  "a tenant's wrapper": (db) => Effect.succeed(ofTenant(db, "tenant"))
}

const [old, current] = [["old"], ["new"]]

const cut = "secret 🎉".slice(0, 8)

/** Runs an effect in a fiber of its own, which has missed nothing. */
const elsewhere = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.flatMap(Effect.forkChild(effect), Fiber.join)

type Store = Effect.Success<ReturnType<typeof persisted>>

/** Misses the key "a" in a fiber of its own, and gives the effect that lets that fiber set the value. */
const beginLoad = Effect.fnUntraced(function* (store: Store, value: object) {
  const [missed, loaded] = [yield* Latch.make(), yield* Latch.make()]
  const fiber = yield* Effect.forkChild(
    Effect.gen(function* () {
      expect(yield* Effect.ensuring(store.get("a"), missed.open)).toBe(undefined)
      yield* loaded.whenOpen(store.set("a", value))
    })
  )
  yield* missed.await
  return Effect.andThen(loaded.open, Fiber.join(fiber))
})

const load = (store: Store, value: object) => Effect.flatten(beginLoad(store, value))

for (const [server, start, isSkipped] of [
  ["nodes", onNodes, false],
  ["Redis", onRedis, !isInstalled]
] as const) {
  for (const [name, serviceOf] of Object.entries(services)) {
    const scene = Effect.gen(function* () {
      const connect = Effect.flatMap(yield* start, serviceOf)
      const open = Effect.flatMap(connect, (db) => inProcess(db)(persisted("roles")))
      /** A new process has nothing in its near cache. */
      const read = (key = "a") => Effect.flatMap(open, (store) => elsewhere(store.get(key)))
      return { connect, mine: yield* open, other: yield* open, read }
    })

    describe.skipIf(isSkipped)(`on ${server}, through ${name}`, () => {
      const writes: Readonly<Record<string, (store: Store) => Effect.Effect<unknown, unknown>>> = {
        loaded: (store) => load(store, old),
        set: (store) => elsewhere(store.set("a", old)),
        "loaded after a clear": (store) => Effect.andThen(elsewhere(store.clear), load(store, old))
      }
      for (const [how, write] of Object.entries(writes)) {
        it.effect(`a set after a miss leaves no value that another process has ${how}`, () =>
          Effect.gen(function* () {
            const { mine, other, read } = yield* scene
            yield* mine.get("a")
            yield* write(other)
            expect(yield* read()).toEqual(old)
            yield* mine.set("a", current)
            expect([yield* read(), yield* mine.get("a")]).toEqual([undefined, undefined])
          })
        )
      }

      it.effect("setMany removes keys that another process set differently; a repeated key's last entry wins", () =>
        Effect.gen(function* () {
          const { mine, other, read } = yield* scene
          yield* mine.getMany("a", "b", "c")
          yield* elsewhere(other.setMany(["a", old], ["b", current]))
          yield* mine.setMany(["a", current], ["b", old], ["b", current], ["c", current], ["d", current])
          expect(yield* Effect.forEach([..."abcd"], (key) => read(key))).toEqual([undefined, current, current, current])
        })
      )

      for (const isRemoved of [false, true]) {
        it.effect(`a slow load does not undo a set after a miss${isRemoved ? " and a remove" : ""}`, () =>
          Effect.gen(function* () {
            const { mine, other, read } = yield* scene
            yield* mine.get("a")
            if (isRemoved) yield* elsewhere(other.remove("a"))
            const endLoad = yield* beginLoad(other, old)
            yield* mine.set("a", current)
            yield* endLoad
            expect(yield* read()).not.toEqual(old)
          })
        )
      }

      it.effect("two processes that load the same value leave it cached", () =>
        Effect.gen(function* () {
          const { mine, other, read } = yield* scene
          yield* Effect.all([yield* beginLoad(mine, { a: 1, b: 2 }), yield* beginLoad(other, { b: 2, a: 1 })])
          expect(yield* read()).toEqual({ a: 1, b: 2 })
        })
      )

      it.effect("loads that overlap without a pause cache their value again after a remove", () =>
        Effect.gen(function* () {
          const { mine, other, read } = yield* scene
          let endLoad = yield* beginLoad(mine, old)
          yield* elsewhere(other.remove("a"))
          for (const store of [other, mine, other, mine]) {
            const endNext = yield* beginLoad(store, current)
            yield* endLoad
            endLoad = endNext
          }
          yield* endLoad
          expect(yield* read()).toEqual(current)
        })
      )

      it.effect("a set of the value that an earlier set was refused leaves no value that was loaded in between", () =>
        Effect.gen(function* () {
          const { mine, other, read } = yield* scene
          const [endFirst, endSecond] = [yield* beginLoad(mine, current), yield* beginLoad(mine, current)]
          yield* Effect.andThen(elsewhere(other.remove("a")), endFirst)
          // The row changes, is loaded, and changes back.
          const endLoad = yield* beginLoad(other, old)
          yield* Effect.andThen(endSecond, endLoad)
          expect(yield* read()).not.toEqual(old)
        })
      )

      it.effect("equal loads from before a remove do not store their value", () =>
        Effect.gen(function* () {
          const { mine, other, read } = yield* scene
          const endFirst = yield* beginLoad(mine, old)
          yield* Effect.andThen(elsewhere(other.remove("a")), endFirst)
          const ends = [yield* beginLoad(mine, old), yield* beginLoad(other, old), yield* beginLoad(mine, old)]
          yield* Effect.andThen(elsewhere(other.remove("a")), Effect.all(ends))
          expect(yield* read()).toBe(undefined)
        })
      )

      it.effect("if two processes set the same value, it expires by the TTL of the later set", () =>
        Effect.gen(function* () {
          const { mine, other, read } = yield* scene
          yield* mine.get("a")
          yield* load(other, current)
          yield* mine.set("a", current, 60_000)
          expect(yield* read()).toEqual(current)
          yield* TestClock.adjust("1 minute")
          expect(yield* read()).toBe(undefined)
        })
      )

      const cycle: Array<unknown> = []
      cycle.push(cycle)
      for (const [value, reason] of [
        [[cut], "lone surrogate"],
        [["secret".padEnd(maxRequestBytes)], "maxRequestBytes"],
        [[1n], "a bigint"],
        [cycle, "nesting"]
      ] as const) {
        it.effect(`a value that cannot be stored removes the old one, and the log says why: ${reason}`, () =>
          Effect.gen(function* () {
            const { mine, other, read } = yield* scene
            const { layer, lines } = recorder()
            yield* mine.get("a")
            yield* elsewhere(other.setMany(["a", old], ["b", old], ["c", old]))
            yield* Effect.provide(mine.setMany(["a", value], ["b", value], ["c", current]), layer)
            expect(yield* Effect.forEach([..."abc"], (key) => read(key))).toEqual([undefined, undefined, current])
            expect(lines.map(({ annotations }) => annotations.reason)).toContainEqual(expect.stringContaining(reason))
            expect(JSON.stringify(lines)).not.toContain("secret")
          })
        )
      }

      it.effect("a set or modify of KeyValueStore that fails for its value removes the old one", () =>
        Effect.gen(function* () {
          const { connect } = yield* scene
          const store = yield* inProcess(yield* connect)(GhostDBKeyValueStore.make({ prefix: "texts" }))
          for (const text of [cut, "".padEnd(maxRequestBytes)]) {
            for (const write of [store.set("a", text), Effect.asVoid(store.modify("a", () => text))]) {
              yield* store.set("a", "old")
              expect(yield* Effect.flip(write)).toMatchObject({ method: "set" })
              expect(yield* textIn(store, "a")).toBe(undefined)
            }
          }
        })
      )
    })
  }
}

describe("with a client that fails open", () => {
  const layer = Layer.merge(TestCluster.layer({ client: { failOpen: true } }), recorder().layer)

  it.effect("a set after a miss in an outage leaves no old value", () =>
    Effect.gen(function* () {
      const [cluster, store] = [yield* TestCluster, yield* persisted("roles")]
      yield* store.set("a", old)
      yield* Effect.forEach(cluster.nodes, cluster.stop)
      expect(yield* store.get("a")).toBe(undefined)
      yield* Effect.forEach(cluster.nodes, (node) => cluster.start(node, { keep: true }))
      yield* TestClock.adjust("30 seconds")
      expect(yield* elsewhere(store.get("a"))).toEqual(old)
      yield* store.set("a", current)
      expect(yield* store.get("a")).toBe(undefined)
    }).pipe(Effect.provide(layer))
  )

  it.effect("setMany removes the old values of the other keys even if one key is invalid", () =>
    Effect.gen(function* () {
      const store = yield* persisted("roles")
      yield* store.get("a")
      yield* elsewhere(store.setMany(["a", old], ["b", old]))
      yield* Effect.flip(store.setMany([cut, current], ["a", current], ["b", [cut]]))
      expect(yield* store.getMany("a", "b")).toEqual([undefined, undefined])
    }).pipe(Effect.provide(layer))
  )
})
