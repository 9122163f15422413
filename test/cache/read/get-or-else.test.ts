import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import {
  Clock,
  Deferred,
  Duration,
  Effect,
  Exit,
  Fiber,
  Latch,
  Layer,
  Logger,
  Metric,
  Option,
  Result,
  Schedule,
  Schema,
  Scope
} from "effect"
import { ClientMetrics, GhostDB, GhostDBTest, KeyError, NodeServer, NoMoreServers, TestCluster } from "effect-ghostdb"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { observedOnRedis } from "../../redis/observed.ts"
import * as Clocks from "../../support/Clocks.ts"
import { all, counter, settle } from "../../support/cache.ts"
import { clientOf } from "../../support/clients.ts"
import { anotherProcess, inMemory, inProcess, Nodes, observedOverHttp } from "../../support/clusters.ts"
import { host } from "../../support/host.ts"
import { patient } from "../../support/patient.ts"
import * as TestClock from "../../support/TestClock.ts"
import { busy, tapped } from "../../support/tapped.ts"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { id: Schema.Number }) {}
class Unavailable extends Schema.TaggedError<Unavailable>()("Unavailable", {}) {}

const numbers = GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: 60 })
const exact = GhostDB.forSchema(Schema.Number, { prefix: "exact:", ttl: 60, expiry: "exact" })

