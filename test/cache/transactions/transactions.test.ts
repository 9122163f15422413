/** The rule for transactions, without a database. `test/cache/database` has it with PostgreSQL. */

import { describe, expect, it } from "@effect/vitest"
import {
  Context,
  Effect,
  Exit,
  Fiber,
  Function,
  Latch,
  Layer,
  Metric,
  Option,
  Request,
  Result,
  Schema,
  type Scope
} from "effect"
import { ClientMetrics, GhostDB, NearCache, Resolver, TestCluster, Transactions } from "effect-ghostdb"
import * as BeforeCommit from "../../../src/cache/transactions/BeforeCommit.ts"
import { all, counter, settle } from "../../support/cache.ts"
import { digestOf } from "../../support/digestOf.ts"
import { defectOf } from "../../support/exits.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"

const { around, outside } = Transactions

const options = { prefix: "n:", expiry: "exact", ttl: "1 hour", staleFor: "1 hour", clearable: true } as const
const numbers = GhostDB.forSchema(Schema.Number, { ...options, tags: ["all"], transactional: true })

/** What a caller outside any transaction finds in the cache. */
const seen = (key: string) => Effect.map(outside(numbers.get(key)), Option.getOrUndefined)

const test = <E>(
  name: string,
  body: (lines: ReturnType<typeof recorder>["lines"]) => Effect.Effect<void, E, GhostDB | TestCluster | Scope.Scope>
) =>
  it.effect(name, () => {
    const { layer, lines } = recorder()
    return Effect.provide(body(lines), Layer.provideMerge(TestCluster.layer({ nodes: 1 }), layer))
  })

/** A service around the client that lists the keys which it deletes. */
const counting = Effect.map(GhostDB, (db) => {
  const deleted: Array<string> = []
  const service: typeof db = {
    ...db,
    delete: (key) => Effect.tap(db.delete(key), () => Effect.sync(() => deleted.push(key)))
  }
  return { deleted, provide: Effect.provideService(GhostDB, service) }
})

describe("in a transaction a store is empty", () => {
  test("for each kind of read", () =>
    Effect.gen(function* () {
      yield* numbers.put("a", 1)
      const bound = yield* numbers.bound
      for (const store of [numbers, bound]) {
        expect(yield* around(store.get("a"))).toEqual(Option.none())
        expect(yield* around(store.request("a"))).toEqual(Option.none())
        expect([...(yield* around(store.getMany(["a"])))]).toEqual([["a", Result.succeed(Option.none())]])
        expect((yield* around(store.getSomes(["a"]))).size).toBe(0)
        expect(yield* around(store.getOrElse("a", (old) => Effect.succeed(Option.isNone(old) ? 2 : 0)))).toBe(2)
        const loaded = yield* around(store.getOrElseMany(["b", "c", "a"], () => Effect.succeed({ a: 2, b: 3 })))
        expect([...loaded]).toEqual([
          ["b", 3],
          ["a", 2]
        ])
      }
      expect([yield* seen("a"), yield* seen("b")]).toEqual([1, undefined])
    }))

  test("also for requests that are batched with those from outside", () =>
    Effect.gen(function* () {
      yield* numbers.put("a", 1)
      const read = numbers.request("a")
      const found = yield* Effect.all([around(read), read, around(read)], { concurrency: "unbounded" })
      expect(found).toEqual([Option.none(), Option.some(1), Option.none()])
    }))

  test("and its loads are neither shared nor joined", () =>
    Effect.gen(function* () {
      const load = yield* counter
      yield* load.close
      const read = numbers.getOrElse("a", load.effect, { lock: true })
      const fibers = []
      for (const caller of [around(read), read, around(read)]) {
        fibers.push(yield* Effect.forkChild(caller))
        yield* settle
      }
      yield* load.open
      expect(yield* Effect.forEach(fibers, Fiber.join)).toEqual([1, 2, 3])
      expect(yield* seen("a")).toBe(2)
    }))

  test("and a load that exceeds its timeout is interrupted", () =>
    Effect.gen(function* () {
      const load = yield* counter
      yield* load.close
      const reading = yield* Effect.forkChild(
        Effect.flip(around(numbers.getOrElse("a", load.effect, { timeout: { hard: "1 second" } })))
      )
      yield* settle
      yield* TestClock.adjust("1 second")
      const error = yield* Fiber.join(reading)
      expect(error).toMatchObject({ _tag: "LoadTimeout", key: "n:a" })
      expect(error.message).toBe(`no value for the key ${digestOf("n:a")} within 1000 ms, the limit of timeout.hard`)
      expect(load.state).toEqual({ runs: 1, interrupted: 1 })
    }))

  test("and a failure is not cached", () =>
    Effect.gen(function* () {
      const failure = { schema: Schema.String, ttl: "1 hour" } as const
      expect(yield* Effect.flip(around(numbers.getOrElse("a", Effect.fail("no row"), { failure })))).toBe("no row")
      expect(yield* numbers.getOrElse("a", Effect.succeed(1), { failure })).toBe(1)
    }))

  test("but bad keys and values are still refused", () =>
    Effect.gen(function* () {
      const one = Effect.succeed(1)
      for (const key of ["\ud800", 7 as unknown as string]) {
        const commands: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
          numbers.get(key),
          numbers.put(key, 1),
          numbers.delete(key),
          numbers.expire(key),
          numbers.getOrElse(key, one),
          numbers.refresh(key, one)
        ]
        for (const command of commands) expect(yield* Effect.flip(around(command))).toMatchObject({ _tag: "KeyError" })
      }
      expect(yield* Effect.flip(around(numbers.put("a", Number.NaN)))).toMatchObject({ _tag: "SchemaError" })
      expect(defectOf(yield* Effect.exit(around<never, never, never>(Promise.resolve() as never)))).toContain(
        "takes an effect"
      )
    }))
})

