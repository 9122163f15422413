/** Writes of this process take precedence over runs and lookups in flight for their key. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer, Option, Schema } from "effect"
import { GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import { all, counter, settle } from "../../support/cache.ts"
import { anotherProcess, inMemory, inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { tapped } from "../../support/tapped.ts"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}

const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60 })
const exact = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60, expiry: "exact" })

const writes: ReadonlyArray<readonly [string, Effect.Effect<unknown, unknown, GhostDB>, Option.Option<number>]> = [
  ["GhostDB.put", GhostDB.put("n:key", 100), Option.some(100)],
  ["GhostDB.add", GhostDB.add("n:key", 100), Option.some(100)],
  ["GhostDB.delete", GhostDB.delete("n:key"), Option.none()],
  ["GhostDB.flush", GhostDB.flush, Option.none()],
  ["GhostDB.putMany", GhostDB.putMany([["n:key", 100]]), Option.some(100)],
  ["GhostDB.deleteMany", GhostDB.deleteMany(["n:key"]), Option.none()],
  ["a store's put", numbers.put("key", 100), Option.some(100)],
  ["a store's delete", numbers.delete("key"), Option.none()],
  ["within failOpen, a put", GhostDB.failOpen(GhostDB.put("n:key", 100)), Option.some(100)]
]

const near = NearCache.layer({ capacity: 10, ttl: 30, consistent: false })
/** The plain client, one behind a near cache, and one that fails open. */
const clients: ReadonlyArray<
  readonly [string, <A, E>(effect: Effect.Effect<A, E, GhostDB>) => Effect.Effect<A, E, GhostDB>]
> = [
  ["of a client", (effect) => effect],
  ["behind a near cache", (effect) => Effect.provide(effect, near)],
  ["that fails open", (effect) => GhostDB.failOpen(effect)]
]

for (const [name, through] of clients) {
  describe(`own writes ${name}`, () => {
    for (const [write, effect, expected] of writes) {
      it.effect(`${write}: an earlier run is not stored, and no caller joins it`, () =>
        through(
          Effect.gen(function* () {
            const old = yield* counter
            yield* old.close
            const before = yield* Effect.forkChild(numbers.getOrElse("key", old.effect))
            yield* settle
            expect(old.state.runs).toBe(1)
            yield* effect
            const after = yield* Effect.forkChild(numbers.getOrElse("key", Effect.succeed(200)))
            yield* settle
            expect(yield* Fiber.join(after)).toBe(Option.getOrElse(expected, () => 200))
            yield* old.open
            expect(yield* Fiber.join(before)).toBe(1)
            yield* settle
            expect(yield* numbers.get("key")).toEqual(Option.orElse(expected, () => Option.some(200)))
          })
        ).pipe(Effect.provide(inMemory()))
      )
    }
  })
}

const start = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.tap(Effect.forkChild(effect), () => settle)

/** These nodes have no fences, so only the client can keep a loaded value from replacing a later write. */
const withoutFences = TestCluster.layer({ nodes: 1, emulateQuirks: true })

/** An `add` does nothing if the key has a value. */
const replacing = writes.filter(([name]) => name !== "GhostDB.add")

it.effect("a store on a service written by hand reports its own writes", () =>
  Effect.gen(function* () {
    const old = yield* counter
    yield* old.close
    const before = yield* start(numbers.getOrElse("key", old.effect))
    yield* numbers.put("key", 100)
    yield* old.open
    expect(yield* Fiber.join(before)).toBe(1)
    expect(yield* numbers.get("key")).toEqual(Option.some(100))
  }).pipe(
    (effect) => Effect.flatMap(GhostDB, (db) => inProcess(anotherProcess(db))(effect)),
    Effect.provide(withoutFences)
  )
)

/**
 * A client, and `held`, which starts an effect and holds the requests that it sends at once: the replies to its reads,
 * or its writes themselves. `finish` lets them go on, and gives the effect's result.
 */