for (const [name, layer, isSkipped] of [
  ["nodes in memory", inMemory()],
  ["nodes over HTTP", observedOverHttp()],
  ...observedOnRedis
] as const) {
  describe.skipIf(isSkipped)(`cache-aside: ${name}`, () => {
    withLayer(layer)((it) => {
      it.effect("1,000 callers of one cold key: one GET, one run, one PUT", () =>
        Effect.gen(function* () {
          const nodes = yield* Nodes
          const { effect, state } = yield* counter
          const before = yield* nodes.counts
          const shared = yield* Metric.value(ClientMetrics.cacheAsideShared)
          const callers = Array.from({ length: 1000 }, () => numbers.getOrElse("cold", effect))
          expect(new Set(yield* Effect.all(callers, all))).toEqual(new Set([1]))
          expect(state.runs).toBe(1)
          const after = yield* nodes.counts
          expect([after.get - before.get, after.put - before.put]).toEqual([1, 1])
          expect(yield* numbers.get("cold")).toEqual(Option.some(1))
          expect((yield* Metric.value(ClientMetrics.cacheAsideShared)).count).toBe(shared.count + 999)
        })
      )

      it.effect("a cached value is returned, and the effect does not run", () =>
        Effect.gen(function* () {
          const hits = yield* Metric.value(ClientMetrics.cacheAsideHits)
          yield* numbers.put("warm", 7)
          expect(yield* numbers.getOrElse("warm", Effect.die("must not run"))).toBe(7)
          expect((yield* Metric.value(ClientMetrics.cacheAsideHits)).count).toBe(hits.count + 1)
        })
      )

      it.effect("a failure is not stored, by default", () =>
        Effect.gen(function* () {
          const nodes = yield* Nodes
          const before = yield* nodes.counts
          let runs = 0
          const failing = Effect.suspend(() => Effect.fail(new NotFound({ id: ++runs })))
          const callers = Array.from({ length: 10 }, () => Effect.flip(numbers.getOrElse("failing", failing)))
          expect(yield* Effect.all(callers, all)).toEqual(Array.from({ length: 10 }, () => new NotFound({ id: 1 })))
          expect(yield* Effect.flip(exact.getOrElse("failing", failing))).toEqual(new NotFound({ id: 2 }))
          expect((yield* nodes.counts).put).toBe(before.put)
          const died = yield* Effect.exit(numbers.getOrElse("failing", Effect.die("broken")))
          expect(died).toEqual(Exit.die("broken"))
        })
      )

      it.effect("only a failure of the given schema is remembered, for its TTL", () =>
        Effect.gen(function* () {
          let runs = 0
          const failure = { schema: NotFound, ttl: Duration.millis(500) }
          const lookup = (error: NotFound | Unavailable) =>
            Effect.result(
              exact.getOrElse(
                "negative",
                Effect.suspend(() => {
                  runs++
                  return Effect.fail(error)
                }),
                { failure, staleFor: "1 hour" }
              )
            )
          yield* lookup(new Unavailable())
          yield* lookup(new Unavailable())
          expect(runs).toBe(2)
          yield* lookup(new NotFound({ id: 1 }))
          expect(yield* GhostDB.get("exact:negative")).toEqual(
            Option.some({ failure: { _tag: "NotFound", id: 1 }, expiresAt: (yield* Clock.currentTimeMillis) + 500 })
          )
          yield* TestClock.adjust("499 millis")
          expect(yield* lookup(new NotFound({ id: 2 }))).toEqual(Result.fail(new NotFound({ id: 1 })))
          expect(runs).toBe(3)
          // It does not count as a value, and blocks no add.
          expect(yield* exact.get("negative")).toEqual(Option.none())
          yield* TestClock.adjust("1 millis")
          expect(yield* lookup(new NotFound({ id: 4 }))).toEqual(Result.fail(new NotFound({ id: 4 })))
          expect(yield* exact.getOrElse("negative", Effect.succeed(5))).toBe(5)
          expect(yield* exact.getOrElse("negative", Effect.die("must not run"), { failure })).toBe(5)
        })
      )

      it.effect("a remembered failure is replaced by an add, and by running the effect if it cannot be read", () =>
        Effect.gen(function* () {
          const options = { failure: { schema: NotFound, ttl: 60 } }
          const failing = Effect.fail(new NotFound({ id: 1 }))
          yield* Effect.flip(exact.getOrElse("negative:add", failing, options))
          expect(yield* exact.add("negative:add", 1)).toBe("STORED")
          expect(yield* exact.getOrElse("negative:add", failing, options)).toBe(1)
          yield* Effect.flip(exact.getOrElse("negative:old", failing, options))
          const renamed = { failure: { schema: Unavailable, ttl: 60 } }
          expect(yield* exact.getOrElse("negative:old", Effect.succeed(2), renamed)).toBe(2)
        })
      )

      it.effect("an absence is stored for its own TTL", () =>
        Effect.gen(function* () {
          const maybe = GhostDB.forSchema(Schema.OptionFromNullOr(Schema.Number), { prefix: "maybe:", expiry: "exact" })
          const ttl = Option.match({ onNone: () => 5, onSome: () => 60 })
          expect(yield* maybe.getOrElse("a", Effect.succeedNone, { ttl })).toEqual(Option.none())
          expect(yield* maybe.getOrElse("a", Effect.succeedSome(1), { ttl })).toEqual(Option.none())
          yield* TestClock.adjust("5 seconds")
          expect(yield* maybe.getOrElse("a", Effect.succeedSome(2), { ttl })).toEqual(Option.some(2))
          yield* TestClock.adjust("59 seconds")
          expect(yield* maybe.getOrElse("a", Effect.succeedNone, { ttl })).toEqual(Option.some(2))
        })
      )

      it.effect("an invalid key is a KeyError, and the effect does not run", () =>
        Effect.gen(function* () {
          const { effect, state } = yield* counter
          const error = new KeyError({ key: "n:\ud800", reason: "NotWellFormed" })
          expect(yield* Effect.flip(numbers.getOrElse("\ud800", effect))).toEqual(error)
          expect(yield* Effect.flip(numbers.getOrElse("\ud800", effect, { lock: true }))).toEqual(error)
          expect(state.runs).toBe(0)
        })
      )

      it.effect("a value that the schema cannot encode is returned, and not stored", () =>
        Effect.gen(function* () {
          const positive = GhostDB.forSchema(Schema.Number.check(Schema.isGreaterThan(0)), { prefix: "positive:" })
          expect(yield* positive.getOrElse("a", Effect.succeed(-1))).toBe(-1)
          expect(yield* GhostDB.get("positive:a")).toEqual(Option.none())
        })
      )
    })
  })
}

