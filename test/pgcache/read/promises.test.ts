/** A fiber that a load's promise starts has none of that load's context, and still works for it. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import {
  type Context,
  Effect,
  Fiber,
  Latch,
  Layer,
  Logger,
  ManagedRuntime,
  Request,
  RequestResolver,
  Schema
} from "effect"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { bare, inWorld, isHit, rename } from "../bare.ts"
import { drivers, promised, secondPool } from "../libraries.ts"
import { findName, serverLayer, users } from "../support.ts"

/** Each makes the function that runs an effect for a promise, from the context outside all loads. */
const runners = {
  runPromise: (context) => Effect.runPromiseWith(context),
  "a ManagedRuntime": (context) => ManagedRuntime.make(Layer.succeedContext(context)).runPromise,
  runFork: (context) => (effect) => Effect.runPromise(Fiber.join(Effect.runForkWith(context)(effect))),
  "runPromise after an await": (context) => (effect) => Promise.resolve(effect).then(Effect.runPromiseWith(context))
}

let count = 0

/** A query whose `reads` lacks Ada's row, and excuses all waits. */
const withReads = (load) => PgCache.query(`reads ${count++}`, load, { reads: () => [users.where({ id: 3 })] })

/** Asserts that a read of Ada's name sees each change, and gives whether it has hits in between. */
const follows = Effect.fnUntraced(function* (read, write) {
  let hasHits = true
  for (const name of [`Ann ${count++}`, `Amy ${count++}`]) {
    yield* write(name)
    assert.deepStrictEqual([yield* read, yield* read], [name, name])
    const { loads } = yield* PgCache.stats
    yield* read
    hasHits &&= (yield* PgCache.stats).loads === loads
  }
  return hasHits
})