const holding = Effect.gen(function* () {
  let gates: { readonly replies?: Effect.Effect<void>; readonly writes?: Effect.Effect<void> } = {}
  const db = yield* tapped((command, _, send) => {
    if (command === "get") return Effect.tap(send, () => gates.replies ?? Effect.void)
    return ["put", "delete", "flush"].includes(command) ? Effect.andThen(gates.writes ?? Effect.void, send) : send
  })
  const held = <A, E>(what: keyof typeof gates, effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.gen(function* () {
      const gate = yield* Latch.make()
      gates = { [what]: gate.await }
      const fiber = yield* start(effect)
      gates = {}
      return { open: Effect.andThen(gate.open, settle), finish: Effect.andThen(gate.open, Fiber.join(fiber)) }
    })
  yield* db.get("greeting")
  return { here: inProcess(db), held }
})

for (const [name, write, expected] of replacing.filter(([name]) => name !== "GhostDB.flush")) {
  it.effect(`${name} waits for a value that is being stored, and for one that follows meanwhile`, () =>
    Effect.gen(function* () {
      const { held, here } = yield* holding
      const load = held("writes", here(numbers.getOrElse("key", Effect.succeed(1))))
      const [first, writing, second] = [yield* load, yield* start(here(write)), yield* load]
      yield* Effect.all([first.finish, settle, second.finish, Fiber.join(writing)])
      expect(yield* numbers.get("key")).toEqual(expected)
    }).pipe(Effect.provide(withoutFences))
  )
}

describe("callers after a write do not join a lookup that was sent", () => {
  type Held = Effect.Success<typeof holding>["held"]
  type Write = Effect.Effect<unknown, unknown, GhostDB>
  const read = numbers.getOrElse("key", Effect.succeed(200))

  /** Each gives what a caller after the write gets, while the reply to another caller has the value 1. */
  const scenes: Record<string, (held: Held, write: Write) => Effect.Effect<unknown, unknown, GhostDB>> = {
    "before it": (held, write) => Effect.flatMap(held("replies", read), ({ finish }) => readAfter(write, finish)),
    "in the same turn of the event loop": (held, write) =>
      Effect.gen(function* () {
        const both = yield* held("replies", Effect.all([read, Effect.andThen(write, read)], all))
        return (yield* both.finish)[1]
      }),
    "while it was on its way": (held, write) =>
      Effect.gen(function* () {
        const [writing, lookup] = [yield* held("writes", write), yield* held("replies", read)]
        return yield* readAfter(writing.finish, lookup.finish)
      }),
    "while it waited for a value to be stored": (held, write) =>
      Effect.gen(function* () {
        const storing = yield* held("writes", numbers.refresh("key", Effect.succeed(1)))
        const [writing, lookup] = [yield* held("writes", write), yield* held("replies", read)]
        return yield* readAfter(Effect.all([storing.open, writing.finish, storing.finish]), lookup.finish)
      })
  }

  const readAfter = (write: Write, reply: Write) =>
    Effect.flatMap(Effect.andThen(write, start(read)), (after) => Effect.andThen(reply, Fiber.join(after)))

  for (const [when, scene] of Object.entries(scenes)) {
    it.effect(when, () =>
      Effect.gen(function* () {
        const { held, here } = yield* holding
        for (const [client, through] of clients) {
          for (const [name, write, expected] of replacing) {
            yield* numbers.put("key", 1)
            expect(yield* here(through(scene(held, write))), `${name} ${client}`).toBe(
              Option.getOrElse(expected, () => 200)
            )
          }
        }
      }).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })))
    )
  }
})

