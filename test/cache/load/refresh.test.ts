/** Stale values, refreshes, timeouts and background work. */
import { describe, expect, it, layer as withLayer } from "@effect/vitest"
import { Deferred, Duration, Effect, Exit, Fiber, Latch, Option, Schema, Scope } from "effect"
import { GhostDB, LoadTimeout, TestCluster } from "effect-ghostdb"
import { all, counter, settle } from "../../support/cache.ts"
import { anotherProcess, inMemory, inProcess } from "../../support/clusters.ts"
import { always } from "../../support/random.ts"
import * as TestClock from "../../support/TestClock.ts"

class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}

const exact = GhostDB.forSchema(Schema.Number, {
  prefix: "n:",
  ttl: "1 minute",
  expiry: "exact",
  staleFor: "10 minutes"
})

describe("refreshes", () => {
  withLayer(inMemory())((it) => {
    it.effect("one that hangs is interrupted after a minute, and callers past staleFor run their own effect", () =>
      Effect.gen(function* () {
        let interrupted = 0
        const hanging = Effect.onInterrupt(Effect.never, () => Effect.sync(() => interrupted++))
        const stale = { staleFor: "10 seconds" } as const
        yield* exact.getOrElse("hangs", Effect.succeed(1), stale)
        yield* TestClock.adjust("60 seconds")
        expect(yield* exact.getOrElse("hangs", hanging, stale)).toBe(1)
        yield* settle
        yield* TestClock.adjust("11 seconds")
        // Past staleFor, while the refresh hangs.
        expect(yield* exact.getOrElse("hangs", Effect.succeed(2), stale)).toBe(2)
        yield* TestClock.adjust("1 minute")
        yield* settle
        expect(interrupted).toBe(1)
        expect(yield* exact.getOrElse("hangs", hanging, stale)).toBe(2)
        yield* settle
        yield* TestClock.adjust("5 minutes")
        expect(yield* exact.getOrElse("hangs", Effect.succeed(3), stale)).toBe(3)
        expect(interrupted).toBe(2)
      })
    )

    it.effect("a caller that waits for a hanging refresh stops waiting when staleFor ends", () =>
      Effect.gen(function* () {
        const stale = { staleFor: "10 seconds" } as const
        yield* exact.getOrElse("joined", Effect.succeed(1), stale)
        yield* TestClock.adjust("60 seconds")
        expect(yield* exact.getOrElse("joined", Effect.never, stale)).toBe(1)
        yield* settle
        const strict = { staleFor: Duration.zero } as const
        const waiting = yield* Effect.forkChild(exact.getOrElse("joined", Effect.succeed(2), strict))
        yield* settle
        expect(yield* Effect.sync(() => Option.fromNullishOr(waiting.pollUnsafe()))).toEqual(Option.none())
        yield* TestClock.adjust("10 seconds")
        expect(yield* Fiber.join(waiting)).toBe(2)
      })
    )

    it.effect("an uninterruptible refresh blocks no one either", () =>
      Effect.gen(function* () {
        const stale = { staleFor: "10 seconds" } as const
        yield* exact.getOrElse("stubborn", Effect.succeed(1), stale)
        yield* TestClock.adjust("60 seconds")
        const gate = yield* Deferred.make<void>()
        const stubborn = Effect.uninterruptible(Effect.as(Deferred.await(gate), 0))
        expect(yield* exact.getOrElse("stubborn", stubborn, stale)).toBe(1)
        yield* settle
        yield* TestClock.adjust("5 minutes")
        expect(yield* exact.getOrElse("stubborn", Effect.succeed(2), stale)).toBe(2)
        yield* Deferred.succeed(gate, undefined)
        yield* settle
        expect(yield* exact.get("stubborn")).toEqual(Option.some(2))
      })
    )

    it.effect("put, add and every getOrElse respect the store's staleFor", () =>
      Effect.gen(function* () {
        yield* exact.put("by put", 1)
        yield* exact.add("by add", 1)
        yield* exact.getOrElse("by lookup", Effect.succeed(1))
        yield* exact.put("own ttl", 1, 60)
        yield* TestClock.adjust("659 seconds")
        for (const key of ["by put", "by add", "by lookup", "own ttl"]) {
          expect(yield* exact.get(key)).toEqual(Option.none())
          expect(yield* exact.getOrElse(key, Effect.fail("down"))).toBe(1)
        }
        yield* settle
        yield* TestClock.adjust("1 second")
        expect(yield* Effect.flip(exact.getOrElse("by put", Effect.fail("down")))).toBe("down")
      })
    )

    it.effect("a failed refresh keeps the stale value, even if its failure is remembered", () =>
      Effect.gen(function* () {
        const options = { failure: { schema: NotFound, ttl: 10 } }
        const failing = Effect.fail(new NotFound())
        for (const lock of [false, true]) {
          const key = `failed ${lock}`
          yield* exact.getOrElse(key, Effect.succeed(1), { ...options, lock })
          yield* TestClock.adjust("1 minute")
          for (let i = 0; i < 5; i++) {
            expect(yield* exact.getOrElse(key, failing, { ...options, lock })).toBe(1)
            yield* settle
            yield* TestClock.adjust("100 seconds")
          }
          expect(yield* exact.getOrElse(key, failing, { ...options, lock })).toBe(1)
          yield* settle
          yield* TestClock.adjust("100 seconds")
          expect(yield* Effect.flip(exact.getOrElse(key, failing, { ...options, lock }))).toEqual(new NotFound())
        }
      })
    )

    it.effect("a new value that is not stored ends the old one, unless the key was written meanwhile", () =>
      Effect.gen(function* () {
        const texts = GhostDB.forSchema(Schema.NullOr(Schema.String), {
          prefix: "t:",
          ttl: (text) => (text === null ? 0 : 60),
          expiry: "exact",
          staleFor: "1 hour"
        })
        for (const next of [null, "x".repeat(5_000_000)]) {
          const key = `not stored ${next?.length}`
          yield* texts.put(key, "old")
          yield* TestClock.adjust("2 minutes")
          expect(yield* texts.getOrElse(key, Effect.succeed(next))).toBe("old")
          yield* settle
          expect(yield* texts.getOrElse(key, Effect.succeed("next"))).toBe("next")
          yield* TestClock.adjust("2 minutes")
          const writes = Effect.as(texts.put(key, "written"), next)
          expect(yield* texts.getOrElse(key, writes)).toBe("next")
          yield* settle
          expect(yield* texts.get(key)).toEqual(Option.some("written"))
        }
      })
    )

    it.effect("a resource of the caller's scope: if the first caller has gone, another's effect runs", () =>
      Effect.gen(function* () {
        /** A connection in the caller's scope, unusable once that is closed. */
        const connection = Effect.acquireRelease(
          Effect.sync(() => ({ isOpen: true })),
          (connection) =>
            Effect.sync(() => {
              connection.isOpen = false
            })
        )
        const gate = yield* Latch.make(false)
        const query = Effect.flatMap(connection, (connection) =>
          gate.whenOpen(Effect.suspend(() => (connection.isOpen ? Effect.succeed(1) : Effect.die("closed"))))
        )
        const ask = Effect.scoped(exact.getOrElse("scoped", query))
        const [first, second] = yield* Effect.all([Effect.forkChild(ask), Effect.forkChild(ask)])
        yield* settle
        yield* Fiber.interrupt(first)
        yield* settle
        yield* gate.open
        expect(yield* Fiber.join(second)).toBe(1)

        // A refresh has its own scope, which closes when it ends.
        yield* TestClock.adjust("1 minute")
        yield* gate.close
        expect(yield* ask).toBe(1)
        yield* settle
        const closed = yield* Deferred.make<void>()
        const tracked = Effect.andThen(
          Effect.flatMap(Effect.scope, (scope) => Scope.addFinalizer(scope, Deferred.succeed(closed, undefined))),
          Effect.succeed(5)
        )
        yield* gate.open
        yield* settle
        expect(yield* exact.get("scoped")).toEqual(Option.some(1))
        yield* TestClock.adjust("1 minute")
        expect(yield* Effect.scoped(exact.getOrElse("scoped", tracked))).toBe(1)
        yield* Deferred.await(closed)
        expect(yield* exact.get("scoped")).toEqual(Option.some(5))
      })
    )
  })
})