describe("a write becomes a removal after the transaction", () => {
  const writes: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
    put: numbers.put("a", 2),
    add: numbers.add("a", 2),
    putMany: numbers.putMany([["a", 2]]),
    addMany: numbers.addMany([["a", 2]]),
    refresh: numbers.refresh("a", Effect.succeed(2)),
    delete: numbers.delete("a"),
    deleteMany: numbers.deleteMany(["a"]),
    expire: numbers.expire("a"),
    "expire with keepStale": numbers.expire("a", { keepStale: true }),
    expireTags: numbers.expireTags(["all"]),
    "expireTags with keepStale": numbers.expireTags(["all"], { keepStale: true }),
    "GhostDB.expireTags": GhostDB.expireTags(["all"]),
    expireAll: numbers.expireAll({ keepStale: true }),
    clear: numbers.clear,
    "a bound store's delete": Effect.flatMap(numbers.bound, (store) => store.delete("a"))
  }
  const endings = {
    commit: Effect.void,
    error: Effect.fail("undo"),
    defect: Effect.die("bug"),
    interruption: Effect.interrupt
  }

  for (const [name, write] of Object.entries(writes)) {
    test(name, (lines) =>
      Effect.gen(function* () {
        for (const ending of Object.values(endings)) {
          yield* numbers.put("a", 1)
          let during: number | undefined
          const body = Effect.gen(function* () {
            yield* write
            during = yield* seen("a")
            yield* ending
          })
          yield* Fiber.await(yield* Effect.forkChild(around(body)))
          expect(during).toBe(1)
          expect(yield* numbers.getOrElse("a", Effect.succeed(3))).toBe(3)
        }
        expect(lines).toEqual([])
      })
    )
  }

  test("and answers NOT_STORED or NOT_FOUND", () =>
    Effect.gen(function* () {
      yield* numbers.put("a", 1)
      const answers = yield* around(Effect.all([writes.put!, writes.add!, writes.delete!, writes.refresh!]))
      expect(answers).toEqual(["NOT_STORED", "NOT_STORED", "NOT_FOUND", 2])
    }))

  test("once for each key, after the outermost one", () =>
    Effect.gen(function* () {
      const { deleted, provide } = yield* counting
      yield* Effect.gen(function* () {
        yield* numbers.put("a", 1)
        yield* around(numbers.deleteMany(["a", "b"]))
        yield* Effect.ignore(around(Effect.andThen(numbers.delete("c"), Effect.fail("undo"))))
        expect(deleted).toEqual([])
      }).pipe(around, provide)
      expect(deleted.sort()).toEqual(["n:a", "n:b", "n:c"])
    }))

  test("which an interruption cannot stop", () =>
    Effect.gen(function* () {
      yield* numbers.put("a", 1)
      const db = yield* GhostDB
      const slow: typeof db = {
        ...db,
        delete: (key) => Effect.raceFirst(Effect.delay(db.delete(key), 100), Effect.never)
      }
      const transaction = yield* Effect.forkChild(
        Effect.provideService(around(numbers.deleteMany(["a", "b"])), GhostDB, slow)
      )
      yield* settle
      const interrupting = yield* Effect.forkChild(
        Effect.andThen(Fiber.interrupt(transaction), Fiber.await(transaction))
      )
      yield* settle
      expect(Option.isNone(yield* Effect.sync(() => Option.fromNullishOr(interrupting.pollUnsafe())))).toBe(true)
      yield* TestClock.adjust(100)
      yield* Fiber.join(interrupting)
      expect(yield* seen("a")).toBeUndefined()
    }))

  test("which keeps a load that began before it from being stored", () =>
    Effect.gen(function* () {
      const load = yield* counter
      yield* load.close
      const reader = yield* around(
        Effect.tap(
          Effect.andThen(numbers.delete("a"), Effect.forkChild(outside(numbers.getOrElse("a", load.effect)))),
          () => settle
        )
      )
      yield* load.open
      yield* Fiber.join(reader)
      expect(yield* seen("a")).toBeUndefined()
    }))

  test("or at once, in a fiber that has outlived it, whose loads are still not stored", () =>
    Effect.gen(function* () {
      const later = yield* Latch.make()
      const work = Effect.all([numbers.delete("a"), numbers.getOrElse("b", Effect.succeed(2))])
      const fiber = yield* around(Effect.forkChild(later.whenOpen(work)))
      yield* numbers.put("a", 1)
      yield* later.open
      yield* Fiber.join(fiber)
      expect([yield* seen("a"), yield* seen("b")]).toEqual([undefined, undefined])
    }))

  test("also after a nested one that outlives the outer", () =>
    Effect.gen(function* () {
      const later = yield* Latch.make()
      const nested = around(Effect.andThen(numbers.delete("a"), later.await))
      const fiber = yield* around(Effect.tap(Effect.forkChild(nested), () => settle))
      yield* numbers.put("a", 1)
      yield* later.open
      yield* Fiber.join(fiber)
      expect(yield* seen("a")).toBeUndefined()
    }))

  test("in a near cache too", () =>
    Effect.gen(function* () {
      yield* numbers.put("a", 1)
      expect(yield* seen("a")).toBe(1)
      const during = yield* around(Effect.all([numbers.get("a"), numbers.delete("a"), seen("a")]))
      expect(during).toEqual([Option.none(), "NOT_FOUND", 1])
      expect(yield* seen("a")).toBeUndefined()
    }).pipe(Effect.provide(NearCache.layer({ capacity: 10, ttl: "1 hour", consistent: false }))))
})