describe("cache-aside: interruption", () => {
  it.live("of the caller that looks up: the others still get the value, with two GETs", () =>
    Effect.gen(function* () {
      const [server] = yield* NodeServer.cluster({ host, nodes: 1 })
      const { node } = server!
      yield* Effect.gen(function* () {
        yield* numbers.put("warm", 7)
        const before = yield* node.commandCounts
        const caller = numbers.getOrElse("warm", Effect.die("must not run"))
        const together = yield* Effect.all(
          Array.from({ length: 100 }, () => caller),
          all
        )
        expect(new Set(together)).toEqual(new Set([7]))
        expect((yield* node.commandCounts).get - before.get).toBe(1)

        const [first, ...others] = yield* Effect.all(Array.from({ length: 100 }, () => Effect.forkChild(caller)))
        yield* Effect.yieldNow
        yield* Fiber.interrupt(first!)
        expect(new Set(yield* Effect.forEach(others, (fiber) => Fiber.join(fiber)))).toEqual(new Set([7]))
        expect((yield* node.commandCounts).get - before.get).toBeLessThanOrEqual(3)
        const lone = yield* Effect.forkChild(caller)
        yield* Effect.yieldNow
        yield* Fiber.interrupt(lone)
        expect(yield* caller).toBe(7)
      }).pipe(Effect.provide(clientOf([server!], patient)))
    })
  )

  withLayer(inMemory())((it) => {
    it.effect("if the running caller is interrupted, another's effect runs; the last one's ends with it", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        yield* close
        const [first, second] = yield* Effect.all([
          Effect.forkChild(numbers.getOrElse("shared", effect)),
          Effect.forkChild(numbers.getOrElse("shared", effect))
        ])
        yield* settle
        expect(state).toEqual({ runs: 1, interrupted: 0 })
        // Interrupting a caller that only waits does not affect the run.
        const leaves = yield* Effect.forkChild(numbers.getOrElse("shared", effect))
        yield* settle
        yield* Fiber.interrupt(leaves)
        expect(state).toEqual({ runs: 1, interrupted: 0 })
        yield* Fiber.interrupt(first)
        const third = yield* Effect.forkChild(numbers.getOrElse("shared", effect))
        yield* settle
        expect(state).toEqual({ runs: 2, interrupted: 1 })
        yield* open
        expect(yield* Fiber.join(second)).toBe(2)
        expect(yield* Fiber.join(third)).toBe(2)
        expect(state).toEqual({ runs: 2, interrupted: 1 })

        yield* close
        const lone = yield* Effect.all([
          Effect.forkChild(numbers.getOrElse("given up", effect)),
          Effect.forkChild(numbers.getOrElse("given up", effect))
        ])
        yield* settle
        yield* Fiber.interruptAll(lone)
        expect(state).toEqual({ runs: 3, interrupted: 2 })
        yield* open
        expect(yield* numbers.getOrElse("given up", effect)).toBe(4)
      })
    )

    it.effect("stores with the same schema share runs, those with different schemas or clients do not", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        const same = GhostDB.forSchema(Schema.Number, { prefix: "n:" })
        const other = GhostDB.forSchema(Schema.Int, { prefix: "n:" })
        const elsewhere = anotherProcess(yield* GhostDB)
        yield* close
        const fibers = yield* Effect.forEach(
          [numbers, same, other]
            .map((store) => store.getOrElse("whose", effect))
            .concat(numbers.getOrElse("whose", effect).pipe(inProcess(elsewhere))),
          (lookup) => Effect.forkChild(lookup)
        )
        yield* settle
        expect(state.runs).toBe(3)
        yield* open
        const found = yield* Effect.forEach(fibers, Fiber.join)
        expect(found[0]).toBe(found[1])
        expect(new Set(found).size).toBe(3)
      })
    )
  })
})

