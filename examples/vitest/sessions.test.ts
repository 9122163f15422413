/**
 * Tests code that uses the cache, without a server: `GhostDBTest` keeps values in memory, `TestClock` makes them
 * expire.
 */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema, TestClock } from "effect"
import { GhostDB, GhostDBTest, TestCluster } from "effect-ghostdb"

// The code under test.
class Session extends Schema.Class<Session>("Session")({ user: Schema.String }) {}

const sessions = GhostDB.forSchema(Session, { prefix: "session:", ttl: 600 })

const login = (user: string) => sessions.put(user, new Session({ user }))

const userOf = (id: string) =>
  Effect.map(
    sessions.get(id),
    Option.map(({ user }) => user)
  )

describe("sessions", () => {
  it.effect("last for ten minutes", () =>
    Effect.gen(function* () {
      yield* login("ann")
      yield* TestClock.adjust("9 minutes")
      assert.deepStrictEqual(yield* userOf("ann"), Option.some("ann"))
      yield* TestClock.adjust("10 minutes")
      assert.deepStrictEqual(yield* userOf("ann"), Option.none())
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("are kept after a slow load", () =>
    Effect.gen(function* () {
      const load = Effect.delay(Effect.succeed(new Session({ user: "eve" })), "1 second")
      const reading = yield* Effect.fork(sessions.getOrElse("eve", load))
      yield* TestClock.adjust("1 second")
      yield* Fiber.join(reading)
      assert.deepStrictEqual(yield* userOf("eve"), Option.some("eve"))
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("work while at least one node is up", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      for (const node of cluster.nodes.slice(0, 2)) yield* cluster.stop(node)
      yield* login("bob")
      assert.deepStrictEqual(yield* userOf("bob"), Option.some("bob"))
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
  )

  it.effect("without a live node, are an error, or a miss", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      for (const node of cluster.nodes) yield* cluster.stop(node)
      const error = yield* Effect.flip(userOf("bob"))
      assert.strictEqual(error._tag, "NoMoreServers")
      assert.deepStrictEqual(yield* GhostDB.failOpen(userOf("bob")), Option.none())
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 3 })))
  )
})