describe("Transactions.track", () => {
  const [First, Second] = ["First", "Second"].map((id) => Context.Service<Transactions.Transactional>(id))
  const open = (tag: NonNullable<typeof First>) =>
    Effect.provide(tag, Layer.succeed(tag, { withTransaction: Function.identity }).pipe(Transactions.track(tag)))

  test("removes after a second database's transaction, and again after the enclosing one", () =>
    Effect.gen(function* () {
      const [first, second] = [yield* open(First!), yield* open(Second!)]
      const { deleted, provide } = yield* counting
      yield* Effect.gen(function* () {
        yield* first.withTransaction(numbers.delete("savepoint"))
        yield* second.withTransaction(numbers.delete("second"))
        expect(deleted).toEqual(["n:second"])
      }).pipe(first.withTransaction, provide)
      expect(deleted.sort()).toEqual(["n:savepoint", "n:second", "n:second"])
    }))

  test("reaches a service of the layer that has copied the method, and tracks once", () =>
    Effect.gen(function* () {
      const client: Transactions.Transactional = { withTransaction: Function.identity }
      const layer = Layer.merge(Layer.succeed(First!, client), Layer.succeed(Second!, { ...client }))
      const copy = yield* Effect.provide(Second!, layer.pipe(Transactions.track(First!), Transactions.track(First!)))
      let steps = 0
      yield* BeforeCommit.add(
        client,
        Effect.sync(() => void steps++)
      )
      yield* numbers.put("a", 1)
      expect(yield* copy.withTransaction(Effect.andThen(numbers.delete("a"), seen("a")))).toBe(1)
      expect([steps, yield* seen("a")]).toEqual([1, undefined])
    }))

  test("runs a BeforeCommit step before the outermost commit, and the step's callback after the removals", () =>
    Effect.gen(function* () {
      const { deleted: events, provide } = yield* counting
      const note = (event: string) => Effect.sync(() => void events.push(event))
      let commit: Effect.Effect<void, string> = note("commit")
      const client: Transactions.Transactional = { withTransaction: (body) => Effect.tap(body, () => commit) }
      const sql = yield* Effect.provide(First!, Layer.succeed(First!, client).pipe(Transactions.track(First!)))
      const eventsOf = (body: Effect.Effect<unknown, unknown, GhostDB>) =>
        Effect.map(Effect.exit(provide(sql.withTransaction(body))), () => events.splice(0))
      yield* Effect.gen(function* () {
        const afterEnd = (isCommitted: boolean) => note(`${isCommitted}`)
        yield* BeforeCommit.add(sql, Effect.as(note("step"), afterEnd))
        expect(yield* eventsOf(sql.withTransaction(numbers.delete("a")))).toEqual([
          "commit",
          "step",
          "commit",
          "n:a",
          "true"
        ])
        expect(yield* eventsOf(Effect.fail("undo"))).toEqual([])
        commit = Effect.fail("conflict")
        expect(yield* eventsOf(Effect.void)).toEqual(["step", "false"])
      }).pipe(Effect.scoped)
      expect(yield* eventsOf(Effect.void)).toEqual([])
    }))

  test("refuses a layer without such a client", () =>
    Effect.gen(function* () {
      const layer = Layer.succeed(First!, {} as never).pipe(Transactions.track(First!))
      expect(defectOf(yield* Effect.exit(Layer.build(layer)))).toContain("provides no First")
    }))
})

