/** Queries inside other queries, inside resolvers, and beside stores. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect, Latch, Request, Scheduler, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import * as Requests from "../../support/Requests.ts"
import { until } from "../../support/until.ts"
import { bare, isHit } from "../bare.ts"
import { inLayer, ofUser } from "../queries.ts"
import { findName, isolated, names, run, serverLayer, start, users } from "../support.ts"

/** The options of a query whose own rows no test writes. */
const ofNobody = { ...ofUser, reads: () => [users.where({ id: 0 })] as const }

interface NameOf extends Request.Request<string | null> {
  readonly _tag: "NameOf"
  readonly id: number
}

/** A resolver that names the rows of its batch. `batches` lists their ids. */
const resolving = Effect.map(SqlClient.SqlClient, (sql) => {
  const batches: Array<ReadonlyArray<number>> = []
  const resolver = Requests.makeBatched((requests: ReadonlyArray<NameOf>) =>
    Effect.gen(function* () {
      const ids = requests.map(({ id }) => id)
      batches.push(ids)
      yield* PgCache.reads(users.where({ id: ids }))
      for (const request of requests) yield* Requests.succeed(request, yield* findName(request.id))
    }).pipe(Effect.orDie, Effect.provideService(SqlClient.SqlClient, sql))
  )
  return { batches, resolver }
})

