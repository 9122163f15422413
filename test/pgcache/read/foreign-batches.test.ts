/** The option `reads` names rows. It does not make a batch right that has run with another caller's services or stores. */
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Request, RequestResolver } from "effect"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { bare, inWorld, isHit, withSql } from "../bare.ts"
import { findName, serverLayer, users } from "../support.ts"

type Any<A = string> = Effect.Effect<A, unknown, unknown>

class Seen extends Request.TaggedClass("Seen")<{ readonly id: number }, string, unknown> {}

type Seer = RequestResolver.RequestResolver<Seen>

const User = Context.Reference("test/foreign-batches/User", { defaultValue: () => "nobody" })

const Unread = Context.Reference("test/foreign-batches/Unread", { defaultValue: () => ({}) })

const storage = new AsyncLocalStorage<string>()

/** Where a program keeps its user: how a caller sets it, and how a batch reads it. */
const places: Record<string, { as: (user: string, read: Any) => Any; current: Any }> = {
  "a service": { as: (user, read) => Effect.provideService(read, User, user), current: User },
  "a store": {
    as: (user, read) =>
      Effect.contextWith((context: Context.Context<unknown>) =>
        Fiber.join(storage.run(user, () => Effect.runForkWith(context)(read)))
      ),
    current: Effect.sync(() => storage.getStore() ?? "nobody")
  }
}

/** The types of a resolver leave no room for services, which a batch has all the same. */
const make = (run: (entries: ReadonlyArray<Request.Entry<Seen>>) => Any<unknown>): Seer =>
  RequestResolver.make<Seen>((entries) => run(entries) as Effect.Effect<void>)

const complete = (entries: ReadonlyArray<Request.Entry<Seen>>, user: string) => {
  for (const entry of entries) entry.completeUnsafe(Exit.succeed(user))
}

const seen = (current: Any) => Effect.andThen(findName(1), current)

const plain = (current: Any) => make((entries) => Effect.map(seen(current), (user) => complete(entries, user)))

/** Each answers a request with the user for whom its batch runs. */
const resolvers: Record<string, (current: Any) => Seer> = {
  "a plain resolver": plain,
  forCallers: (current) => Resolver.forCallers(plain(current)),
  "a resolver on a pool that is not seen": (current) =>
    make((entries) =>
      Effect.map(
        Effect.andThen(
          Effect.promise(async () => 1),
          current
        ),
        (user) => complete(entries, user)
      )
    ),
  "a resolver that answers one request after another": (current) =>
    make((entries) => Effect.forEach(entries, (entry) => Effect.map(seen(current), (user) => complete([entry], user)))),
  "a resolver that answers in a promise": (current) =>
    make((entries) =>
      Effect.flatMap(seen(current), (user) => Effect.promise(async () => complete(entries, await user)))
    )
}

/** Holds a batch until it has two requests, or is filled by the second. Later batches do not wait. */
const pairing = (resolver: Seer, isFilled: boolean) => {
  const state = { requests: 0 }
  const paired = RequestResolver.makeWith<Seen>({
    ...resolver,
    batchKey: (entry) => {
      state.requests++
      return resolver.batchKey(entry)
    },
    collectWhile: ({ size }) => !isFilled || size < 2,
    delay: Effect.asVoid(Effect.repeat(Effect.sleep(1), { until: () => state.requests >= 2 }))
  })
  const ask = (id: number): Any => Effect.request(new Seen({ id }), paired)
  /** Runs two reads whose requests form one batch, in this order. */
  const inOrder = Effect.fnUntraced(function* (first: Any, second: Any) {
    const fiber = yield* Effect.forkChild(first)
    yield* until(() => state.requests === 1)
    return yield* Effect.zip(second, Fiber.join(fiber))
  })
  return { ask, inOrder }
}

let queries = 0