describe("a transaction in a callback", () => {
  /** A client with the overloads of Prisma's. `giveUp` is its timeout, and `commit` ends when the test says so. */
  class Prisma {
    readonly events: Array<string> = []
    giveUp = (_: Error) => {}
    commit = async () => {}
    $transaction<A>(queries: ReadonlyArray<Promise<A>>): Promise<Array<A>>
    $transaction<A>(callback: (tx: { id: number }) => Promise<A>, options?: { timeout?: number }): Promise<A>
    async $transaction(callback: unknown, options?: { timeout?: number }) {
      const timeout = new Promise((_, reject) => (this.giveUp = reject))
      try {
        const value = await Promise.race([(callback as (tx: object) => unknown)({ id: options?.timeout }), timeout])
        await this.commit()
        this.events.push("commit")
        return value
      } catch (error) {
        this.events.push("rollback")
        throw error
      }
    }
  }

  test("ends as its body does, and removes afterwards", () =>
    Effect.gen(function* () {
      const db = new Prisma()
      const transaction = Transactions.prisma(db, { timeout: 7 })
      yield* numbers.put("a", 1)
      const during = yield* transaction(({ id }) => Effect.all([Effect.succeed(id), numbers.delete("a"), seen("a")]))
      expect([during, yield* seen("a")]).toEqual([[7, "NOT_FOUND", 1], undefined])
      expect(yield* Effect.flip(transaction(() => Effect.fail("undo")))).toBe("undo")
      expect(defectOf(yield* Effect.exit(transaction<never, never, never>((async () => 1) as never)))).toContain(
        "returns an effect"
      )
      expect(db.events).toEqual(["commit", "rollback", "rollback"])
    }))

  test("interrupts its body if the library gives up, and fails with the library's error", () =>
    Effect.gen(function* () {
      const [db, load, cause] = [new Prisma(), yield* counter, new Error("timeout")]
      yield* load.close
      const fiber = yield* Effect.forkChild(Effect.flip(Transactions.prisma(db)(() => load.effect)))
      yield* settle
      db.giveUp(cause)
      expect((yield* Fiber.join(fiber)).cause).toBe(cause)
      expect(load.state).toEqual({ runs: 1, interrupted: 1 })
    }))

  test("that is interrupted during its commit removes after the commit", () =>
    Effect.gen(function* () {
      const db = new Prisma()
      let commit = () => {}
      db.commit = () => new Promise((resolve) => (commit = resolve))
      yield* numbers.put("a", 1)
      const writer = yield* Effect.forkChild(Transactions.prisma(db)(() => numbers.delete("a")))
      yield* settle
      const interrupting = yield* Effect.forkChild(Effect.andThen(Fiber.interrupt(writer), Fiber.await(writer)))
      yield* settle
      expect(yield* seen("a")).toBe(1)
      commit()
      yield* Fiber.join(interrupting)
      expect([db.events, yield* seen("a")]).toEqual([["commit"], undefined])
    }))

  test("within another removes after both", () =>
    Effect.gen(function* () {
      const transaction = Transactions.prisma(new Prisma())
      const { deleted, provide } = yield* counting
      const inner = transaction(() => numbers.delete("a"))
      expect(yield* provide(transaction(() => Effect.map(inner, () => [...deleted])))).toEqual(["n:a"])
      expect(deleted).toEqual(["n:a", "n:a"])
    }))
})

