/** Tags and clearable stores: entries that a stamp invalidates. */
import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Schema, Stream } from "effect"
import { type CacheEvent, GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import * as GhostDBKeyValueStore from "effect-ghostdb/KeyValueStore"
import { observedOnRedis } from "../../redis/observed.ts"
import { counter, settle } from "../../support/cache.ts"
import { anotherProcess, inMemory, inProcess, Nodes, observedOverHttp } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"

const User = Schema.Struct({ id: Schema.Number, team: Schema.String })
const users = GhostDB.forSchema(User, {
  prefix: "user:",
  expiry: "exact",
  ttl: 600,
  staleFor: "1 hour",
  clearable: true,
  tags: (user) => [`user:${user.id}`, `team:${user.team}`]
})
const user = (id: number, team: string) => Effect.succeed({ id, team })

// This suite comes first, because `withLayer` leaves its layer on the shared `it`, and the last layer below needs Redis.
describe("stamps while a node is away", () => {
  const cluster = TestCluster.layer({ nodes: 5 })
  const values = Array.from({ length: 30 }, (_, i) => `${i}`)

  const scenario = (clear: Effect.Effect<unknown, unknown, GhostDB>, found: Effect.Effect<number, unknown, GhostDB>) =>
    Effect.gen(function* () {
      const { client, node, nodes, start, stop } = yield* TestCluster
      const before = yield* found
      expect(before).toBe(30)
      for (const away of nodes) {
        yield* stop(away)
        yield* Effect.ignore(clear)
        yield* start(away, { keep: true })
        yield* TestClock.adjust("2 minutes")
        yield* settle
        expect(yield* found).toBe(0)
        // Another process, which missed the clear, notices it: this one has written the stamp again.
        expect(yield* Effect.scoped(Effect.flatMap(client(), (db) => inProcess(db)(found)))).toBe(0)
      }
      yield* node(nodes[0]!)
    })

  const count = (has: (key: string) => Effect.Effect<boolean, unknown, GhostDB>) =>
    Effect.map(Effect.forEach(values, has), (found) => found.filter((isThere) => isThere).length)

  const countUsers = count((key) => Effect.map(users.get(key), Option.isSome))

  it.effect("a cleared KeyValueStore stays empty when the node returns", () =>
    Effect.gen(function* () {
      const open = GhostDBKeyValueStore.make({ prefix: "away" })
      const store = yield* open
      yield* Effect.forEach(values, (key) => store.set(key, "old"))
      yield* scenario(
        Effect.flatMap(open, (store) => store.clear),
        count((key) => Effect.flatMap(open, (store) => store.has(key)))
      )
    }).pipe(Effect.provide(cluster))
  )

  it.effect("a cleared store stays empty, and expired tags stay expired", () =>
    Effect.gen(function* () {
      yield* Effect.forEach(values, (key) => users.put(key, { id: 1, team: "away" }))
      yield* scenario(users.clear, countUsers)
    }).pipe(
      Effect.provide(cluster),
      Effect.andThen(
        Effect.gen(function* () {
          yield* Effect.forEach(values, (key) => users.put(key, { id: 1, team: "away" }))
          yield* scenario(GhostDB.expireTags(["team:away"]), countUsers)
        }).pipe(Effect.provide(cluster))
      )
    )
  )
})

for (const [name, layer, isSkipped] of [
  ["nodes in memory", inMemory()],
  ["nodes over HTTP", observedOverHttp()],
  ...observedOnRedis
] as const) {
  describe.skipIf(isSkipped)(`tags: ${name}`, () => {
    withLayer(layer)((it) => {
      it.effect("expireTags expires all entries with a tag, in all processes, and no others", () =>
        Effect.gen(function* () {
          const elsewhere = inProcess(anotherProcess(yield* GhostDB))
          yield* users.getOrElse("1", user(1, "a"))
          yield* users.put("2", { id: 2, team: "a" })
          // On Redis, the first load only shows which tags the value has.
          yield* Effect.replicateEffect(elsewhere(users.getOrElse("3", user(3, "b"))), 2)
          yield* elsewhere(GhostDB.expireTags(["team:a", "nobody"]))
          for (const process of [elsewhere, (effect: Effect.Effect<unknown, unknown, GhostDB>) => effect]) {
            expect(yield* process(Effect.forEach(["1", "2", "3"], users.get))).toEqual([
              Option.none(),
              Option.none(),
              Option.some({ id: 3, team: "b" })
            ])
          }
          // A value loaded afterwards is valid, even within the same millisecond.
          expect(yield* users.getOrElse("1", user(1, "c"))).toEqual({ id: 1, team: "c" })
          yield* users.getOrElse("1", user(1, "c"))
          expect(yield* users.getOrElse("1", Effect.die("must not run"))).toEqual({ id: 1, team: "c" })
          yield* GhostDB.expireTags(["user:1"])
          expect(yield* users.get("1")).toEqual(Option.none())
          expect(yield* users.add("1", { id: 1, team: "d" })).toBe("STORED")
          expect(yield* users.get("1")).toEqual(Option.some({ id: 1, team: "d" }))
        })
      )

      it.effect("a value whose load began before is not served", () =>
        Effect.gen(function* () {
          const { close, effect, open } = yield* counter
          yield* close
          const elsewhere = inProcess(anotherProcess(yield* GhostDB))
          const begun = yield* Latch.make()
          const old = Effect.as(Effect.andThen(begun.open, effect), { id: 5, team: "old" })
          const before = yield* Effect.forkChild(users.getOrElse("5", old))
          yield* begun.await
          yield* elsewhere(GhostDB.expireTags(["user:5"]))
          yield* open
          expect((yield* Fiber.join(before)).team).toBe("old")
          expect(yield* elsewhere(users.get("5"))).toEqual(Option.none())
        })
      )

      it.effect("clear expires the entries of the store, and nothing else", () =>
        Effect.gen(function* () {
          const others = GhostDB.forSchema(User, { prefix: "other:", expiry: "exact", clearable: true })
          yield* users.put("7", { id: 7, team: "x" })
          yield* others.put("7", { id: 7, team: "x" })
          yield* users.clear
          expect(yield* users.get("7")).toEqual(Option.none())
          expect(yield* others.get("7")).toEqual(Option.some({ id: 7, team: "x" }))
          yield* users.put("7", { id: 7, team: "y" })
          expect(yield* users.get("7")).toEqual(Option.some({ id: 7, team: "y" }))
        })
      )

      it.effect("a remembered failure ends as values do, and the next one is remembered", () =>
        Effect.gen(function* () {
          const failures = GhostDB.forSchema(Schema.Number, {
            prefix: "missing:",
            expiry: "exact",
            clearable: true,
            tags: ["users"],
            failure: { schema: Schema.Number, ttl: 600 }
          })
          let runs = 0
          // A failure is not the previous value, even if it looks like one.
          const missing = (previous: Option.Option<number>) => Effect.fail(Option.getOrElse(previous, () => ++runs))
          const elsewhere = inProcess(anotherProcess(yield* GhostDB))
          const twice = Effect.replicateEffect(Effect.flip(failures.getOrElse("1", missing)), 2)
          expect(yield* twice).toEqual([1, 1])
          yield* elsewhere(GhostDB.expireTags(["users"]))
          expect(yield* twice).toEqual([2, 2])
          yield* failures.clear
          expect(yield* twice).toEqual([3, 3])
          expect(yield* elsewhere(twice)).toEqual([3, 3])
        })
      )

      it.effect("an entry without tags costs one lookup; a tag costs another, which a near cache saves", () =>
        Effect.gen(function* () {
          const nodes = yield* Nodes
          const tagged = GhostDB.forSchema(Schema.Number, { prefix: "t:", expiry: "exact", ttl: 60, tags: ["a", "b"] })
          const plain = GhostDB.forSchema(Schema.Number, { prefix: "p:", expiry: "exact", ttl: 60 })
          const gets = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
            Effect.gen(function* () {
              const before = (yield* nodes.counts).get
              yield* effect
              return (yield* nodes.counts).get - before
            })
          yield* Effect.forEach(["1", "2", "3"], (key) => Effect.zip(tagged.put(key, 1), plain.put(key, 1)))
          expect(yield* gets(plain.get("1"))).toBe(1)
          expect(yield* gets(tagged.get("1"))).toBe(3)
          const near = NearCache.layer({ capacity: 100, ttl: 10, consistent: false })
          yield* Effect.gen(function* () {
            expect(yield* gets(tagged.get("1"))).toBe(3)
            expect(yield* gets(tagged.get("2"))).toBe(1)
            expect(yield* gets(tagged.get("2"))).toBe(0)
            yield* GhostDB.expireTags(["a"])
            expect(yield* tagged.get("3")).toEqual(Option.none())
          }).pipe(Effect.provide(near))
        })
      )
    })
  })
}

it.effect("a lookup after tags expired, or a store was cleared, neither joins an earlier run nor gets its value", () =>
  Effect.gen(function* () {
    const numbers = GhostDB.forSchema(Schema.Number, {
      prefix: "r:",
      ttl: 60,
      expiry: "exact",
      clearable: true,
      tags: ["run"]
    })
    const many = (effect: Effect.Effect<number>) =>
      Effect.map(
        numbers.getOrElseMany(["a"], () => Effect.map(effect, (n) => [["a", n] as const])),
        (values) => values.get("a")
      )
    const one = (effect: Effect.Effect<number>) => numbers.getOrElse("a", effect)
    // All at the same instant of the test's clock.
    for (const ask of [one, many]) {
      for (const end of [numbers.clear, GhostDB.expireTags(["run"]), numbers.clear, GhostDB.expireTags(["run"])]) {
        yield* numbers.delete("a")
        const { close, effect, open, state } = yield* counter
        yield* close
        const before = yield* Effect.forkChild(ask(effect))
        yield* settle
        yield* end
        const lone = yield* numbers.get("a")
        const after = yield* Effect.forkChild(ask(effect))
        yield* settle
        yield* open
        expect(lone).toEqual(Option.none())
        expect([yield* Fiber.join(before), yield* Fiber.join(after), state.runs]).toEqual([1, 2, 2])
        expect(yield* numbers.get("a")).toEqual(Option.some(2))

        yield* numbers.delete("a")
        yield* close
        const alone = yield* Effect.forkChild(ask(effect))
        yield* settle
        yield* end
        yield* open
        expect(yield* Fiber.join(alone)).toBe(3)
        expect(yield* numbers.get("a")).toEqual(Option.none())
      }
    }
  }).pipe(Effect.provide(inMemory()))
)

it.effect("a clear and a tag end what was stored before, at the same instant and after the clock was set back", () =>
  Effect.gen(function* () {
    const stored = users.put("1", { id: 1, team: "a" })
    for (const time of [0, 0, 86_400_000, 5000, 5000]) {
      yield* TestClock.setTime(time)
      for (const end of [users.clear, GhostDB.expireTags(["team:a"]), GhostDB.expireTags(["user:1"])]) {
        yield* Effect.repeat(GhostDB.expireTags(["user:1"]), { times: 3 })
        yield* stored
        expect(Option.isSome(yield* users.get("1"))).toBe(true)
        yield* end
        expect(yield* users.get("1")).toEqual(Option.none())
      }
      yield* stored
      yield* TestClock.setTime(0)
      yield* users.clear
      expect(yield* users.get("1")).toEqual(Option.none())
    }
  }).pipe(Effect.provide(inMemory()))
)

it.effect("expireTags ends at the deadline if nodes do not answer", () =>
  Effect.gen(function* () {
    const { inject, nodes } = yield* TestCluster
    yield* GhostDB.ping
    yield* Effect.forEach(nodes, (node) => inject(node, "hang"))
    const fiber = yield* Effect.forkChild(Effect.uninterruptible(Effect.flip(GhostDB.expireTags(["tag"]))))
    yield* TestClock.adjust("5 seconds")
    // The time stands still: a command with a later end would never fail.
    expect(yield* Fiber.join(fiber)).toMatchObject({ _tag: "NoMoreServers" })
  }).pipe(Effect.provide(TestCluster.layer()))
)

it.effect("expireTags has one deadline for its reads and writes together", () =>
  Effect.gen(function* () {
    const { inject, nodes } = yield* TestCluster
    yield* GhostDB.ping
    yield* Effect.forEach(nodes, (node) => inject(node, { latency: "4 seconds" }, { command: "get" }))
    yield* Effect.forEach(nodes, (node) => inject(node, "hang", { command: "put" }))
    const fiber = yield* Effect.forkChild(Effect.uninterruptible(Effect.flip(GhostDB.expireTags(["tag"]))))
    yield* TestClock.adjust("5 seconds")
    // The time stands still: a command with a later end would never fail.
    expect(yield* Fiber.join(fiber)).toMatchObject({ _tag: "NoMoreServers" })
  }).pipe(Effect.provide(TestCluster.layer({ client: { attemptTimeout: "10 seconds" } })))
)

it.effect("events report the outcomes of lookups, and of the work behind them", () =>
  Effect.gen(function* () {
    const numbers = GhostDB.forSchema(Schema.Number, { prefix: "e:", ttl: 10, expiry: "exact", staleFor: "1 minute" })
    const events: Array<CacheEvent> = []
    const listening = yield* Effect.forkChild(
      Stream.runForEach(GhostDB.cacheEvents, (event) => Effect.sync(() => events.push(event)))
    )
    yield* settle
    yield* numbers.getOrElse("a", Effect.succeed(1))
    yield* numbers.getOrElse("a", Effect.succeed(2))
    yield* TestClock.adjust("10 seconds")
    yield* numbers.getOrElse("a", Effect.succeed(3))
    yield* settle
    yield* numbers.getOrElse("b", Effect.succeed(3), { ttl: 0 })
    yield* settle
    expect(events).toMatchObject(
      [
        ["Miss", "e:a"],
        ["Stored", "e:a"],
        ["Hit", "e:a"],
        ["Stale", "e:a"],
        ["Stored", "e:a"],
        ["Refreshed", "e:a"],
        ["Miss", "e:b"],
        ["NotStored", "e:b"]
      ].map(([type, key]) => ({ type, key }))
    )
    yield* Fiber.interrupt(listening)
    const taken = yield* Effect.forkChild(Stream.runCollect(Stream.take(GhostDB.cacheEvents, 1)))
    yield* settle
    yield* numbers.getOrElse("a", Effect.succeed(1))
    expect([...(yield* Fiber.join(taken))]).toEqual([{ type: "Hit", key: "e:a", store: "e", at: 10_000, saved: 0 }])
  }).pipe(Effect.provide(inMemory()))
)

it("a clearable store needs exact expiry and a prefix", () => {
  expect(() => GhostDB.forSchema(User, { clearable: true, prefix: "a:" })).toThrow(/exact/)
  expect(() => GhostDB.forSchema(User, { prefix: "", clearable: true, expiry: "exact" })).toThrow(/prefix/)
})

it.effect("an invalidation leaves the loads alone that it does not concern", () =>
  Effect.gen(function* () {
    const plain = GhostDB.forSchema(Schema.Number, { prefix: "p:", ttl: 60 })
    const tagged = GhostDB.forSchema(Schema.Number, { prefix: "t:", expiry: "exact", ttl: 60, tags: ["own"] })
    for (const store of [plain, tagged]) {
      const { close, effect, open, state } = yield* counter
      yield* close
      const readers = []
      for (const end of [GhostDB.expireTags(["other"]), users.clear, users.expireAll({ keepStale: true })]) {
        readers.push(yield* Effect.forkChild(store.getOrElse("a", effect)))
        yield* settle
        yield* end
      }
      yield* open
      expect(yield* Effect.forEach(readers, Fiber.join)).toEqual([1, 1, 1])
      expect([state.runs, yield* store.get("a")]).toEqual([1, Option.some(1)])
    }
  }).pipe(Effect.provide(inMemory()))
)
