/** What another process has written is never replaced by a value that was loaded before, nor given to callers that begin later. */

import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Fiber, Latch, Layer, Option, Schema, type Scope } from "effect"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as Persistence from "effect-ghostdb/Persistence"
import * as Clocks from "../../support/Clocks.ts"
import { counter, settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"

class Gone extends Schema.TaggedError<Gone>()("Gone", { version: Schema.Number }) {}

const store = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, expiry: "exact" })
const plain = GhostDB.forSchema(Schema.Number, { prefix: "plain:", ttl: 60 })
const clearable = GhostDB.forSchema(Schema.Number, { prefix: "c:", ttl: 60, expiry: "exact", clearable: true })

type Load = Effect.Effect<number>
type Read = (load: Load) => Effect.Effect<number | undefined, unknown, GhostDB>

const failing = (load: Load) => Effect.flatMap(load, (version) => Effect.fail(new Gone({ version })))
const failure = { schema: Gone, ttl: 60 } as const
const tags = ["tag"] as const

const persistence = Effect.scoped(Effect.flatMap(Persistence.make(), (backing) => backing.make("a")))
/** As `PersistedCache` and persisted resolvers do. */
const persisted: Read = (load) =>
  Effect.gen(function* () {
    const store = yield* persistence
    const found = yield* store.get("a")
    if (found !== undefined) return Number(Reflect.get(found, "version"))
    const version = yield* load
    yield* store.set("a", { version }, undefined)
    return version
  })

/** Ways to read a value, and how another process changes it: what it reads then, or nothing. */
const ways: Readonly<Record<string, readonly [Read, Effect.Effect<unknown, unknown, GhostDB>, number | undefined]>> = {
  getOrElse: [(load) => store.getOrElse("a", load), store.put("a", 2), 2],
  "getOrElse of plain values": [(load) => plain.getOrElse("a", load), plain.put("a", 2), 2],
  "with a lock": [(load) => store.getOrElse("a", load, { lock: true }), store.put("a", 2), 2],
  "within a time": [(load) => store.getOrElse("a", load, { timeout: { hard: "10 seconds" } }), store.put("a", 2), 2],
  getOrElseMany: [
    (load) =>
      Effect.map(
        store.getOrElseMany(["a"], () => Effect.map(load, (n) => [["a", n]])),
        (all) => all.get("a")
      ),
    store.putMany([["a", 2]]),
    2
  ],
  "a failure": [
    (load) =>
      Effect.catchTag(store.getOrElse("a", failing(load), { failure }), "Gone", ({ version }) =>
        Effect.succeed(version)
      ),
    store.put("a", 2),
    2
  ],
  "after a delete": [(load) => store.getOrElse("a", load), store.delete("a"), undefined],
  "after a flush": [(load) => store.getOrElse("a", load), GhostDB.flush, undefined],
  "after its tag expired": [(load) => store.getOrElse("a", load, { tags }), GhostDB.expireTags(tags), undefined],
  "Persistence, after a remove": [persisted, Effect.flatMap(persistence, (store) => store.remove("a")), undefined],
  "Persistence, after a clear": [persisted, Effect.flatMap(persistence, (store) => store.clear), undefined],
  "after its store was cleared": [(load) => clearable.getOrElse("a", load), clearable.clear, undefined]
}

/** The service that the first process uses. */
const clients: Readonly<Record<string, (db: GhostDBService) => Effect.Effect<GhostDBService, never, Scope.Scope>>> = {
  "a client": Effect.succeed,
  "one that fails open": (db) => inProcess(db)(GhostDB.failOpen(GhostDB)),
  "one behind a near cache": (db) =>
    Effect.map(
      Layer.build(
        NearCache.layer({ capacity: 10, ttl: "1 milli", consistent: false }).pipe(
          Layer.provide(Layer.succeed(GhostDB, db))
        )
      ),
      Context.get(GhostDB)
    ),
  "one that a user has wrapped": (db) =>
    Effect.succeed({
      ...db,
      get: (key) =>
        Effect.map(
          db.get(key),
          Option.map((json) => json)
        ),
      put: (key, value, ttl) => Effect.map(Effect.timeoutOption(db.put(key, value, ttl), "1 second"), Option.getOrThrow)
    })
}

