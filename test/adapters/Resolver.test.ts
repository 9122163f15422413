import { describe, expect, it } from "@effect/vitest"
import {
  Context,
  Deferred,
  Effect,
  Exit,
  Fiber,
  Latch,
  Layer,
  Option,
  Request,
  Schema,
  SchemaGetter,
  Scope
} from "effect"
import { GhostDB, Resolver } from "effect-ghostdb"
import { settle } from "../support/cache.ts"
import { inMemory, inProcess, Nodes } from "../support/clusters.ts"
import { defectOf } from "../support/exits.ts"
import * as Requests from "../support/Requests.ts"

class Double extends Request.TaggedClass("Double")<{ readonly of: number }, number, string> {}

const numbers = GhostDB.store("double", Schema.Number, { ttl: 60 })
const plain = GhostDB.forSchema(Schema.Number, { prefix: "double:", ttl: 60 })
const key = ({ of }: Double) => String(of)

/** Doubles numbers, and records its batches. Never completes the request for 13. */
const database = () => {
  const batches: Array<ReadonlyArray<number>> = []
  const resolver = Requests.makeBatched((requests: ReadonlyArray<Double>) => {
    batches.push(requests.map(({ of }) => of))
    return Effect.forEach(
      requests,
      (request) => (request.of === 13 ? Effect.void : Requests.succeed(request, 2 * request.of)),
      { discard: true }
    )
  })
  return { batches, resolver }
}
const all = { concurrency: "unbounded" } as const