describe("timeouts", () => {
  withLayer(inMemory())((it) => {
    it.effect("hard: the caller fails with LoadTimeout, the effect ends in the background and is stored", () =>
      Effect.gen(function* () {
        const { close, effect, open, state } = yield* counter
        yield* close
        const options = { timeout: { hard: "2 seconds" } } as const
        const caller = yield* Effect.forkChild(Effect.flip(exact.getOrElse("hard", effect, options)))
        yield* settle
        yield* TestClock.adjust("1 second")
        const later = yield* Effect.forkChild(Effect.flip(exact.getOrElse("hard", effect, options)))
        yield* settle
        expect(yield* Effect.sync(() => Option.fromNullishOr(caller.pollUnsafe()))).toEqual(Option.none())
        yield* TestClock.adjust("1 second")
        expect(yield* Fiber.join(caller)).toEqual(new LoadTimeout({ key: "n:hard", waited: 2000 }))
        expect(yield* Effect.sync(() => Option.fromNullishOr(later.pollUnsafe()))).toEqual(Option.none())
        yield* TestClock.adjust("1 second")
        expect(yield* Fiber.join(later)).toBeInstanceOf(LoadTimeout)
        yield* open
        yield* settle
        expect(yield* exact.get("hard")).toEqual(Option.some(1))
        expect(state).toEqual({ runs: 1, interrupted: 0 })
        expect(yield* exact.getOrElse("hard", effect, options)).toBe(1)
      })
    )

    it.effect("hard: once the client is closed, the effect runs in its caller", () =>
      Effect.gen(function* () {
        const scope = yield* Scope.make()
        const client = yield* Effect.flatMap(TestCluster, (cluster) => Scope.provide(cluster.client(), scope))
        const within = GhostDB.forSchema(Schema.Number, { prefix: "", ttl: 60, timeout: { hard: "2 seconds" } })
        const load = <E>(key: string, effect: Effect.Effect<number, E>) =>
          Effect.provideService(within.getOrElse(key, effect), GhostDB, client)
        const { effect, state } = yield* counter
        const inFlight = yield* Effect.forkChild(load("a", Effect.delay(effect, "1 second")))
        yield* settle
        yield* Scope.close(scope, Exit.void)
        yield* settle
        yield* TestClock.adjust("1 second")
        expect(yield* Fiber.join(inFlight)).toBe(1)
        expect(yield* load("b", effect)).toBe(2)
        const late = yield* Effect.forkChild(Effect.flip(load("c", Effect.never)))
        yield* settle
        yield* TestClock.adjust("2 seconds")
        expect(yield* Fiber.join(late)).toBeInstanceOf(LoadTimeout)
        expect(Exit.hasInterrupts(yield* Effect.exit(load("d", Effect.interrupt)))).toBe(true)
        expect(state.runs).toBe(2)
      }).pipe(Effect.provide(TestCluster.layer()))
    )

    it.effect("hard: interrupting the only caller interrupts the effect", () =>
      Effect.gen(function* () {
        const { close, effect, state } = yield* counter
        yield* close
        const caller = yield* Effect.forkChild(exact.getOrElse("left", effect, { timeout: { hard: "2 seconds" } }))
        yield* settle
        yield* Fiber.interrupt(caller)
        yield* settle
        expect(state).toEqual({ runs: 1, interrupted: 1 })
      })
    )

    it.effect("in an uninterruptible region, such as an acquisition, waits end as elsewhere", () =>
      Effect.gen(function* () {
        yield* exact.put("soft", 1)
        yield* TestClock.adjust("1 minute")
        const elsewhere = inProcess(anotherProcess(yield* GhostDB))
        const slow = yield* Effect.forkChild(elsewhere(exact.getOrElse("locked", Effect.never, { lock: true })))
        yield* settle
        const waits = yield* Effect.forEach(
          [
            Effect.flip(exact.getOrElse("region", Effect.never, { timeout: { hard: "2 seconds" } })),
            exact.getOrElse("soft", Effect.never, { timeout: { soft: "2 seconds" } }),
            exact.getOrElse("locked", Effect.succeed(3), { lock: { wait: "2 seconds" } })
          ],
          (wait: Effect.Effect<unknown, unknown, GhostDB>) => Effect.forkDetach(Effect.uninterruptible(wait))
        )
        yield* settle
        for (let second = 0; second < 2; second++) {
          expect(
            yield* Effect.forEach(waits, (wait) => Effect.sync(() => Option.fromNullishOr(wait.pollUnsafe())))
          ).toEqual(waits.map(() => Option.none()))
          yield* TestClock.adjust("1 second")
          yield* settle
        }
        const results = yield* Effect.forEach(waits, (wait) =>
          Effect.sync(() => Option.fromNullishOr(wait.pollUnsafe()))
        )
        expect(results).toEqual(
          [new LoadTimeout({ key: "n:region", waited: 2000 }), 1, 3].map((value) => Option.some(Exit.succeed(value)))
        )
        yield* Fiber.interrupt(slow)
      })
    )

    it.effect("hard: within the timeout, the effect's own success or failure is the result", () =>
      Effect.gen(function* () {
        const options = { timeout: { hard: "2 seconds" } } as const
        expect(yield* exact.getOrElse("in time", Effect.succeed(7), options)).toBe(7)
        expect(yield* Effect.flip(exact.getOrElse("fails", Effect.fail("down"), options))).toBe("down")
      })
    )

    it.effect("soft: the new value if it arrives in time, otherwise the stale one while the effect continues", () =>
      Effect.gen(function* () {
        const { close, effect, open } = yield* counter
        const options = { timeout: { soft: "1 second" } } as const
        yield* exact.getOrElse("soft", Effect.succeed(0))
        yield* TestClock.adjust("1 minute")
        expect(yield* exact.getOrElse("soft", effect, options)).toBe(1)
        yield* TestClock.adjust("1 minute")
        yield* close
        const caller = yield* Effect.forkChild(exact.getOrElse("soft", effect, options))
        yield* settle
        expect(yield* Effect.sync(() => Option.fromNullishOr(caller.pollUnsafe()))).toEqual(Option.none())
        yield* TestClock.adjust("1 second")
        expect(yield* Fiber.join(caller)).toBe(1)
        yield* open
        yield* settle
        expect(yield* exact.get("soft")).toEqual(Option.some(2))
        yield* TestClock.adjust("1 minute")
        expect(yield* exact.getOrElse("soft", Effect.fail("down"), options)).toBe(2)
      })
    )
  })
})