/** Runs a test on a wrapped pool. */
const onPool = (body) => () =>
  Effect.gen(function* () {
    const raw = yield* drivers.pg
    const pool = PgCache.driver(raw)
    const ask = async (id) => (await pool.query("select name from users where id = $1", [id])).rows[0].name
    const write = (name) => promised(() => raw.query("update users set name = $1 where id = 1", [name]))
    yield* Effect.provide(
      Effect.gen(() => body({ ask, write })),
      PgCache.layer([users], { driver: yield* secondPool(raw) })
    )
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

/** Keeps a wrapped driver busy until a promise has ended, so that no wait of the load is without a statement. */
const beside = async (promise, ask) => {
  let isOver = false
  const value = promise.finally(() => {
    isOver = true
  })
  while (!isOver) await ask(2)
  return value
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a load", (it) => {
    const test = (title, body) => it.effect(title, inWorld(body))

    for (const [way, runnerOf] of Object.entries(runners)) {
      test(`gets the rows of a query that it calls by ${way}, and has hits`, function* () {
        const run = runnerOf(yield* Effect.context())
        const inner = bare(findName)
        const middle = bare(() => Effect.promise(() => run(inner(1))))
        const loads = [
          () => Effect.promise(() => run(inner(1))),
          () => Effect.promise(async () => (await Promise.all([run(inner(1)), run(inner(2))]))[0]),
          () => Effect.promise(() => run(middle()))
        ]
        for (const load of loads)
          for (const query of [bare(load), withReads(load)]) {
            assert.isTrue(yield* follows(query(), rename))
            // The inner query now hits.
            assert.isTrue(yield* follows(query(), (name) => Effect.andThen(rename(name), inner(1))))
          }
      })

      it.effect(
        `gets the rows of a query or a wrapped driver's statement in ${way}, beside other statements`,
        onPool(function* ({ ask, write }) {
          const run = runnerOf(yield* Effect.context())
          const direct = promised(() => ask(1))
          for (const inner of [direct, bare(() => direct)()])
            for (const make of [bare, withReads])
              assert.isTrue(yield* follows(make(() => promised(() => beside(run(inner), ask)))(), write))
        })
      )
    }

    it.effect(
      "gets the rows of a batch that it asks by runPromise",
      onPool(function* ({ ask, write }) {
        const run = Effect.runPromiseWith(yield* Effect.context())
        const resolver = Resolver.forCallers(RequestResolver.fromEffect(() => promised(() => ask(1))))
        const request = Effect.request(Request.of()(), resolver)
        const query = bare(() => promised(() => beside(run(request), ask)))
        assert.isTrue(yield* follows(query(), write))
      })
    )

    test("gets the rows of a query after it has replaced its context, also by that of a load around it", function* () {
      const [outside, inner] = [yield* Effect.context(), bare(findName)]
      const replaced = (context) => Effect.updateContext(inner(1), () => context)
      for (const make of [bare, withReads]) assert.isTrue(yield* follows(make(() => replaced(outside))(), rename))
      let around: Context.Context<never>
      const middle = withReads(() => replaced(around))
      const outer = bare(() =>
        Effect.flatMap(Effect.context(), (context) => {
          around = context
          return middle()
        })
      )
      assert.isTrue(yield* follows(outer(), rename))
    })

    test("gets the rows that PgCache.reads names in runSync", function* () {
      const run = Effect.runPromiseWith(yield* Effect.context())
      // Its statement runs outside the load's async context, and so is not seen.
      const unseen = AsyncResource.bind(() => run(findName(1)))
      const query = withReads(() =>
        Effect.promise(() => {
          Effect.runSync(PgCache.reads(users.where({ id: 1 })))
          return unseen()
        })
      )
      assert.isTrue(yield* follows(query(), rename))
    })

    test("is stored only with reads if it sends a statement of Effect SQL by runPromise, and then has its rows", function* () {
      const run = Effect.runPromiseWith(yield* Effect.context())
      const inner = bare(findName)
      const load = () => Effect.promise(() => beside(run(findName(1)), (id) => run(inner(id))))
      assert.isFalse(yield* follows(bare(load)(), rename))
      assert.isTrue(yield* follows(withReads(load)(), rename))
    })

    test("has the storage in its key that a fiber of its promise reads", function* () {
      const [user, run] = [new AsyncLocalStorage(), Effect.runPromiseWith(yield* Effect.context())]
      const inner = bare(() => Effect.suspend(() => findName(user.getStore())))
      for (const query of [
        bare(() => Effect.suspend(() => findName(Effect.runSync(Effect.sync(() => user.getStore()))))),
        bare(() => Effect.promise(() => run(inner()))),
        withReads(() => Effect.promise(() => run(inner())))
      ]) {
        const names = Effect.forEach([1, 2, 1, 2], (id) => Effect.promise(() => user.run(id, () => run(query()))))
        assert.deepStrictEqual(yield* names, ["Ada", "Bob", "Ada", "Bob"])
      }
    })

    test("is not stored if it reads a store by runPromise", function* () {
      const run = Effect.runPromiseWith(yield* Layer.build(GhostDBTest))
      const names = GhostDB.forSchema(Schema.String, { prefix: "name:" })
      const query = withReads(() => Effect.promise(() => run(names.getOrElse("1", Effect.succeed("")))))
      assert.isFalse(yield* follows(query(), (name) => Effect.promise(() => run(names.put("1", name)))))
    })

    test("has no part in what its background work does after its end", function* () {
      const [context, gate] = [yield* Effect.context(), yield* Latch.make()]
      const [other, refused] = [bare(findName), bare(() => Effect.succeed("no statement"))]
      let worker: Fiber.Fiber<unknown>
      const work = Effect.all([gate.await, refused(), other(2), isHit(other(2)), findName(2)])
      const query = bare(() =>
        Effect.suspend(() => {
          worker ??= Effect.runForkWith(context)(work)
          return findName(1)
        })
      )
      yield* query()
      // The worker runs while another load waits for it.
      const waiting = withReads(() => Effect.andThen(gate.open, Fiber.join(worker)))
      assert.isTrue((yield* waiting())[3])
      yield* rename("Bo", 2)
      assert.deepStrictEqual([yield* isHit(query()), yield* isHit(waiting())], [true, true])
    })
  })
})