const request = Request.tagged<NameOf>("NameOf")

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query", (it) => {
    const test = <E>(
      title: string,
      body: Parameters<typeof inLayer<void, E, PgCache.PgCache | SqlClient.SqlClient | GhostDB>>[0]
    ) => it.effect(title, () => isolated(Effect.provide(inLayer(body), GhostDBTest)))

    test("is cached three levels deep for a tenant whose context names a scheduler, as a request's does", (logged) =>
      Effect.gen(function* () {
        const inner = bare(findName)
        const middle = bare((id: number) => inner(id))
        const outer = bare((id: number) => middle(id))
        yield* outer(1)
        assert.deepStrictEqual([yield* isHit(outer(1)), yield* isHit(inner(1)), logged("GhostDB")], [true, true, []])
      }).pipe(
        GhostDB.withNamespace("tenant"),
        Effect.provideService(Scheduler.Scheduler, new Scheduler.MixedScheduler())
      ))

    for (const way of ["a miss", "a hit", "a fork", "a transaction", "a failure"] as const) {
      test(`inside another passes on its rows, after ${way}`, () =>
        Effect.gen(function* () {
          const [sql, { nameOf }] = [yield* SqlClient.SqlClient, names()]
          const failing = PgCache.query("failing", (id) => Effect.flatMap(findName(id), Effect.fail), ofUser)
          const inner = (id: number): Effect.Effect<string | null, unknown, PgCache.PgCache | SqlClient.SqlClient> =>
            way === "a fork"
              ? Effect.timeout(nameOf(id), "1 hour")
              : way === "a transaction"
                ? sql.withTransaction(nameOf(id))
                : way === "a failure"
                  ? Effect.catch(failing(id), (name) => Effect.succeed(String(name)))
                  : nameOf(id)
          let loads = 0
          const outer = PgCache.query("outer", (id) => Effect.tap(inner(id), () => Effect.succeed(loads++)), ofNobody)
          if (way === "a hit") yield* nameOf(1)
          assert.deepStrictEqual([yield* outer(1), yield* outer(1), loads], ["Ada", "Ada", 1])
          yield* run("update users set name = 'Ann' where id = 1")
          assert.strictEqual(yield* outer(1), "Ann")
        }))
    }

    test("at the start of another needs no confirmation, and shares its load with the other outer ones", () =>
      Effect.gen(function* () {
        const { loads, nameOf } = names()
        const outer = PgCache.query("outer", (_id: number) => nameOf(1), ofNobody)
        yield* outer(1)
        assert.include(yield* PgCache.stats, { confirmations: 1 })
        yield* run("update users set name = 'Ann' where id = 1")
        const readAll = Effect.all([outer(1), outer(2), outer(3)], { concurrency: 3 })
        assert.deepStrictEqual(yield* readAll, ["Ann", "Ann", "Ann"])
        assert.deepStrictEqual(loads, [1, 1])
        yield* run("update users set name = 'Amy' where id = 1")
        assert.deepStrictEqual(yield* readAll, ["Amy", "Amy", "Amy"])
      }))

    for (const way of ["its own statement", "a fork", "a query inside it"] as const) {
      test(`inside another sees what that load has written by ${way}`, () =>
        Effect.gen(function* () {
          const [{ nameOf }, insert] = [names(), run("insert into users values (4, 'Di')")]
          const write = {
            "its own statement": insert,
            "a fork": Effect.timeout(insert, "1 hour"),
            "a query inside it": PgCache.query("insert", (_: number) => Effect.as(insert, ""), ofNobody)(4)
          }[way]
          const ensure = Effect.fnUntraced(function* (id: number) {
            if ((yield* nameOf(id)) === null) yield* write
            return yield* nameOf(id)
          })
          yield* nameOf(4)
          assert.strictEqual(yield* PgCache.query("ensure", ensure, ofNobody)(4), "Di")
        }))
    }

    test("inside another is as new as that load's last statement, and hits in a row share a confirmation", () =>
      Effect.gen(function* () {
        const { nameOf } = names()
        const hits = Effect.forEach([1, 2, 3], (id) => nameOf(id))
        const load = (_: number) => Effect.map(Effect.andThen(findName(1), hits), String)
        const before = yield* Effect.andThen(hits, PgCache.stats)
        assert.strictEqual(yield* PgCache.query("outer", load, ofNobody)(1), "Ada,Bob,Cy")
        assert.include(yield* PgCache.stats, { confirmations: before.confirmations + 2, hits: 3 })
      }))

    test("depends on the rows that it names after its statement", () =>
      Effect.gen(function* () {
        const query = PgCache.query(
          "q",
          (id) => Effect.tap(findName(id), () => PgCache.reads(users.where({ id }))),
          ofNobody
        )
        yield* query(1)
        yield* run("update users set name = 'Ann' where id = 1")
        assert.deepStrictEqual([yield* query(1), yield* query(1)], ["Ann", "Ann"])
        assert.include(yield* PgCache.stats, { hits: 1 })
      }))

    for (const isMarked of [true, false]) {
      test(`gets no old value from the batch of a resolver ${isMarked ? "with" : "without"} forCallers`, () =>
        Effect.gen(function* () {
          const { batches, resolver } = yield* resolving
          const used = isMarked ? Resolver.forCallers(resolver) : resolver
          const query = PgCache.query("q", (id) => Effect.request(request({ id }), used), ofNobody)
          const readAll = Effect.forEach([1, 2, 1], (id) => query(id), { concurrency: "unbounded" })
          assert.deepStrictEqual(yield* readAll, ["Ada", "Bob", "Ada"])
          assert.deepStrictEqual(batches, [[1, 2]])
          yield* readAll
          if (isMarked) assert.lengthOf(batches, 1)
          yield* run("update users set name = 'Ben' where id = 2")
          assert.deepStrictEqual(yield* readAll, ["Ada", "Ben", "Ada"])
        }))
    }

    const store = GhostDB.store("store", Schema.NullOr(Schema.String), { key: Schema.Number, ttl: "1 hour" })
    const uses = {
      "loads a store's value": (id: number) => store.getOrElse(id, findName(id)),
      "gets one": (id: number) => Effect.andThen(store.get(id), findName(id)),
      "refreshes one": (id: number) => store.refresh(id, findName(id)),
      "names a tag": (id: number) => Effect.andThen(GhostDB.dependsOn(["tag"]), findName(id)),
      "asks a cached resolver": (id: number) =>
        Effect.gen(function* () {
          const cached = yield* Resolver.cached((yield* resolving).resolver, { store, key: ({ id }) => id })
          return yield* Effect.request(request({ id }), cached)
        })
    }
    for (const [what, use] of Object.entries(uses)) {
      test(`that ${what} is not stored, nor is a query around it, and warns once`, (logged) =>
        Effect.gen(function* () {
          const inner = PgCache.query(
            "inner",
            (id): Effect.Effect<string | null, unknown, GhostDB | SqlClient.SqlClient> => use(id),
            ofUser
          )
          const outer = PgCache.query("outer", inner, ofUser)
          for (const _ of [1, 2, 3]) assert.strictEqual(yield* outer(1), "Ada")
          assert.include(yield* PgCache.stats, { hits: 0 })
          assert.lengthOf(logged("is not cached"), 1)
        }))
    }

    test("keeps a store's load around it from being stored, and warns once", (logged) =>
      Effect.gen(function* () {
        const { loads, nameOf } = names()
        const read = store.getOrElse(1, nameOf(1))
        yield* Effect.andThen(read, read)
        assert.deepStrictEqual(loads, [1])
        yield* run("update users set name = 'Ann' where id = 1")
        assert.strictEqual(yield* read, "Ann")
        assert.lengthOf(logged("is not cached"), 1)
      }))

    test("keeps a load of another layer around it from being stored", (logged) =>
      Effect.gen(function* () {
        const [inOther, { nameOf }] = [yield* start(PgCache.layer([users])), names()]
        const outer = PgCache.query("outer", (id) => inOther(nameOf(id)), ofNobody)
        yield* outer(1)
        yield* run("update users set name = 'Ann' where id = 1")
        assert.strictEqual(yield* outer(1), "Ann")
        assert.lengthOf(logged("of another layer"), 1)
      }).pipe(Effect.scoped))

    test("in a fiber that a running load has forked sees the commits since that load began", () =>
      Effect.gen(function* () {
        const [{ nameOf }, written] = [names(), yield* Latch.make()]
        let hasBegun = false
        const inFork = (id: number) => {
          hasBegun = true
          return Effect.timeout(Effect.andThen(written.await, nameOf(id)), "1 hour")
        }
        const write = Effect.all([
          until(() => hasBegun),
          run("update users set name = 'Ann' where id = 1"),
          written.open
        ])
        yield* nameOf(1)
        const [name] = yield* Effect.all([PgCache.query("outer", inFork, ofNobody)(1), write], { concurrency: 2 })
        assert.strictEqual(name, "Ann")
      }))
  })
})