describe("refresh ahead", () => {
  const ahead = { refreshAhead: true } as const
  /** An effect that takes a second. */
  const slow = Effect.map(counter, ({ effect, state }) => ({
    state,
    effect: Effect.tap(effect, () => Effect.sleep("1 second"))
  }))
  // With ln(random) = -10, refreshes start in the last ten seconds.
  const unlikely = always(Math.exp(-10.01))

  withLayer(inMemory())((it) => {
    it.effect("a value is refreshed before it expires, more likely the nearer that is; no caller waits", () =>
      Effect.gen(function* () {
        const { effect, state } = yield* slow
        const first = yield* Effect.forkChild(exact.getOrElse("ahead", effect, ahead))
        yield* settle
        yield* TestClock.adjust("1 second")
        expect(yield* Fiber.join(first)).toBe(1)
        expect(yield* GhostDB.get("n:ahead")).toMatchObject(Option.some({ value: 1, took: 1000 }))
        const lookup = unlikely(exact.getOrElse("ahead", effect, ahead))
        yield* TestClock.adjust("49 seconds")
        expect(yield* lookup).toBe(1)
        yield* settle
        expect(state.runs).toBe(1)
        yield* TestClock.adjust("1 second")
        for (let i = 0; i < 3; i++) expect(yield* lookup).toBe(1)
        yield* settle
        expect(state.runs).toBe(2)
        yield* TestClock.adjust("1 second")
        yield* settle
        expect(yield* exact.get("ahead")).toEqual(Option.some(2))
      })
    )

    it.effect("with a lock, one process refreshes ahead", () =>
      Effect.gen(function* () {
        const { effect, state } = yield* slow
        const options = { ...ahead, lock: true }
        const first = yield* Effect.forkChild(exact.getOrElse("ahead:lock", effect, options))
        yield* settle
        yield* TestClock.adjust("1 second")
        yield* Fiber.join(first)
        yield* TestClock.adjust("55 seconds")
        const db = yield* GhostDB
        yield* Effect.forEach([1, 2, 3], () =>
          inProcess(anotherProcess(db))(unlikely(exact.getOrElse("ahead:lock", effect, options)))
        )
        yield* settle
        expect(state.runs).toBe(2)
        yield* TestClock.adjust("1 second")
        yield* settle
        expect(yield* exact.get("ahead:lock")).toEqual(Option.some(2))
      })
    )
  })
})