describe("Resolver.cached", () => {
  it.effect("50 fibers without batching cause one query, and one lookup for each key", () =>
    Effect.gen(function* () {
      const nodes = yield* Nodes
      const { batches, resolver } = database()
      const cached = Resolver.cached(resolver, { store: plain, key })
      const ids = Array.from({ length: 50 }, (_, i) => i % 10)
      const fibers = yield* Effect.forEach(ids, (of) => Effect.forkChild(Effect.request(new Double({ of }), cached)))
      expect(yield* Effect.forEach(fibers, Fiber.join)).toEqual(ids.map((of) => 2 * of))
      expect(batches).toEqual([[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]])
      const { get, put } = yield* nodes.counts
      expect([get, put]).toEqual([10, 10])
      expect(yield* Effect.forEach(ids, (of) => Effect.request(new Double({ of }), cached), all)).toHaveLength(50)
      expect(batches).toHaveLength(1)
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("takes a bound store with keys of its own type, and leaves other versions alone", () =>
    Effect.gen(function* () {
      const own = yield* Layer.build(Layer.fresh(inMemory()))
      const { batches, resolver } = database()
      for (const version of [1, 2, 1, 2]) {
        const unbound = GhostDB.forSchema(Schema.Number, { prefix: "", key: Schema.Number, expiry: "exact", version })
        const store = yield* Effect.provide(unbound.bound, own)
        const cached = Resolver.cached(resolver, { store, key: ({ of }) => of })
        expect(yield* Effect.request(new Double({ of: 4 }), cached)).toBe(8)
      }
      expect(batches).toEqual([[4], [4]])
      expect(yield* GhostDB.get("4")).toEqual(Option.none())
    }).pipe(Effect.scoped, Effect.provide(inMemory()))
  )

  it.effect("works in a pipe, and keeps its client for callers with another one or with none", () =>
    Effect.gen(function* () {
      const own = Context.get(yield* Layer.build(Layer.fresh(inMemory())), GhostDB)
      const other = Context.get(yield* Layer.build(Layer.fresh(inMemory())), GhostDB)
      const cached = yield* database().resolver.pipe(
        Resolver.cached({ store: numbers, key: ({ of }) => String(of), ttl: "5m" }),
        Effect.provideService(GhostDB, own)
      )
      expect(yield* Effect.request(new Double({ of: 1 }), cached)).toBe(2)
      expect(yield* Effect.provideService(Effect.request(new Double({ of: 2 }), cached), GhostDB, other)).toBe(4)
      yield* settle
      expect(yield* Effect.forEach([own, other], (db) => inProcess(db)(numbers.get("2")))).toEqual([
        Option.some(4),
        Option.none()
      ])
    }).pipe(Effect.scoped)
  )

  it.effect("a request that the resolver never completes ends as it does without a cache, and affects no other", () =>
    Effect.gen(function* () {
      const { resolver } = database()
      const cached = Resolver.cached(resolver, { store: numbers, key })
      const ask = (source: typeof cached | typeof resolver) =>
        Effect.forEach([1, 13, 3], (of) => Effect.exit(Effect.request(new Double({ of }), source)), {
          concurrency: "unbounded"
        })
      const ends = (exits: ReadonlyArray<Exit.Exit<number, string>>) =>
        exits.map((exit) => (Exit.isSuccess(exit) ? exit.value : [Exit.hasInterrupts(exit), defectOf(exit)]))
      const found = ends(yield* ask(cached))
      expect(found).toEqual(ends(yield* ask(resolver)))
      expect(found).toEqual([2, expect.any(Array), 6])
      expect(yield* numbers.get("13")).toEqual(Option.none())
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("a key function that throws is a defect of that request alone", () =>
    Effect.gen(function* () {
      const { resolver } = database()
      const cached = Resolver.cached(resolver, {
        store: numbers,
        key: ({ of }) => {
          if (of === 2) throw new Error("no key")
          return String(of)
        }
      })
      const exits = yield* Effect.forEach([1, 2, 3], (of) => Effect.exit(Effect.request(new Double({ of }), cached)), {
        concurrency: "unbounded"
      })
      expect(exits).toEqual([Exit.succeed(2), Exit.die(new Error("no key")), Exit.succeed(6)])
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("a request with an invalid key goes to the resolver", () =>
    Effect.gen(function* () {
      const { resolver } = database()
      // @ts-expect-error reachable only from untyped code
      const symbols = Resolver.cached(resolver, { store: plain, key: () => Symbol.for("key") })
      expect(yield* Effect.request(new Double({ of: 1 }), symbols)).toBe(2)
      const lone = Resolver.cached(resolver, { store: plain, key: () => "\ud800" })
      expect(yield* Effect.request(new Double({ of: 1 }), lone)).toBe(2)
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("a batch whose decoder throws goes to the resolver", () =>
    Effect.gen(function* () {
      const { batches, resolver } = database()
      const Throwing = Schema.Number.pipe(
        Schema.decodeTo(Schema.Number, {
          decode: SchemaGetter.transform((n) => {
            if (n === 0) throw new Error("cannot be read")
            return n
          }),
          encode: SchemaGetter.transform((n) => n)
        })
      )
      yield* plain.putMany([
        ["1", 0],
        ["2", 0]
      ])
      const store = GhostDB.forSchema(Throwing, { prefix: "double:" })
      const cached = Resolver.cached(resolver, { store, key })
      expect(
        yield* Effect.forEach([1, 2], (of) => Effect.request(new Double({ of }), cached), { concurrency: "unbounded" })
      ).toEqual([2, 4])
      expect(batches).toEqual([[1, 2]])
      expect(yield* plain.get("1")).toEqual(Option.some(2))
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("a TTL of 0, or one that throws, loses no value", () =>
    Effect.gen(function* () {
      const nodes = yield* Nodes
      const { resolver } = database()
      const broken = GhostDB.forSchema(Schema.Number, {
        prefix: "broken:",
        ttl: () => {
          throw new Error("no TTL")
        }
      })
      const zero = GhostDB.forSchema(Schema.Number, { prefix: "zero:", ttl: () => 0 })
      for (const cached of [
        Resolver.cached(resolver, { store: broken, key }),
        Resolver.cached(resolver, { store: zero, key }),
        Resolver.cached(resolver, { store: numbers, key, ttl: 0 })
      ]) {
        const ask = Effect.forEach([1, 2], (of) => Effect.request(new Double({ of }), cached), {
          concurrency: "unbounded"
        })
        expect(yield* ask).toEqual([2, 4])
      }
      expect((yield* nodes.counts).put).toBe(0)
      expect(() => Resolver.cached(resolver, { store: numbers, key, ttl: -5 })).toThrow(/a TTL is/)
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("a write of the key takes precedence over a query in flight", () =>
    Effect.gen(function* () {
      const asked = yield* Deferred.make<void>()
      const gate = yield* Latch.make(false)
      const slow = Requests.makeBatched((requests: ReadonlyArray<Double>) =>
        Effect.andThen(
          Deferred.succeed(asked, undefined),
          gate.whenOpen(Effect.forEach(requests, (request) => Requests.succeed(request, 1), { discard: true }))
        )
      )
      const cached = Resolver.cached(slow, { store: numbers, key })
      const query = yield* Effect.forkChild(
        Effect.forEach([1, 2], (of) => Effect.request(new Double({ of }), cached), { concurrency: "unbounded" })
      )
      yield* Deferred.await(asked)
      yield* numbers.put("1", 100)
      yield* gate.open
      expect(yield* Fiber.join(query)).toEqual([1, 1])
      expect(yield* Effect.forEach(["1", "2"], numbers.get)).toEqual([Option.some(100), Option.some(1)])
    }).pipe(Effect.provide(inMemory()))
  )

  it.effect("a request through a closed client goes to the resolver", () =>
    Effect.gen(function* () {
      const { resolver } = database()
      const cached = Resolver.cached(resolver, { store: numbers, key })
      const scope = yield* Scope.make()
      const client = yield* Layer.buildWithScope(inMemory(), scope)
      yield* Scope.close(scope, Exit.void)
      const request = yield* Effect.forkChild(Effect.provide(Effect.request(new Double({ of: 1 }), cached), client))
      yield* settle
      expect(yield* Effect.sync(() => Option.fromNullishOr(request.pollUnsafe()))).toEqual(Option.some(Exit.succeed(2)))
    })
  )
})
