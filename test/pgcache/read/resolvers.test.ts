/** Effect runs a batch with the context of its first caller, but the rows that a resolver names reach every load. */
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Layer, ManagedRuntime, Schema } from "effect"
import { SqlClient, SqlResolver } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { inLayer, ofUser } from "../queries.ts"
import { findName, isolated, names, run, serverLayer, users } from "../support.ts"

const resolverOf = <E, R>(find: (id: number) => Effect.Effect<string | null, E, R>) =>
  SqlResolver.ordered({
    Request: Schema.Number,
    Result: Schema.NullOr(Schema.String),
    execute: (ids) => Effect.forEach(ids, find)
  })

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("PgCache with resolvers", (it) => {
    const ways = {
      "by reads": (id: number) => Effect.andThen(PgCache.reads(users.where({ id })), findName(id)),
      "in a transaction of its own": (id: number) =>
        Effect.flatMap(SqlClient.SqlClient, (sql) =>
          sql.withTransaction(Effect.andThen(PgCache.reads(users.where({ id })), findName(id)))
        ),
      "by a query": names().nameOf
    }
    for (const [way, find] of Object.entries(ways)) {
      it.effect(`invalidates a later caller of a batch which names its rows ${way}`, () =>
        inLayer(() =>
          Effect.gen(function* () {
            const resolver = resolverOf((id) => find(id))
            const reads = () => [users.where({ id: 0 })] as const
            const query = PgCache.query("q", (id) => SqlResolver.request(id, resolver), { ...ofUser, reads })
            const readBoth = Effect.all([query(1), query(2)], { concurrency: 2 })
            yield* Effect.andThen(readBoth, readBoth)
            assert.include(yield* PgCache.stats, { hits: 2 })
            yield* run("update users set name = 'Ben' where id = 2")
            assert.deepStrictEqual(yield* readBoth, ["Ada", "Ben"])
          })
        ).pipe(isolated)
      )
    }

    const callers: Record<string, <A, E, R>(method: Effect.Effect<A, E, R>) => Effect.Effect<A, unknown, R>> = {
      "a load's fork": (method) => Effect.timeout(method, "1 hour"),
      "a load with a scope": (method) => Effect.scoped(method)
    }
    for (const [caller, call] of Object.entries(callers)) {
      it.effect(`does not take ${caller} for a resolver because it has the context of a ManagedRuntime's layer`, () =>
        Effect.gen(function* () {
          class Captured extends Context.Service<Captured, Context.Context<never>>()("Captured") {}
          const database = Layer.succeed(SqlClient.SqlClient, yield* SqlClient.SqlClient)
          const services = Layer.merge(PgCache.layer([users]), Layer.effect(Captured, Effect.context<never>()))
          const runtime = ManagedRuntime.make(Layer.provideMerge(services, database))
          yield* Effect.addFinalizer(() => runtime.disposeEffect)
          const method = (id: number) => Effect.tap(findName(id), () => PgCache.reads(users.all))
          const load = (id: number) =>
            Effect.flatMap(Captured, (context) => call(Effect.provideContext(method(id), context)))
          const query = PgCache.query("q", load, ofUser)
          const readAll = Effect.promise(() => Promise.all([1, 2, 3].map((id) => runtime.runPromise(query(id)))))
          yield* Effect.andThen(readAll, readAll)
          assert.include(yield* Effect.promise(() => runtime.runPromise(PgCache.stats)), { hits: 3, loads: 3 })
        }).pipe(isolated)
      )
    }

    it.effect("takes no request of a ManagedRuntime for a resolver", () =>
      Effect.gen(function* () {
        const database = Layer.succeed(SqlClient.SqlClient, yield* SqlClient.SqlClient)
        const runtime = ManagedRuntime.make(Layer.provideMerge(PgCache.layer([users]), database))
        yield* Effect.addFinalizer(() => runtime.disposeEffect)
        const load = (id: number) => Effect.tap(findName(id), () => PgCache.reads(users.all))
        const query = PgCache.query("q", load, ofUser)
        const readAll = Effect.promise(() => Promise.all([1, 2, 3].map((id) => runtime.runPromise(query(id)))))
        yield* Effect.andThen(readAll, readAll)
        assert.include(yield* Effect.promise(() => runtime.runPromise(PgCache.stats)), { hits: 3, loads: 3 })
      }).pipe(isolated)
    )
  })
})