describe("options for a single value", () => {
  withLayer(inMemory())((it) => {
    it.effect("the effect can see the previous value, even an expired one", () =>
      Effect.gen(function* () {
        const seen: Array<Option.Option<number>> = []
        const next = (previous: Option.Option<number>) => {
          seen.push(previous)
          return Effect.succeed(Option.getOrElse(previous, () => 0) + 1)
        }
        const plain = GhostDB.forSchema(Schema.Number, { prefix: "previous:", ttl: 60, expiry: "exact" })
        expect(yield* plain.getOrElse("a", next)).toBe(1)
        yield* TestClock.adjust("60 seconds")
        expect(yield* plain.getOrElse("a", next)).toBe(2)
        yield* TestClock.adjust("60 seconds")
        expect(yield* plain.getOrElse("a", next, { staleFor: "1 minute" })).toBe(2)
        yield* settle
        expect(seen).toEqual([Option.none(), Option.some(1), Option.some(2)])
        yield* GhostDB.put("previous:a", { value: "not a number", expiresAt: 0 })
        expect(yield* plain.getOrElse("a", next)).toBe(1)
      })
    )

    it.effect("jitter shortens a TTL by at most the given fraction", () =>
      Effect.gen(function* () {
        const jittered = GhostDB.forSchema(Schema.Number, { prefix: "j:", ttl: 100, expiry: "exact", jitter: 0.2 })
        const keys = Array.from({ length: 50 }, (_, i) => `${i}`)
        yield* Effect.forEach(keys, (key) => jittered.put(key, 1))
        const left = Effect.map(Effect.forEach(keys, jittered.get), (found) => found.filter(Option.isSome).length)
        yield* TestClock.adjust("79 seconds")
        expect(yield* left).toBe(50)
        yield* TestClock.adjust("11 seconds")
        expect(yield* left).toBeGreaterThan(0)
        expect(yield* left).toBeLessThan(50)
        yield* TestClock.adjust("10 seconds")
        expect(yield* left).toBe(0)
      })
    )
  })
})

