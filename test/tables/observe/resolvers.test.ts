/** A query without `reads` may ask a resolver. Each load of a batch depends on all that the batch has read. */
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Context, DateTime, Effect, Fiber, Latch, RequestResolver, Schema } from "effect"
import { SqlResolver } from "effect/sql"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { bare, inWorld, isHit, lastStats, rename, withSql } from "../../pgcache/bare.ts"
import { forkConfirmed } from "../../pgcache/queries.ts"
import { findName, serverLayer, users } from "../../pgcache/support.ts"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"

const Row = Schema.Struct({ id: Schema.Number, name: Schema.String })

const select = (ids: ReadonlyArray<number>) =>
  withSql((sql) => sql<typeof Row.Type>`select id, name from users where id in ${sql.in(ids)} order by id`)

/** A resolver whose batches run `before` first. `batches` lists their ids. */
const byId = <E, R>(before: Effect.Effect<unknown, E, R>, batches: Array<string> = []) =>
  SqlResolver.findById({
    Id: Schema.Number,
    Result: Row,
    ResultId: ({ id }) => id,
    execute: (ids) => {
      batches.push(ids.toSorted().join())
      return Effect.andThen(before, select(ids))
    }
  })

/** Unlike other waits, a sleep casts no doubt on a load. */
const sleepUntil = (until: () => boolean) => Effect.asVoid(Effect.repeat(Effect.sleep(1), { until }))

/** Holds each batch until it has so many requests, so that no timing decides which callers share one. */
const gathering = <A extends SqlResolver.SqlRequest<number, unknown, unknown, unknown>>(
  resolver: RequestResolver.RequestResolver<A>,
  size: number
) => {
  let count = 0
  const batchKey: typeof resolver.batchKey = (entry) => {
    count++
    return resolver.batchKey(entry)
  }
  return RequestResolver.makeWith({ ...resolver, batchKey, delay: sleepUntil(() => count >= size) })
}

const nameBy =
  <E, R>(resolver: RequestResolver.RequestResolver<SqlResolver.SqlRequest<number, typeof Row.Type, E, R>>) =>
  (id: number) =>
    Effect.map(SqlResolver.request(id, resolver), ({ name }) => name)

const atOnce = <A, E, R>(reads: ReadonlyArray<Effect.Effect<A, E, R>>) =>
  Effect.all(reads, { concurrency: "unbounded" })

const Suffix = Context.Reference("test/resolvers/Suffix", { defaultValue: () => "" })

