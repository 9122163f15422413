/** What a load has from its first caller, and what becomes of it when that caller leaves. */
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Option, Scope } from "effect"
import { HttpEffect, HttpRouter, HttpServerResponse } from "effect/http"
import { GhostDB } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import type { Body } from "../log/world.ts"
import { forkConfirmed, inLayer, ofUser } from "../queries.ts"
import { isolated, serverLayer } from "../support.ts"

class Connection extends Context.Service<Connection, { isOpen: boolean }>()("test/first-caller/Connection") {}
class User extends Context.Service<User, { readonly id: number }>()("test/first-caller/User") {}
class Folder extends Context.Service<Folder, string>()("test/first-caller/Folder") {}

const storage = new AsyncLocalStorage<{ isOpen: boolean }>()
const requests = new AsyncLocalStorage<AbortController>()

type Read = Effect.Effect<unknown, unknown, PgCache.PgCache>

/** Runs a read with a connection that is closed when the read has ended. */
const connected =
  (make: () => { isOpen: boolean }, provide: (read: Read, own: { isOpen: boolean }) => Read) => (read: Read) =>
    Effect.acquireUseRelease(
      Effect.sync(make),
      (own) => provide(read, own),
      (own) => Effect.sync(() => Object.assign(own, { isOpen: false }))
    )

const asService = (read: Read, own: { isOpen: boolean }) => Effect.provideService(read, Connection, own)

/** Runs a read with a store of an `AsyncLocalStorage`. */
const inStore = <Store>(storage: AsyncLocalStorage<Store>, store: Store, read: Read) =>
  Effect.flatMap(Effect.context<PgCache.PgCache>(), (context) =>
    Effect.acquireUseRelease(
      Effect.sync(() => storage.run(store, () => Effect.runForkWith(context)(read))),
      Fiber.join,
      Fiber.interrupt
    )
  )

/** The ways in which a caller has a connection of its own. */
const closing = {
  "a service": connected(() => ({ isOpen: true, query: () => {} }), asService),
  "a service of plain data": connected(() => ({ isOpen: true }), asService),
  "a store of AsyncLocalStorage": connected(
    () => ({ isOpen: true, query: () => {} }),
    (read, own) => inStore(storage, own, read)
  )
}

/** The ways in which callers differ without any harm. */
const harmless = {
  nothing: (read: Read) => read,
  "their spans and scopes": (read: Read) => Effect.withSpan(Effect.scoped(read), "request"),
  "their entries into one namespace": (read: Read) => GhostDB.withNamespace(read, "tenant")
}

/** The ways in which a caller has something that may close. */
const unread = {
  "a user's record": (read: Read) => Effect.provideService(read, User, { id: 1 }),
  "a proxy": (read: Read) => Effect.provideService(read, User, new Proxy({ id: 1 }, {})),
  "the name of a folder": (read: Read) => Effect.provideService(read, Folder, crypto.randomUUID()),
  "a store of AsyncLocalStorage": (read: Read) => inStore(requests, new AbortController(), read),
  "an HTTP request": (read: Read) =>
    Effect.gen(function* () {
      const router = yield* HttpRouter.make
      const respond = Effect.map(Effect.orDie(read), (name) => HttpServerResponse.text(String(name)))
      yield* router.add("GET", "/", Effect.provideService(respond, PgCache.PgCache, yield* PgCache.PgCache))
      const handler = HttpEffect.toWebHandler(router.asHttpEffect())
      return yield* Effect.promise(async (signal) =>
        (await handler(new Request("http://localhost/?a=1", { signal }))).text()
      )
    })
}