describe("the rule covers", () => {
  test("cached functions", () =>
    Effect.gen(function* () {
      const { effect } = yield* counter
      const f = GhostDB.memoize("f", (_: number) => effect, {
        ttl: 60,
        args: Schema.Tuple([Schema.Number]),
        schema: Schema.Number
      })
      expect(yield* Effect.all([f(0), around(Effect.all([f(0), f.delete(0), outside(f(0))])), f(0)])).toEqual([
        1,
        [2, "NOT_FOUND", 1],
        3
      ])
      expect(yield* Effect.all([around(f.refresh(0)), f(0), f(0)])).toEqual([4, 5, 5])
    }))

  for (const [name, remove] of Object.entries({
    delete: GhostDB.delete("key"),
    deleteMany: GhostDB.deleteMany(["key"])
  })) {
    test(`a store of plain JSON, whose key GhostDB.${name} removes at once and again afterwards`, () =>
      Effect.gen(function* () {
        const read = GhostDB.forSchema(Schema.Number, { prefix: "" }).getOrElse("key", (yield* counter).effect)
        const transaction = around(
          Effect.all([read, Effect.as<unknown, unknown, GhostDB, number>(remove, 0), outside(read), outside(read)])
        )
        expect(yield* Effect.all([read, transaction, read])).toEqual([1, [2, 0, 3, 3], 4])
      }))
  }

  class NumberOf extends Request.TaggedClass("NumberOf")<{ readonly key: string }, number, never> {}

  test("resolvers, whether they are made before the transaction or in it", (lines) =>
    Effect.gen(function* () {
      const { effect } = yield* counter
      const store = GhostDB.forSchema(Schema.Number, { prefix: "r:" })
      const inCaller = Requests.fromEffect((_: NumberOf) => effect).pipe(
        Resolver.cached({ store, key: ({ key }) => key })
      )
      const before = yield* inCaller
      const request = new NumberOf({ key: "a" })
      const [early, late] = [Effect.request(request, before), Effect.request(request, inCaller)]
      expect(yield* Effect.all([around(early), late, around(late), around(early), early])).toEqual([1, 2, 3, 4, 2])

      yield* store.delete("a")
      const answers = yield* Effect.all([around(early), late, around(late), late], all)
      expect(new Set(answers).size).toBe(3)
      expect(yield* store.get("a")).toEqual(Option.some(answers[1]))
      expect(lines).toEqual([])
    }))
})