const queryOf = (load: (id: number) => Any) =>
  PgCache.query(`foreign ${queries++}`, load, { reads: (id) => [users.where({ id })] })

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query with reads", (it) => {
    const test = (title: string, body: Parameters<typeof inWorld>[0]) => it.effect(title, inWorld(body))

    for (const [place, { as, current }] of Object.entries(places)) {
      for (const [kind, resolverOf] of Object.entries(resolvers)) {
        test(`keeps no answer that ${kind} has made for another user in ${place}`, function* () {
          const callers = {
            "the same query": (query: (id: number) => Any) => query,
            "another query": (_: unknown, ask: (id: number) => Any) => queryOf(ask),
            "a caller who is no load": (_: unknown, ask: (id: number) => Any) => ask
          }
          for (const [name, otherOf] of Object.entries(callers)) {
            for (const [isFilled, isFirst] of [false, true].flatMap((one) => [false, true].map((two) => [one, two]))) {
              const { ask, inOrder } = pairing(resolverOf(current), isFilled === true)
              // A load may have read its user before the batch does.
              const inner = queryOf((id) => (isFilled ? Effect.andThen(current, ask(id)) : ask(id)))
              const outer = bare(inner)
              const [anns, bobs] = [as("ann", otherOf(inner, ask)(1)), as("bob", outer(2))]
              yield* isFirst ? inOrder(bobs, anns) : inOrder(anns, bobs)
              const alone = [yield* anns, yield* bobs, yield* as("bob", inner(2))]
              assert.deepStrictEqual(alone, ["ann", "bob", "bob"], `${name}, filled: ${isFilled}, first: ${isFirst}`)
              assert.isTrue(yield* isHit(as("bob", inner(2))))
            }
          }
        })

        if (kind.includes("promise")) continue
        test(`keeps the answer that ${kind} has made for the same user in ${place}`, function* () {
          for (const isFilled of [false, true]) {
            const { ask, inOrder } = pairing(resolverOf(current), isFilled)
            const query = queryOf(ask)
            const of = (user: string, id: number) => as(user, Effect.provideService(query(id), Unread, {}))
            yield* inOrder(of("ann", 1), of("ann", 2))
            assert.deepStrictEqual([yield* isHit(of("ann", 2)), yield* of("bob", 2)], [true, "bob"], `${isFilled}`)
          }
        })
      }

      test(`keeps the answer of a batch that has not read the user in ${place}, although its loads have`, function* () {
        const { ask, inOrder } = pairing(plain(Effect.succeed("for ")), false)
        const query = queryOf((id) =>
          Effect.zipWith(Effect.andThen(current, ask(id)), current, (one, other) => one + other)
        )
        yield* inOrder(as("ann", query(1)), as("bob", query(2)))
        assert.deepStrictEqual([yield* isHit(as("bob", query(2))), yield* as("bob", query(2))], [true, "for bob"])
      })

      test(`keeps no answer for another tenant's user in ${place}`, function* () {
        const { ask, inOrder } = pairing(Resolver.forCallers(plain(current)), false)
        const query = queryOf(ask)
        const of = (user: string) => as(user, GhostDB.withNamespace(query(1), user))
        yield* inOrder(of("ann"), of("bob"))
        assert.deepStrictEqual([yield* of("ann"), yield* of("bob")], ["ann", "bob"])
      })
    }

    test("shares no such answer with a caller who waits for its load", function* (logged) {
      let batch = pairing(plain(User), false)
      const query = queryOf((id) => batch.ask(id))
      const of = (user: string, id: number) => Effect.provideService(query(id), User, user)
      for (const id of [2, 4]) {
        batch = pairing(plain(User), false)
        const twice = Effect.map(Effect.all([of("bob", id), of("bob", id)], { concurrency: 2 }), String)
        assert.deepStrictEqual(yield* batch.inOrder(of("ann", id - 1), twice), ["ann,bob", "ann"])
      }
      assert.lengthOf(logged("another caller's services"), 1)
    })

    test("keeps no row of a transaction whose batch it has joined", function* () {
      const { ask, inOrder } = pairing(plain(Effect.map(findName(2), String)), false)
      const query = queryOf(ask)
      const rolledBack = withSql((sql) =>
        sql.withTransaction(Effect.all([sql`update users set name = 'Gone'`, query(1), Effect.fail("undo")]))
      )
      assert.deepStrictEqual(
        yield* inOrder(
          Effect.orElseSucceed(Effect.as(rolledBack, ""), () => ""),
          query(2)
        ),
        ["Gone", ""]
      )
      assert.strictEqual(yield* query(2), "Bob")
    })

    test("keeps no answer that a loader of promises has made for another user in a store", function* () {
      const { as } = places["a store"]!
      for (const first of ["ann", "bob"]) {
        const waiting: Array<(user: string) => void> = []
        let size = 2
        // As in a DataLoader, the batch runs in the async context of its first caller.
        const dispatch = async () => {
          while (waiting.length < size) await new Promise(setImmediate)
          for (const resolve of waiting.splice(0)) resolve(String(storage.getStore()))
          size = 1
        }
        const query = queryOf(() =>
          Effect.promise(() => new Promise<string>((resolve) => waiting.push(resolve) === 1 && setImmediate(dispatch)))
        )
        const fiber = yield* Effect.forkChild(as(first, query(1)))
        yield* Effect.all([until(() => waiting.length === 1), as("bob", query(2)), Fiber.join(fiber)])
        assert.strictEqual(yield* isHit(as("bob", query(2))), first === "bob")
        assert.strictEqual(yield* as("bob", query(2)), "bob")
      }
    })

    test("has hits although it gives up a request of its own", function* () {
      const never = RequestResolver.setDelayEffect(plain(User), Effect.never)
      const query = queryOf((id) => Effect.race(Effect.request(new Seen({ id }), never), seen(User)))
      assert.isTrue(yield* Effect.andThen(query(1), isHit(query(1))))
    })
  })
})