const Request = Context.Reference("test/resolvers/Request", { defaultValue: () => ({}) })

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query that asks a resolver", (it) => {
    const test = (title: string, body: Parameters<typeof inWorld>[0]) => it.effect(title, inWorld(body))

    test("has hits until one of its rows changes", function* (logged) {
      const [plain, options] = [byId(Effect.void), { Request: Schema.Number, Result: Row, execute: select }]
      const grouped = SqlResolver.grouped({ ...options, RequestGroupKey: (id) => id, ResultGroupKey: ({ id }) => id })
      const inner = bare((id: number) => select([id]))
      const ways = {
        findById: nameBy(plain),
        ordered: nameBy(SqlResolver.ordered(options)),
        grouped: (id: number) => Effect.map(SqlResolver.request(id, grouped), ([{ name }]) => name),
        "a delay": nameBy(RequestResolver.setDelay(plain, 1)),
        "full batches": nameBy(RequestResolver.batchN(plain, 2)),
        "a span": nameBy(RequestResolver.withSpan(plain, "batch")),
        forCallers: nameBy(Resolver.forCallers(plain)),
        "a transaction": (id: number) => withSql((sql) => sql.withTransaction(nameBy(plain)(id))),
        "queries in the batch": nameBy(
          SqlResolver.ordered({
            ...options,
            execute: (ids) => Effect.map(Effect.forEach(ids, inner), (all) => all.flat())
          })
        )
      }
      for (const [way, find] of Object.entries(ways)) {
        const both = bare(() => atOnce<string, unknown, unknown>([find(1), find(2)]))()
        const read = Effect.suspend(() => Effect.provideService(both, Request, new AbortController()))
        yield* Effect.all([rename("Bob", 2), read, rename(way, 3)])
        const { loads } = yield* PgCache.stats
        assert.deepStrictEqual([yield* read, (yield* PgCache.stats).loads], [["Ada", "Bob"], loads], way)
        assert.deepStrictEqual(yield* Effect.andThen(rename("Ben", 2), read), ["Ada", "Ben"], way)
      }
      assert.isEmpty(logged("GhostDB"))
    })

    test("shares a batch with other loads, which all have hits", function* (logged) {
      for (const wrap of [<A>(resolver: A) => resolver, Resolver.forCallers]) {
        const batches: Array<string> = []
        const query = bare(nameBy(wrap(gathering(byId(Effect.void, batches), 2))))
        const ofRequest = (id: number) => Effect.provideService(query(id), Request, new AbortController())
        const both = atOnce([1, 2].map(ofRequest))
        yield* Effect.all([rename("Ada"), rename("Bob", 2), both, rename("Cyd", 3), both])
        assert.deepStrictEqual([batches, (yield* lastStats).hits], [["1,2"], 2])
        assert.strictEqual(yield* Effect.andThen(rename("Ben", 2), ofRequest(2)), "Ben")
        assert.strictEqual(yield* Effect.andThen(rename("Ann"), ofRequest(1)), "Ann")
      }
      assert.isEmpty(logged("GhostDB"))
    })

    test("has hits for each tenant of a batch that forCallers splits, also under a span", function* () {
      const find = nameBy(Resolver.forCallers(gathering(byId(Effect.void), 2)))
      const query = PgCache.query("of tenants", find, { reads: (id) => [users.where({ id })] })
      const ofTenant = (id: number) =>
        Effect.provideService(GhostDB.withNamespace(query(id), `tenant${id}`), Request, new AbortController())
      const both = Effect.suspend(() => Effect.withSpan(atOnce([1, 2].map(ofTenant)), "request"))
      assert.deepStrictEqual([yield* both, yield* both, (yield* lastStats).hits], [["Ada", "Bob"], ["Ada", "Bob"], 2])
    })

    test("has the services in its key that its part of a split batch reads, also in a fork", function* () {
      const options = { Request: Schema.Number, Result: Row }
      const inFork = SqlResolver.ordered({
        ...options,
        execute: (ids) =>
          Effect.zipWith(select(ids), Effect.flatMap(Effect.forkChild(Suffix), Fiber.join), (rows, suffix) =>
            rows.map(({ id, name }) => ({ id, name: name + suffix }))
          )
      })
      const find = nameBy(Resolver.forCallers(gathering(inFork, 2)))
      const queries = [1, 2].map((id) => PgCache.query(`part ${id}`, () => find(id), { reads: () => [users.all] })())
      const both = (suffix: string) =>
        atOnce(queries.map((read, at) => Effect.provideService(GhostDB.withNamespace(read, `t${at}`), Suffix, suffix)))
      assert.deepStrictEqual([yield* both("!"), yield* both("?")].flat(), ["Ada!", "Bob!", "Ada?", "Bob?"])
    })

    test("is not stored, nor are the others of its batch, if that is in doubt", function* () {
      const doubts = {
        unseen: Effect.promise(async () => 1),
        time: DateTime.now,
        locks: withSql((sql) => sql`select from users where id = 3 for update`)
      }
      for (const [reason, doubt] of Object.entries(doubts)) {
        const find = nameBy(gathering(byId<unknown, unknown>(doubt), 2))
        const query = bare((id: number) => Effect.tap(find(id), findName(3)))
        yield* atOnce([query(1), query(2)])
        assert.deepStrictEqual((yield* lastStats).notStored, { [reason]: 2 })
      }
    })

    test("is not stored from the batch of a caller who is no load", function* () {
      const find = nameBy(gathering(byId(Effect.void), 2))
      yield* Effect.forkChild(find(1), { startImmediately: true })
      yield* bare(() => Effect.andThen(findName(3), find(2)))()
      assert.deepStrictEqual((yield* lastStats).notStored, { unseen: 1 })
    })

    test("is not stored with the answer to an earlier request, which a write has overtaken", function* () {
      const [gate, state] = [yield* Latch.make(), { hasRead: false, askers: 0 }]
      const held = Effect.suspend(() => {
        state.hasRead = true
        return sleepUntil(() => gate.isOpen())
      })
      const slow = SqlResolver.ordered({
        Request: Schema.Number,
        Result: Row,
        execute: (ids) => Effect.tap(select(ids), held)
      })
      const find = nameBy(yield* RequestResolver.withCache(slow, { capacity: 9 }))
      const query = bare((_: string) =>
        Effect.suspend(() => {
          state.askers++
          return find(1)
        })
      )
      const first = yield* Effect.forkChild(query("first"))
      yield* Effect.andThen(
        until(() => state.hasRead),
        rename("Ann")
      )
      const second = yield* forkConfirmed(query("second"))
      yield* Effect.all([until(() => state.askers === 2), gate.open, Fiber.joinAll([first, second])])
      assert.deepStrictEqual((yield* lastStats).notStored, { overtaken: 1, unseen: 1 })
    })

    test("keeps no result that a batch has made with another caller's services", function* () {
      const [storage, run] = [new AsyncLocalStorage<string>(), Effect.runPromiseWith(yield* Effect.context<unknown>())]
      type As = <A>(suffix: string, read: Effect.Effect<A, unknown, unknown>) => Effect.Effect<A, unknown, unknown>
      const provided: As = (suffix, read) => Effect.provideService(read, Suffix, suffix)
      const stored: As = (suffix, read) => Effect.promise(() => storage.run(suffix, () => run(read)))
      const suffixed = () => {
        const execute = (ids: ReadonlyArray<number>) =>
          Effect.zipWith(select(ids), Suffix, (rows, suffix) =>
            rows.map(({ id, name }) => ({ id, name: name + (storage.getStore() ?? suffix) }))
          )
        return nameBy(
          gathering(SqlResolver.findById({ Id: Schema.Number, Result: Row, ResultId: ({ id }) => id, execute }), 2)
        )
      }
      const around = (as: As) => {
        const query = bare(suffixed())
        return (id: number, suffix: string) => as(suffix, query(id))
      }
      const inside = () => {
        const find = suffixed()
        return bare((id: number, suffix: string) => provided(suffix, find(id)))
      }
      for (const make of [() => around(provided), () => around(stored), inside]) {
        const [mixed, alike] = [make(), make()]
        yield* atOnce([mixed(1, "!"), mixed(2, "?")])
        assert.deepStrictEqual([yield* mixed(1, "!"), yield* mixed(2, "?")], ["Ada!", "Bob?"])
        yield* atOnce([alike(1, "!"), alike(2, "!")])
        assert.deepStrictEqual(yield* Effect.forEach([1, 2], (id) => isHit(alike(id, "!"))), [true, true])
        assert.deepStrictEqual([yield* alike(1, "?"), yield* alike(2, "?")], ["Ada?", "Bob?"])
      }
    })

    test("depends only on its own row of a batch if reads names that, and on all if reads is wrong", function* () {
      for (const [offset, isKept] of [
        [0, true],
        [10, false]
      ] as const) {
        const find = nameBy(gathering(byId(Effect.void), 2))
        const query = PgCache.query(`offset ${offset}`, find, { reads: (id) => [users.where({ id: id + offset })] })
        yield* Effect.all([atOnce([query(1), query(2)]), rename(`Ann ${offset}`)])
        assert.deepStrictEqual([yield* isHit(query(2)), yield* query(1)], [isKept, `Ann ${offset}`])
        assert.strictEqual(yield* Effect.andThen(rename(`Ben ${offset}`, 2), query(2)), `Ben ${offset}`)
      }
    })
  })
})