describe("cache-aside: stale while refreshing", () => {
  const stale = { staleFor: "30 seconds" } as const

  withLayer(inMemory())((it) => {
    it.effect("serves the stale value at once and refreshes it once, in the background", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        const staleHits = yield* Metric.value(ClientMetrics.cacheAsideStaleHits)
        expect(yield* exact.getOrElse("swr", effect, stale)).toBe(1)
        yield* TestClock.adjust("59999 millis")
        expect(yield* exact.getOrElse("swr", effect, stale)).toBe(1)
        yield* settle
        expect(state.runs).toBe(1)

        yield* close
        yield* TestClock.adjust("1 millis")
        for (let i = 0; i < 5; i++) {
          expect(
            yield* Effect.all(
              [1, 2, 3].map(() => exact.getOrElse("swr", effect, stale)),
              all
            )
          ).toEqual([1, 1, 1])
          yield* settle
        }
        expect(state.runs).toBe(2)
        // Nodes in memory answer immediately, so no lookup is shared.
        expect((yield* Metric.value(ClientMetrics.cacheAsideStaleHits)).count).toBe(staleHits.count + 15)
        // Without staleFor it is a miss, and waits for the refresh in flight.
        expect(yield* exact.get("swr")).toEqual(Option.none())
        const waiting = yield* Effect.forkChild(exact.getOrElse("swr", effect))
        yield* settle
        expect(yield* Effect.sync(() => Option.fromNullishOr(waiting.pollUnsafe()))).toEqual(Option.none())
        yield* open
        expect(yield* Fiber.join(waiting)).toBe(2)
        expect(yield* exact.getOrElse("swr", effect, stale)).toBe(2)
        expect(state.runs).toBe(2)
      })
    )

    it.effect(
      "a failed refresh leaves the stale value, and a caller tries again after a pause, until staleFor ends",
      () =>
        Effect.gen(function* () {
          yield* exact.getOrElse("swr:fails", Effect.succeed(1), stale)
          yield* TestClock.adjust("60 seconds")
          let runs = 0
          const failing = Effect.suspend(() => Effect.fail(new NotFound({ id: ++runs })))
          for (let i = 1; i <= 3; i++) {
            expect(yield* exact.getOrElse("swr:fails", failing, stale)).toBe(1)
            yield* settle
            expect(runs).toBe(i)
            yield* TestClock.adjust("5 seconds")
          }
          yield* TestClock.adjust("14999 millis")
          expect(yield* exact.getOrElse("swr:fails", failing, stale)).toBe(1)
          yield* settle
          yield* TestClock.adjust("1 millis")
          expect(yield* Effect.flip(exact.getOrElse("swr:fails", failing, stale))).toEqual(new NotFound({ id: 5 }))
        })
    )

    it.effect("the server keeps a value for as long as it may be served stale", () =>
      Effect.gen(function* () {
        const long = { staleFor: "1 hour" } as const
        yield* exact.getOrElse("swr:long", Effect.succeed(1), long)
        yield* TestClock.adjust("60 minutes")
        expect(yield* exact.getOrElse("swr:long", Effect.fail("down"), long)).toBe(1)
        yield* TestClock.adjust("1 minute")
        expect(yield* Effect.flip(exact.getOrElse("swr:long", Effect.fail("down"), long))).toBe("down")
      })
    )

    it.effect("a refresh outlives the caller that began it", () =>
      Effect.gen(function* () {
        const { close, effect, open } = yield* counter
        yield* exact.getOrElse("swr:caller", effect, stale)
        yield* TestClock.adjust("60 seconds")
        yield* close
        yield* Fiber.join(yield* Effect.forkChild(exact.getOrElse("swr:caller", effect, stale)))
        yield* settle
        yield* open
        yield* settle
        expect(yield* exact.get("swr:caller")).toEqual(Option.some(2))
      })
    )

    it.effect("only the process with the lock refreshes", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const { close, effect, open, state } = yield* counter
        const options = { ...stale, lock: true }
        const elsewhere = inProcess(anotherProcess(yield* GhostDB))
        yield* exact.getOrElse("swr:lock", effect, options)
        yield* TestClock.adjust("60 seconds")
        yield* close
        expect(yield* exact.getOrElse("swr:lock", effect, options)).toBe(1)
        yield* settle
        // While a refresh runs in this process, other calls cost one lookup of the value each.
        const { get } = yield* nodes.counts
        for (let i = 0; i < 5; i++) {
          expect(yield* exact.getOrElse("swr:lock", effect, options)).toBe(1)
          yield* settle
        }
        expect((yield* nodes.counts).get).toBe(get + 5)
        expect(yield* elsewhere(exact.getOrElse("swr:lock", effect, options))).toBe(1)
        yield* settle
        expect(state.runs).toBe(2)
        yield* open
        yield* settle
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("exact:swr:lock")))).toEqual(
          Option.none()
        )
        expect(yield* elsewhere(exact.getOrElse("swr:lock", effect, options))).toBe(2)
        expect(state.runs).toBe(2)
      })
    )

    it.effect("a process that gets the lock after another's refresh does not refresh again", () =>
      Effect.gen(function* () {
        const { effect, state } = yield* counter
        const options = { ...stale, lock: true }
        const latch = yield* Latch.make(false)
        const late = inProcess(
          anotherProcess(yield* GhostDB, (_, key, command) =>
            ReservedKeys.isVolatile(key) ? latch.whenOpen(command) : command
          )
        )
        yield* exact.getOrElse("swr:late", effect, options)
        yield* TestClock.adjust("60 seconds")
        expect(yield* late(exact.getOrElse("swr:late", effect, options))).toBe(1)
        yield* settle
        expect(yield* exact.getOrElse("swr:late", effect, options)).toBe(1)
        yield* settle
        expect(state.runs).toBe(2)
        yield* latch.open
        yield* settle
        expect(state.runs).toBe(2)
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("exact:swr:late")))).toEqual(
          Option.none()
        )
      })
    )
  })

  it.effect("a refresh ends with the client's layer", () =>
    Effect.gen(function* () {
      const { close, effect, state } = yield* counter
      const scope = yield* Scope.make()
      const context = yield* Layer.buildWithScope(GhostDBTest, scope)
      const lookup = Effect.provide(exact.getOrElse("swr:layer", effect, stale), context)
      yield* lookup
      yield* TestClock.adjust("60 seconds")
      yield* close
      yield* lookup
      yield* settle
      expect(state).toEqual({ runs: 2, interrupted: 0 })
      yield* Scope.close(scope, Exit.void)
      yield* settle
      expect(state).toEqual({ runs: 2, interrupted: 1 })
    })
  )
})

