/** What a load reads from Effect's context is part of its key, in a process and through its servers. */
// @ts-nocheck: The services have several shapes.
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Config, ConfigProvider, Context, Effect, Fiber, Layer, Logger, Schema } from "effect"
import { GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { isInstalled } from "../../support/postgres.ts"
import { bare, inWorld, isHit, lastStats } from "../bare.ts"
import { ofUser } from "../queries.ts"
import { findName, serverLayer, start, users } from "../support.ts"

const [User, Request, Mailer] = ["User", "Request", "Mailer"].map((name) => Context.Service(`test/context/${name}`))

const idOf = Effect.map(User, ({ id }) => id)

/** Each request has its own objects. */
const as = (id, read, make = (id) => ({ id, roles: ["a"] })) =>
  read.pipe(Effect.provideService(User, make(id)), Effect.provideService(Request, new AbortController()))

const mailer = Layer.effect(Mailer, Effect.succeed(1))

/** The ways in which a load finds its user, and still has hits. */
const ways = {
  "the key": idOf,
  "an option": Effect.map(Effect.serviceOption(User), ({ value }) => value.id),
  "the whole context": Effect.map(Effect.context(), (context) => Context.get(context, User).id),
  "a fork": Effect.flatMap(Effect.forkChild(idOf), Fiber.join),
  "a layer of its own": Effect.provide(idOf, mailer),
  "two copies of one context": Effect.withSpan(
    Effect.gen(function* () {
      const merged = (effect) => Effect.updateContext(effect, (own) => Context.merge(Context.make(Mailer, 1), own))
      yield* merged(Effect.service(Mailer))
      return yield* merged(Effect.flatMap(Effect.forkChild(idOf), Fiber.join))
    }),
    "span"
  ),
  "another query": bare(() => Effect.tap(idOf, () => findName(3)))()
}

class Closed {
  #id
  constructor(id) {
    this.#id = id
  }
  get id() {
    return this.#id
  }
}

/** Users whose content shows nothing. */
const opaque = {
  "private members": (id) => new Closed(id),
  "a proxy": (id) => new Proxy({}, { get: (_, name) => (name === "id" ? id : undefined) })
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query that reads its user from the context", (it) => {
    const test = (title, body) => it.effect(title, inWorld(body))

    test("may get it from an AsyncLocalStorage by a bound getter, or through a subclass", function* () {
      class Users extends AsyncLocalStorage {
        current() {
          return super.getStore()
        }
      }
      const [user, run] = [new Users(), Effect.runPromiseWith(yield* Effect.context())]
      for (const current of [user.getStore.bind(user), () => user.current()]) {
        const query = bare(() => Effect.suspend(() => findName(current().id)))
        const names = Effect.forEach([1, 2, 1], (id) => Effect.promise(() => user.run({ id }, () => run(query()))))
        assert.deepStrictEqual(yield* names, ["Ada", "Bob", "Ada"])
      }
    })

    test("may have it in an AsyncLocalStorage, even if its first caller has no store", function* () {
      const [user, request, trace] = [new AsyncLocalStorage(), new AsyncLocalStorage(), new AsyncLocalStorage()]
      const run = Effect.runPromiseWith(yield* Effect.context())
      const call = (id, read) => {
        const span = { getValue() {}, setValue() {}, deleteValue() {} }
        const begin = () => request.run(new AbortController(), () => trace.run(span, () => run(read)))
        return Effect.promise(() => (id === undefined ? begin() : user.run({ id }, begin)))
      }
      const inner = bare(() => Effect.suspend(() => trace.getStore() && findName(user.getStore()?.id ?? 3)))
      const ids = [undefined, 1, 2, 1, undefined]
      const withReads = PgCache.query("with reads", () => Effect.suspend(() => findName(user.getStore()?.id ?? 3)), {
        reads: () => [users.all]
      })
      for (const query of [inner, bare(() => inner()), withReads]) {
        assert.deepStrictEqual(yield* Effect.forEach(ids, (id) => call(id, query())), ["Cy", "Ada", "Bob", "Ada", "Cy"])
        for (const id of ids) assert.isTrue(yield* call(id, isHit(query())))
      }
      const shared = bare(() => Effect.suspend(() => findName(user.getStore().id)))
      const all = Effect.forEach([1, 2, 1], (id) => call(id, shared()), { concurrency: 3 })
      assert.deepStrictEqual(yield* all, ["Ada", "Bob", "Ada"])
    })

    test("gives each user its own row, also at once, and has hits", function* (logged) {
      for (const [way, id] of Object.entries(ways)) {
        const read = bare(() => Effect.flatMap(id, findName))()
        const all = Effect.forEach([1, 2, 1, 2], (id) => as(id, read), { concurrency: 4 })
        assert.deepStrictEqual([yield* all, yield* all].flat().join(), "Ada,Bob,Ada,Bob,Ada,Bob,Ada,Bob", way)
        const { loads } = yield* PgCache.stats
        assert.include(yield* Effect.andThen(all, PgCache.stats), { loads }, way)
      }
      assert.isEmpty(logged("GhostDB"))
    })

    test("gives nobody another's row if it reads the user late, from a copy, or through a provider", function* () {
      const late = bare(() => Effect.andThen(findName(3), Effect.flatMap(idOf, findName)))()
      const fromCopy = bare(() =>
        Effect.flatMap(Effect.context(), (own) => findName(Context.get(Context.pick(User, Mailer)(own), User).id))
      )()
      const configured = bare(() => Effect.flatMap(Config.schema(Schema.Int, "ID"), findName))()
      const reads = [
        (id) => as(id, late),
        (id) => Effect.provideService(fromCopy, User, { id }),
        (id) =>
          Effect.provideService(configured, ConfigProvider.ConfigProvider, ConfigProvider.fromUnknown({ ID: id })),
        ...Object.values(opaque).map((make) => (id) => as(id, late, make))
      ]
      for (const read of reads)
        for (const concurrency of [3, 1])
          assert.deepStrictEqual(yield* Effect.forEach([1, 2, 1], read, { concurrency }), ["Ada", "Bob", "Ada"])
    })

    test("has one entry inside and outside another query, even if its whole context counts", function* () {
      const inner = bare(() =>
        Effect.flatMap(Effect.context(), (own) => findName(Context.get(Context.pick(User, Mailer)(own), User).id))
      )()
      const read = Effect.andThen(inner, isHit(bare(() => inner)()))
      assert.isTrue(yield* Effect.provideService(read, User, { id: 1 }))
    })

    test("gives nobody another's failure", function* () {
      const read = bare(() =>
        Effect.andThen(
          findName(3),
          Effect.flatMap(idOf, (id) => (id < 3 ? Effect.fail(id) : findName(id)))
        )
      )()
      const all = Effect.forEach([1, 2, 3], (id) => Effect.catch(as(id, read), Effect.succeed), { concurrency: 3 })
      assert.deepStrictEqual(yield* all, [1, 2, "Cy"])
    })

    test("sees a change of a user's data, even during the load", function* () {
      const user = { id: 1 }
      const read = as(
        0,
        bare(() => Effect.tap(Effect.flatMap(idOf, findName), () => Effect.sync(() => (user.id = 2))))(),
        () => user
      )
      assert.deepStrictEqual([yield* read, yield* read, (yield* lastStats).notStored], ["Ada", "Bob", { mutated: 1 }])
    })

    test("loses no hit to a logger that reads the request", function* () {
      const logger = Logger.layer([Logger.make(({ fiber }) => Context.getOrUndefined(fiber.context, Request))])
      const query = bare(() => Effect.andThen(Effect.log("read"), findName(1)))
      const read = () => Effect.provide(as(1, query()), logger)
      assert.isTrue(yield* Effect.andThen(read(), isHit(read())))
    })

    /** A process on the shared servers, with its own definition of a query, and with `services` beside its layer. */
    const processOf = (load, services = Layer.empty, options = ofUser) =>
      Effect.map(start(Layer.merge(PgCache.layerShared([users], { release: "1" }), services)), (inside) => {
        const query = inOwnProcess(() => PgCache.query("name", load, options))
        return (around = (read) => read) =>
          inside(Effect.map(Effect.all([around(query(0)), PgCache.stats]), ([name, { loads }]) => `${name} ${loads}`))
      })

    const shared = (title, body) =>
      test(title, function* (logged) {
        yield* Effect.provide(
          Effect.gen(() => body(logged)),
          GhostDBTest
        )
      })

    const ofOwn = () => Effect.flatMap(idOf, findName)

    shared("shares a user's row with other processes, and only with that user", function* () {
      const [one, two] = [yield* processOf(ofOwn), yield* processOf(ofOwn)]
      const by = (process, id) => process((read) => as(id, read))
      assert.deepStrictEqual(yield* Effect.all([by(one, 1), by(one, 3), by(two, 2)]), ["Ada 1", "Cy 2", "Bob 1"])
      assert.deepStrictEqual(yield* Effect.all([by(two, 1), by(two, 3)]), ["Ada 1", "Cy 1"])
    })

    shared("shares nothing of a user that another process cannot compare, and says so", function* (logged) {
      for (const make of Object.values(opaque)) {
        const [one, two] = [yield* processOf(ofOwn), yield* processOf(ofOwn)]
        assert.deepStrictEqual(
          [yield* one((read) => as(1, read, make)), yield* two((read) => as(2, read, make))],
          ["Ada 1", "Bob 1"]
        )
      }
      assert.isNotEmpty(logged("no other can compare the service"))
    })

    shared("shares through a repository that was built with its layer, but not without both schemas", function* () {
      const load = () => Effect.flatMap(Mailer, ({ find }) => find(1))
      const repository = () => Layer.effect(Mailer, Effect.succeed({ find: (id) => findName(id) }))
      for (const [options, loads] of [
        [ofUser, 0],
        [{ schema: ofUser.schema }, 1]
      ]) {
        const [one, two] = [
          yield* processOf(load, repository(), options),
          yield* processOf(load, repository(), options)
        ]
        assert.deepStrictEqual([yield* one(), yield* two()], ["Ada 1", `Ada ${loads}`])
      }
    })
  })
})