it.effect("equivalent schemas created separately share a run; different ones do not", () =>
  Effect.gen(function* () {
    class User extends Schema.Class<User>("User")({ id: Schema.Number }) {}
    const lookups = [() => Schema.Array(User), () => Schema.Array(Schema.Union([User, Schema.Never]))]
    for (const [at, schema] of lookups.entries()) {
      const { effect, state } = yield* counter
      // Each caller has a separate schema.
      const user = () =>
        GhostDB.forSchema(schema() as Schema.Codec<ReadonlyArray<User>, ReadonlyArray<{ readonly id: number }>>, {
          prefix: ""
        }).getOrElse(`users:${at}`, Effect.as(effect, [new User({ id: 1 })]))
      const found = yield* Effect.all(
        Array.from({ length: 100 }, () => Effect.suspend(user)),
        all
      )
      expect(state.runs).toBe(1)
      expect(found.every(([first]) => first instanceof User)).toBe(true)
      // No two callers get the same object.
      expect(new Set(found.map(([first]) => first)).size).toBe(100)
    }
    const { close, effect, open, state } = yield* counter
    yield* close
    const different = yield* Effect.forEach([Schema.Number, Schema.Int, Schema.Number], (schema) =>
      Effect.forkChild(GhostDB.forSchema(schema, { prefix: "" }).getOrElse("number", effect))
    )
    yield* settle
    expect(state.runs).toBe(2)
    yield* open
    yield* Effect.forEach(different, Fiber.join)
  }).pipe(Effect.provide(inMemory()))
)

it.effect("mutually recursive classes are shared and cached like any other value", () =>
  Effect.gen(function* () {
    class Folder extends Schema.Class<Folder>("Folder")({
      name: Schema.String,
      files: Schema.Array(Schema.suspend((): Schema.Codec<File> => File)),
      folders: Schema.Array(Schema.suspend((): Schema.Codec<Folder> => Folder))
    }) {}
    class File extends Schema.Class<File>("File")({
      name: Schema.String,
      links: Schema.Array(Schema.suspend((): Schema.Codec<Folder> => Folder))
    }) {}
    const { effect, state } = yield* counter
    const empty = new Folder({ name: "b", files: [], folders: [] })
    const root = new Folder({ name: "a", files: [new File({ name: "f", links: [empty] })], folders: [empty] })
    const folders = GhostDB.forSchema(Folder, { prefix: "folder:" })
    const found = yield* Effect.replicateEffect(folders.getOrElse("a", Effect.as(effect, root)), 3, all)
    expect(found).toEqual([root, root, root])
    expect(yield* folders.getOrElse("a", Effect.die("must not run"))).toEqual(root)
    expect(state.runs).toBe(1)
  }).pipe(Effect.provide(inMemory()))
)