describe("cache-aside: the lock", () => {
  const lock = { lease: "10 seconds", wait: "5 seconds", poll: Schedule.spaced("100 millis") } as const

  withLayer(inMemory())((it) => {
    const twoProcesses = Effect.map(
      GhostDB,
      (db) => [inProcess(anotherProcess(db)), inProcess(anotherProcess(db))] as const
    )

    it.effect("one process computes, the other waits for what it stores", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        const [one, two] = yield* twoProcesses
        yield* close
        const first = yield* Effect.forkChild(one(numbers.getOrElse("lock", effect, { lock })))
        yield* settle
        const second = yield* Effect.forkChild(two(numbers.getOrElse("lock", effect, { lock })))
        yield* settle
        yield* TestClock.adjust("4 seconds")
        expect(state.runs).toBe(1)
        expect(yield* Effect.sync(() => Option.fromNullishOr(second.pollUnsafe()))).toEqual(Option.none())
        yield* open
        expect(yield* Fiber.join(first)).toBe(1)
        yield* TestClock.adjust("100 millis")
        expect(yield* Fiber.join(second)).toBe(1)
        expect(state.runs).toBe(1)
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("n:lock")))).toEqual(Option.none())
      })
    )

    it.effect("if the holder fails or is interrupted, the other computes at its next look", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        const [one, two] = yield* twoProcesses
        yield* close
        const first = yield* Effect.forkChild(
          one(numbers.getOrElse("lock:fails", Effect.andThen(effect, Effect.fail("no")), { lock }))
        )
        yield* settle
        const second = yield* Effect.forkChild(two(numbers.getOrElse("lock:fails", effect, { lock })))
        yield* settle
        yield* open
        expect(yield* Effect.flip(Fiber.join(first))).toBe("no")
        expect(state.runs).toBe(1)
        yield* TestClock.adjust("100 millis")
        expect(yield* Fiber.join(second)).toBe(2)

        yield* close
        const third = yield* Effect.forkChild(one(numbers.getOrElse("lock:interrupted", effect, { lock })))
        yield* settle
        const fourth = yield* Effect.forkChild(two(numbers.getOrElse("lock:interrupted", effect, { lock })))
        yield* settle
        yield* Fiber.interrupt(third)
        yield* open
        yield* TestClock.adjust("100 millis")
        expect(yield* Fiber.join(fourth)).toBe(4)
      })
    )

    it.effect("a dead holder keeps the lock until its lease ends; then one waiting process takes over", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        const db = yield* GhostDB
        let alive = true
        // A dead process sends nothing, not even the release of its lock.
        const mortal = inProcess(anotherProcess(db, (_, __, command) => (alive ? command : Effect.never)))
        const [one, two] = yield* twoProcesses
        const patient = { lock: { ...lock, poll: Schedule.spaced("2 seconds"), wait: "1 minute" } } as const
        yield* close
        yield* Effect.forkDetach(mortal(numbers.getOrElse("lock:dies", effect, { lock })))
        yield* settle
        alive = false
        expect(state.runs).toBe(1)
        const others = yield* Effect.forEach([one, two], (process) =>
          Effect.forkChild(process(numbers.getOrElse("lock:dies", effect, patient)))
        )
        yield* settle
        // Each look renews the server's own TTL; the deadline is in the value.
        yield* TestClock.adjust("9900 millis")
        expect(state.runs).toBe(1)
        yield* TestClock.adjust("200 millis")
        expect(state.runs).toBe(2)
        yield* open
        yield* TestClock.adjust("2 seconds")
        expect(new Set(yield* Effect.forEach(others, Fiber.join))).toEqual(new Set([2]))
        expect(state.runs).toBe(2)
      })
    )

    it.effect("no caller waits longer than `wait`", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        const [one, two] = yield* twoProcesses
        yield* close
        const first = yield* Effect.forkChild(one(numbers.getOrElse("lock:wait", effect, { lock })))
        yield* settle
        const seldom = { lock: { ...lock, poll: Schedule.spaced("1 second") } } as const
        const second = yield* Effect.forkChild(two(numbers.getOrElse("lock:wait", Effect.succeed(100), seldom)))
        yield* settle
        yield* TestClock.adjust("4900 millis")
        expect(yield* Effect.sync(() => Option.fromNullishOr(second.pollUnsafe()))).toEqual(Option.none())
        yield* TestClock.adjust("200 millis")
        expect(yield* Fiber.join(second)).toBe(100)
        expect(state.runs).toBe(1)
        yield* open
        expect(yield* Fiber.join(first)).toBe(1)
      })
    )

    it.effect("a holder whose lease has ended does not release its successor's lock", () =>
      Effect.gen(function* () {
        const one = yield* counter
        const two = yield* counter
        const [first, second] = yield* twoProcesses
        const patient = { lock: { ...lock, poll: Schedule.spaced("2 seconds"), wait: "1 minute" } } as const
        yield* Effect.zip(one.close, two.close)
        const slow = yield* Effect.forkChild(first(numbers.getOrElse("lock:lease", one.effect, { lock })))
        yield* settle
        const successor = yield* Effect.forkChild(second(numbers.getOrElse("lock:lease", two.effect, patient)))
        yield* settle
        yield* TestClock.adjust("10100 millis")
        expect([one.state.runs, two.state.runs]).toEqual([1, 1])
        const held = yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("n:lock:lease")))
        yield* one.open
        yield* Fiber.join(slow)
        yield* settle
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("n:lock:lease")))).toEqual(held)
        yield* two.open
        yield* Fiber.join(successor)
        yield* settle
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("n:lock:lease")))).toEqual(Option.none())
      })
    )

    it.effect("a lock whose reply was lost is recognised as the caller's own", () =>
      Effect.gen(function* () {
        const { effect } = yield* counter
        const db = yield* GhostDB
        let lost = 0
        const unlucky = anotherProcess(db, (command, _, effect) =>
          command === "add"
            ? Effect.andThen(
                Effect.sync(() => lost++),
                Effect.andThen(effect, effect)
              )
            : effect
        )
        expect(yield* numbers.getOrElse("lock:lost", effect, { lock }).pipe(inProcess(unlucky))).toBe(1)
        expect(lost).toBe(1)
        yield* settle
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("n:lock:lost")))).toEqual(Option.none())
      })
    )

    it.effect("with a client that fails open, no caller waits for an unavailable lock", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const { effect } = yield* counter
        yield* nodes.stop
        expect(yield* numbers.getOrElse("lock:open", effect, { lock }).pipe(GhostDB.failOpen)).toBe(1)
        yield* nodes.start
        yield* TestClock.adjust("1 minute")
      })
    )

    it.effect("a foreign value under the lock's key is never deleted", () =>
      Effect.gen(function* () {
        yield* Effect.flatMap(GhostDB, (db) => db.put(ReservedKeys.lock("n:lock:foreign"), "somebody's value"))
        const lookup = yield* Effect.forkChild(numbers.getOrElse("lock:foreign", Effect.succeed(1), { lock }))
        yield* settle
        yield* TestClock.adjust("6 seconds")
        expect(yield* Fiber.join(lookup)).toBe(1)
        expect(yield* Effect.flatMap(GhostDB, (db) => db.get(ReservedKeys.lock("n:lock:foreign")))).toEqual(
          Option.some("somebody's value")
        )
      })
    )

    it.effect("an outage of the lock counts as one of the cache: the effect runs, or it is a NoMoreServers", () =>
      Effect.gen(function* () {
        const { effect, state } = yield* counter
        const down = inProcess(
          anotherProcess(yield* GhostDB, (_, key, command) =>
            ReservedKeys.isVolatile(key)
              ? Effect.andThen(Effect.fail(new NoMoreServers({ failures: [] }) as never), command)
              : command
          )
        )
        expect(yield* down(numbers.getOrElse("lock:outage", effect, { lock }))).toBe(1)
        // No caller waits for it, but it is stored.
        yield* Effect.repeat(numbers.get("lock:outage"), { until: Option.contains(1) })
        const error = yield* Effect.flip(
          down(numbers.getOrElse("lock:outage:fail", effect, { lock, onOutage: "fail" }))
        )
        expect(error._tag).toBe("NoMoreServers")
        expect(state.runs).toBe(1)
      })
    )
  })

  it.live("over HTTP, two clients of one cluster", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ host, nodes: 3 })
      const started = yield* Deferred.make<void>()
      const release = yield* Deferred.make<void>()
      let runs = 0
      const effect = Effect.suspend(() => {
        runs++
        return Effect.andThen(Deferred.succeed(started, undefined), Effect.as(Deferred.await(release), 42))
      })
      const locked = numbers.getOrElse("lock", effect, { lock: { lease: "1 minute", wait: "1 minute" } })
      const lookup = Effect.provide(locked, clientOf(servers, patient))
      const first = yield* Effect.forkChild(lookup)
      yield* Deferred.await(started)
      const others = yield* Effect.forEach([1, 2, 3], () => Effect.forkChild(lookup))
      // They have looked at the lock, and found it held.
      yield* Effect.repeat(
        Effect.forEach(servers, ({ node }) => node.commandCounts),
        {
          until: (counts) => counts.reduce((sum, { get }) => sum + get, 0) >= 3 + 3 * 3,
          schedule: Schedule.spaced("5 millis")
        }
      )
      yield* Deferred.succeed(release, undefined)
      expect(yield* Effect.forEach([first, ...others], Fiber.join)).toEqual([42, 42, 42, 42])
      expect(runs).toBe(1)
    })
  )
})