for (const [client, serviceOf] of Object.entries(clients)) {
  describe(client, () => {
    for (const [name, [read, write, written]] of Object.entries(ways)) {
      it.effect(name, () =>
        Effect.gen(function* () {
          const cluster = yield* TestCluster
          const mine = inProcess(yield* serviceOf(yield* cluster.client()))
          const other = inProcess(yield* cluster.client())
          const gate = yield* Latch.make(false)
          const source = { version: 1, loads: 0 }
          const load = Effect.suspend(() => {
            source.loads++
            const { version } = source
            return gate.whenOpen(Effect.succeed(version))
          })
          const before = yield* Effect.forkChild(mine(read(load)))
          yield* settle
          expect(source.loads).toBe(1)
          source.version = 2
          yield* other(write)
          yield* TestClock.adjust("5 millis")
          const after = yield* Effect.forkChild(mine(read(load)))
          yield* settle
          yield* gate.open
          expect(yield* Fiber.join(before)).toBe(1)
          expect(yield* Fiber.join(after)).toBe(2)
          // Persistence cannot tell a slow load from a write, so two values that differ leave none.
          expect(yield* other(read(Effect.succeed(3)))).toBe(read === persisted ? 3 : 2)
          expect(source.loads).toBe(written === undefined ? 2 : 1)
        }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
      )
    }
  })
}

describe("when the clock is set ahead during a load", () => {
  for (const [name, [read, write, written]] of Object.entries(ways)) {
    it.effect(name, () =>
      Effect.gen(function* () {
        const other = inProcess(yield* (yield* TestCluster).client())
        const { clock, step } = yield* Clocks.settable
        const load = Effect.as(Effect.andThen(Effect.orDie(other(write)), step(3_600_000)), 1)
        yield* Effect.provideService(read(load), Clock.Clock, clock)
        expect(yield* other(read(Effect.succeed(3)))).toBe(written ?? 3)
      }).pipe(Effect.provide(TestCluster.layer()))
    )
  }
})

describe("costs no load that it need not", () => {
  it.effect("a caller that began before a load shares its value, although the key was written before it joined", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const [db, other] = [yield* cluster.client(), inProcess(yield* cluster.client())]
      const [reply, { effect, state, ...gate }] = [yield* Latch.make(false), yield* counter]
      let lookups = 0
      const mine = inProcess({
        ...db,
        get: (key) => (++lookups === 1 ? Effect.tap(db.get(key), () => reply.await) : db.get(key))
      })
      yield* gate.close
      const slow = yield* Effect.tap(Effect.forkChild(mine(store.getOrElse("a", effect))), () => settle)
      const leader = yield* Effect.tap(Effect.forkChild(mine(store.getOrElse("a", effect))), () => settle)
      expect([lookups, state.runs]).toEqual([2, 1])
      yield* other(store.delete("a"))
      yield* Effect.andThen(reply.open, settle)
      yield* gate.open
      expect([yield* Fiber.join(slow), yield* Fiber.join(leader), state.runs]).toEqual([1, 1, 1])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("a shared load whose tag has expired leaves the entry of a later one alone", () =>
    Effect.gen(function* () {
      const other = inProcess(yield* (yield* TestCluster).client())
      const { effect, state, ...gate } = yield* counter
      const read = Effect.tap(Effect.forkChild(store.getOrElse("a", effect, { tags })), () => settle)
      yield* gate.close
      const [leader, joiner] = [yield* read, yield* read]
      yield* other(GhostDB.expireTags(tags))
      yield* other(store.getOrElse("a", Effect.succeed(7), { tags }))
      yield* gate.open
      expect([yield* Fiber.join(leader), yield* Fiber.join(joiner), state.runs]).toEqual([1, 7, 1])
    }).pipe(Effect.provide(TestCluster.layer()))
  )
})