describe("values that are not the database's", () => {
  test("are stored by a store that opts out, and by Transactions.outside", (lines) =>
    Effect.gen(function* () {
      const sessions = GhostDB.forSchema(Schema.String, { prefix: "session:", transactional: false })
      const during = yield* around(
        Effect.all([sessions.put("s", "ann"), sessions.get("s"), outside(numbers.put("a", 1))])
      )
      expect(during).toEqual(["STORED", Option.some("ann"), "STORED"])
      expect([yield* sessions.get("s"), yield* seen("a")]).toEqual([Option.some("ann"), 1])
      expect(lines).toEqual([])
    }))
})

describe("a removal that fails", () => {
  const read = Effect.all([Metric.value(ClientMetrics.pendingRemovals), Metric.value(ClientMetrics.droppedRemovals)])
  /** Gives an effect that tells how the two metrics have changed since. */
  const watchMetrics = Effect.map(read, (before) =>
    Effect.map(read, ([pending, dropped]) => ({
      pending: pending.count - before[0].count,
      dropped: dropped.count - before[1].count
    }))
  )
  const pass = (seconds: number) => Effect.all([settle, TestClock.adjust(1000 * seconds), settle])

  for (const failOpen of [false, true]) {
    test(`does not fail the transaction, and is retried; failOpen: ${failOpen}`, (lines) =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        const metrics = yield* watchMetrics
        const writer = yield* cluster.client({ failOpen })
        yield* numbers.put("a", 1, { tags: [] })
        yield* numbers.put("b", 1, { tags: ["b"] })
        yield* cluster.inject("node-1", "refuse")
        const transaction = around(Effect.all([numbers.delete("a"), numbers.expireTags(["b"])]))
        yield* Effect.provideService(Effect.all([transaction, transaction]), GhostDB, writer)
        yield* pass(2)
        expect(yield* metrics).toEqual({ pending: 2, dropped: 0 })
        expect(lines.filter(({ text }) => text.includes("is being retried"))).toHaveLength(1)

        yield* cluster.heal()
        yield* pass(10)
        expect(yield* metrics).toEqual({ pending: 0, dropped: 0 })
        expect([yield* seen("a"), yield* seen("b")]).toEqual([undefined, undefined])
      }))
  }

  test("by a defect of a user's service is retried too", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      let calls = 0
      const service: typeof db = {
        ...db,
        delete: (key) => Effect.suspend(() => (++calls < 3 ? Effect.die("bug") : db.delete(key)))
      }
      yield* numbers.put("a", 1)
      expect(
        Exit.isSuccess(yield* Effect.exit(Effect.provideService(around(numbers.delete("a")), GhostDB, service)))
      ).toBe(true)
      yield* pass(1)
      expect([calls, yield* seen("a")]).toEqual([3, undefined])
    }))

  test("is counted and logged as lost if the queue is full, or the client closes", (lines) =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const metrics = yield* watchMetrics
      const lost = () =>
        lines.filter(({ level }) => level === "ERROR").map(({ text }) => /because ([a-z ]+)/.exec(text)?.[1])
      yield* cluster.inject("node-1", "refuse")
      const store = yield* Effect.gen(function* () {
        const store = yield* Effect.provideService(numbers.bound, GhostDB, yield* cluster.client())
        yield* around(store.deleteMany(Array.from({ length: 100_007 }, (_, at) => `${at}`)))
        yield* around(store.delete("0"))
        expect(yield* metrics).toEqual({ pending: 100_000, dropped: 7 })
        expect(lost()).toEqual(["too many are waiting for a retry"])
        return store
      }).pipe(Effect.scoped)
      expect(yield* metrics).toEqual({ pending: 0, dropped: 100_007 })
      expect(lost()[1]).toBe("the client is closed")
      yield* around(store.delete("a"))
      expect(yield* metrics).toEqual({ pending: 0, dropped: 100_008 })
    }))
})