describe("cache-aside: an outage", () => {
  const logged = Effect.gen(function* () {
    const messages: Array<string> = []
    const logger = Logger.make(({ message }) => {
      messages.push(String(Array.isArray(message) ? message[0] : message))
    })
    return { messages, layer: Logger.layer([logger]) }
  })

  withLayer(inMemory())((it) => {
    it.effect("the effect runs and nothing is stored; counted, and logged once a minute", () =>
      Effect.gen(function* () {
        const nodes = yield* Nodes
        const { layer, messages } = yield* logged
        const { effect, state } = yield* counter
        const outages = Effect.map(Metric.value(ClientMetrics.outages), ({ count }) => count)
        const before = yield* outages
        const ours = () => messages.filter((message) => message.includes("without the cache")).length
        yield* Effect.gen(function* () {
          yield* nodes.stop
          for (let i = 1; i <= 10; i++) expect(yield* numbers.getOrElse("outage", effect)).toBe(i)
          expect(yield* GhostDB.forSchema(Schema.NumberFromString, { prefix: "" }).getOrElse("outage", effect)).toBe(11)
          expect(state.runs).toBe(11)
          expect(ours()).toBe(1)
          yield* TestClock.adjust("1 minute")
          const { clock, step } = yield* Clocks.settable
          yield* step(-3_600_000)
          yield* Effect.provideService(numbers.getOrElse("outage", effect), Clock.Clock, clock)
          expect(ours()).toBe(2)
          expect(yield* outages).toBe(before + 12)
          yield* nodes.start
          yield* TestClock.adjust("1 minute")
          expect(yield* numbers.getOrElse("outage", effect)).toBe(13)
          expect(yield* numbers.get("outage")).toEqual(Option.some(13))
          expect(yield* outages).toBe(before + 12)
        }).pipe(Effect.provide(layer))
      })
    )

    it.effect('with onOutage: "fail" it is a NoMoreServers, of the lookup and of the store', () =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const down = (commands: ReadonlyArray<string>) =>
          inProcess(
            anotherProcess(db, (command, _, effect) =>
              commands.includes(command)
                ? Effect.andThen(Effect.fail(new NoMoreServers({ failures: [] }) as never), effect)
                : effect
            )
          )
        const { effect, state } = yield* counter
        const lookup = numbers.getOrElse("outage:fail", effect, { onOutage: "fail" })
        expect((yield* Effect.flip(down(["get"])(lookup)))._tag).toBe("NoMoreServers")
        expect(state.runs).toBe(0)
        expect((yield* Effect.flip(down(["put"])(lookup)))._tag).toBe("NoMoreServers")
        expect(state.runs).toBe(1)
        expect(yield* down(["put"])(numbers.getOrElse("outage:fail", effect))).toBe(2)
      })
    )

    it.effect("callers that share a lookup each treat an outage or a broken entry by their own options", () =>
      Effect.gen(function* () {
        const replies = yield* Latch.make()
        let lookups = 0
        const db = yield* tapped((command, key, send) => {
          if (command !== "get") return send
          lookups++
          return replies.whenOpen(key === "n:outage" ? busy : send)
        })
        const together = (reads: ReadonlyArray<Effect.Effect<number, unknown, GhostDB>>) =>
          Effect.gen(function* () {
            yield* replies.close
            const callers = yield* Effect.forkChild(inProcess(db)(Effect.forEach(reads, Effect.isSuccess, all)))
            yield* Effect.all([settle, replies.open])
            return yield* Fiber.join(callers)
          })
        const load = Effect.succeed(1)
        const lenient = GhostDB.forSchema(Schema.Number, { prefix: "n:", onDecodeError: "miss" })
        const strict = GhostDB.forSchema(Schema.Number, { prefix: "n:", onDecodeError: "fail" })
        for (const [goesOn, fails] of [
          [numbers.getOrElse("outage", load), numbers.getOrElse("outage", load, { onOutage: "fail" })],
          [lenient.getOrElse("broken", load), strict.getOrElse("broken", load)]
        ] as const) {
          yield* GhostDB.put("n:broken", "not a number")
          expect(yield* together([goesOn, fails])).toEqual([true, false])
          yield* GhostDB.put("n:broken", "not a number")
          expect(yield* together([fails, goesOn])).toEqual([false, true])
        }
        expect(lookups).toBe(4)
      }).pipe(Effect.provide(TestCluster.layer()))
    )

    it.effect("a NoMoreServers of the effect itself is its failure, not an outage of this cache", () =>
      Effect.gen(function* () {
        let runs = 0
        const error = new NoMoreServers({ failures: [] })
        const effect = Effect.suspend(() => {
          runs++
          return Effect.fail(error)
        })
        const before = yield* Metric.value(ClientMetrics.outages)
        expect(yield* Effect.flip(numbers.getOrElse("outage:own", effect))).toBe(error)
        expect(yield* Effect.flip(numbers.getOrElse("outage:own", effect, { lock: true }))).toBe(error)
        expect(runs).toBe(2)
        expect((yield* Metric.value(ClientMetrics.outages)).count).toBe(before.count)
      })
    )
  })
})