/** A query that waits for its gate, and then gives a fallback if its connection is closed. */
const gated = Effect.map(Latch.make(), (gate) => {
  const state = { loads: 0 }
  const load = Effect.fnUntraced(function* (_: number) {
    const connection = Option.getOrUndefined(yield* Effect.serviceOption(Connection)) ?? storage.getStore()
    state.loads++
    yield* gate.await
    return connection?.isOpen === false ? "fallback" : "Ada"
  })
  return { gate, state, load, nameOf: PgCache.query("name", load, ofUser) }
})

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a load whose first caller has left", (it) => {
    const test = (title: string, body: Body) =>
      it.effect(title, () => isolated(inLayer(() => Effect.gen(body) as Effect.Effect<void>)))

    /** A second caller waits, the first leaves, and the gate opens. It gives what the second and a third caller get. */
    const handOver = Effect.fnUntraced(function* ({ gate, state }: Effect.Success<typeof gated>, read: () => Read) {
      const first = yield* Effect.forkChild(read())
      yield* until(() => state.loads === 1)
      const second = yield* forkConfirmed(read())
      yield* Effect.andThen(Fiber.interrupt(first), gate.open)
      return [yield* Fiber.join(second), yield* read()]
    })

    for (const [what, around] of Object.entries(closing)) {
      test(`gives nobody a fallback that it has made after ${what} was closed`, function* () {
        const query = yield* gated
        assert.deepStrictEqual(yield* handOver(query, () => around(query.nameOf(1))), ["Ada", "Ada"])
      })

      test(`stores no fallback of a query inside it after ${what} was closed`, function* () {
        const query = yield* gated
        const outer = PgCache.query("outer", query.nameOf, ofUser)
        assert.deepStrictEqual(yield* handOver(query, () => around(outer(1))), ["Ada", "Ada"])
        assert.strictEqual(yield* query.nameOf(1), "Ada")
      })
    }

    for (const [what, around] of Object.entries(harmless)) {
      test(`goes on, and is stored, if its callers differ in ${what}`, function* () {
        const query = yield* gated
        assert.deepStrictEqual(yield* handOver(query, () => around(query.nameOf(1))), ["Ada", "Ada"])
        assert.strictEqual(query.state.loads, 1)
      })
    }

    for (const [what, around] of Object.entries(unread)) {
      test(`goes on if each caller has ${what} of its own, which it does not read`, function* () {
        const query = yield* gated
        assert.deepStrictEqual(yield* handOver(query, () => around(query.nameOf(1))), ["Ada", "Ada"])
        assert.strictEqual(query.state.loads, 1)
      })
    }

    test("ends when it reads a service of that caller's only after that", function* () {
      const query = yield* gated
      const load = (id: number) =>
        Effect.flatMap(query.load(id), () =>
          Effect.flatMap(Folder, (folder) => (folder === "1" ? Effect.never : Effect.succeed(folder)))
        )
      const [nameOf, folders] = [PgCache.query("late", load, ofUser), ["1", "2", "2"]]
      const read = () => Effect.provideService(nameOf(1), Folder, folders.shift()!)
      assert.deepStrictEqual(yield* handOver(query, read), ["2", "2"])
    })

    for (const where of ["itself", "a query inside it"]) {
      test(`gives nobody a fallback if ${where} reads that caller's store only after that`, function* () {
        const query = yield* gated
        const late = () => Effect.sync(() => (requests.getStore()?.signal.aborted ? "fallback" : "Ada"))
        const inner = PgCache.query("inner", (_: number) => late(), ofUser)
        const load = (id: number) => Effect.flatMap(query.load(id), where === "itself" ? late : () => inner(id))
        const nameOf = PgCache.query("late store", load, ofUser)
        const read = () => {
          const request = new AbortController()
          return Effect.ensuring(
            inStore(requests, request, nameOf(1)),
            Effect.sync(() => request.abort())
          )
        }
        assert.deepStrictEqual(yield* handOver(query, read), ["Ada", "Ada"])
      })
    }

    test("gives nobody its failure", function* () {
      const query = yield* gated
      const load = (id: number) => Effect.filterOrFail(query.load(id), () => query.state.loads > 1)
      const nameOf = PgCache.query("failing", load, ofUser)
      assert.deepStrictEqual(yield* handOver(query, () => nameOf(1)), ["Ada", "Ada"])
    })

    test("keeps what it has acquired in that caller's scope until it ends", function* () {
      const [query, released] = [yield* gated, [] as Array<string>]
      const load = (id: number) =>
        Effect.andThen(
          Effect.addFinalizer(() => Effect.sync(() => released.push("released"))),
          Effect.map(query.load(id), (name) => released[0] ?? name)
        )
      const nameOf = PgCache.query("scoped", load, ofUser)
      assert.deepStrictEqual(yield* handOver(query, () => Effect.scoped(nameOf(1))), ["Ada", "Ada"])
      assert.lengthOf(released, 1)
      const scope = yield* Scope.make()
      yield* Scope.provide(nameOf(2), scope)
      assert.lengthOf(released, 1)
      yield* Scope.close(scope, yield* Effect.exit(Effect.void))
      assert.lengthOf(released, 2)
    })

    test("has that caller's span and stores", function* () {
      const load = (_: number) =>
        Effect.map(Effect.orDie(Effect.currentSpan), ({ name }) => `${name} ${storage.getStore()?.isOpen}`)
      const read = Effect.withSpan(PgCache.query("name", load, ofUser)(1), "request")
      assert.strictEqual(yield* closing["a store of AsyncLocalStorage"](read), "request true")
    })
  })
})