for (const [name, effect] of writes.filter(([name]) => name !== "GhostDB.flush")) {
  for (const region of ["interruptible", "uninterruptible"] as const) {
    it.effect(`${name}, ${region}: waiting for a value to be stored counts towards its deadline`, () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        yield* GhostDB.get("n:key")
        yield* cluster.inject("node", { latency: "4 seconds" }, { command: ["put", "add", "delete"] })
        const run = yield* Effect.forkChild(numbers.getOrElse("key", Effect.succeed(1)))
        yield* settle
        yield* TestClock.adjust("1 second")
        const write = yield* Effect.forkChild(Effect[region](effect))
        yield* settle
        yield* TestClock.adjust("4900 millis")
        expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(run.pollUnsafe())))).toBe(true)
        expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(write.pollUnsafe())))).toBe(true)
        yield* TestClock.adjust("200 millis")
        expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(write.pollUnsafe())))).toBe(true)
      }).pipe(
        Effect.provide(
          TestCluster.layer({ nodes: ["node"], client: { attemptTimeout: "5 seconds", deadline: "5 seconds" } })
        )
      )
    )
  }
}

for (const region of ["interruptible", "uninterruptible"] as const) {
  it.effect(`a write that is ${region} ends by its deadline while one value after another is being stored`, () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* GhostDB.get("n:key")
      yield* cluster.inject("node", { latency: "4 seconds" }, { command: "put" })
      const loaded = Effect.forkChild(numbers.getOrElse("key", Effect.succeed(1)))
      yield* loaded
      yield* settle
      yield* TestClock.adjust("1 second")
      const write = yield* Effect.forkChild(Effect[region](Effect.exit(GhostDB.delete("n:key"))))
      yield* settle
      yield* TestClock.adjust("2 seconds")
      yield* loaded
      yield* settle
      yield* TestClock.adjust("2900 millis")
      yield* settle
      expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(write.pollUnsafe())))).toBe(true)
      yield* TestClock.adjust("200 millis")
      yield* settle
      expect(Option.isSome(yield* Effect.sync(() => Option.fromNullishOr(write.pollUnsafe())))).toBe(true)
    }).pipe(
      Effect.provide(
        TestCluster.layer({ nodes: ["node"], client: { attemptTimeout: "5 seconds", deadline: "5 seconds" } })
      )
    )
  )
}

it.effect("neither a remembered failure nor a refresh replaces a put made meanwhile", () =>
  Effect.gen(function* () {
    const options = { failure: { schema: NotFound, ttl: 60 }, staleFor: "1 minute" } as const
    const gate = yield* Latch.make(false)
    const failing = gate.whenOpen(Effect.fail(new NotFound()))
    const before = yield* Effect.forkChild(Effect.flip(exact.getOrElse("failing", failing, options)))
    yield* settle
    yield* exact.put("failing", 100)
    yield* gate.open
    expect(yield* Fiber.join(before)).toEqual(new NotFound())
    expect(yield* exact.get("failing")).toEqual(Option.some(100))

    const { close, effect, open } = yield* counter
    yield* exact.put("refreshed", 0)
    yield* TestClock.adjust("60 seconds")
    yield* close
    expect(yield* exact.getOrElse("refreshed", effect, options)).toBe(0)
    yield* settle
    yield* exact.put("refreshed", 100)
    yield* open
    yield* settle
    expect(yield* exact.get("refreshed")).toEqual(Option.some(100))
  }).pipe(Effect.provide(inMemory()))
)

it.effect("two layers on one client do not share runs in flight", () =>
  Effect.gen(function* () {
    const { close, effect, open, state } = yield* counter
    yield* close
    const context = yield* Layer.build(near)
    const fibers = yield* Effect.forEach(
      [numbers.getOrElse("key", effect), Effect.provide(numbers.getOrElse("key", effect), context)],
      (lookup) => Effect.forkChild(lookup)
    )
    yield* settle
    expect(state.runs).toBe(2)
    yield* open
    yield* Effect.forEach(fibers, Fiber.join)
  }).pipe(Effect.scoped, Effect.provide(inMemory()))
)
