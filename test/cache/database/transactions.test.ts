/** Stores in real transactions: of an `SqlClient` with and without `Transactions.track`, of Kysely, and of Drizzle. */

import { PgClient } from "@effect/sql-pg"
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { sql as drizzleSql } from "drizzle-orm"
import { drizzle } from "drizzle-orm/node-postgres"
import { Context, Effect, Exit, Fiber, Latch, Layer, Option, Redacted, Request, Schema, Scope } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest, Resolver, Transactions } from "effect-ghostdb"
import { Kysely, PostgresDialect } from "kysely"
import pg from "pg"
import { counter, settle } from "../../support/cache.ts"
import * as Postgres from "../../support/postgres.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"

const names = GhostDB.forSchema(Schema.String, { prefix: "name:", expiry: "exact", ttl: "1 hour", staleFor: "1 hour" })

class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: string }, string, never> {}

describe.skipIf(!Postgres.isInstalled)("on PostgreSQL", () => {
  const scope = Effect.runSync(Scope.make())
  let url = ""
  beforeAll(async () => {
    url = (await Effect.runPromise(Scope.provide(Postgres.start(), scope))).url
  })
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

  /** A table with the name "old", a pool of that many connections, and an empty cache. */
  const open = (isTracked: boolean, maxConnections: number) =>
    Effect.gen(function* () {
      const { layer: logger, lines } = recorder()
      const plain = PgClient.layer({ url: Redacted.make(url), maxConnections })
      const database = isTracked ? plain.pipe(Transactions.track(SqlClient.SqlClient)) : plain
      const context = yield* Layer.build(Layer.merge(database, GhostDBTest))
      const sql = Context.get(context, SqlClient.SqlClient)
      const store = yield* Effect.provide(names.bound, context)
      yield* sql`drop table if exists users`
      yield* sql`create table users as select 'old' as name`
      const select = Effect.orDie(Effect.map(sql<{ name: string }>`select name from users`, ([row]) => row!.name))
      const name = store.getOrElse("1", select)
      const update = (name: string) => sql`update users set name = ${name}`
      const rename = (name: string) => Effect.andThen(update(name), store.delete("1"))
      const transaction = <A, E, R>(body: Effect.Effect<A, E, R>) => Effect.provide(sql.withTransaction(body), logger)
      /** Returns the body's value, and rolls back. */
      const rolledBack = <A, E, R>(body: Effect.Effect<A, E, R>) =>
        Effect.flip(transaction(Effect.flatMap(Effect.orDie(body), Effect.fail)))
      return { context, lines, sql, store, select, name, update, rename, transaction, rolledBack }
    })

  /** Runs an effect as another request would: in no transaction, on another connection. */
  const elsewhere = <A, E>(effect: Effect.Effect<A, E>) => Effect.promise(() => Effect.runPromise(effect))

  for (const isTracked of [true, false]) {
    describe(isTracked ? "with track" : "without track", () => {
      it.live("a transaction that holds the only connection does not wait for a load that needs it", () =>
        Effect.gen(function* () {
          const { select, store, transaction, update } = yield* open(isTracked, 1)
          const [hasConnection, isLoading] = [yield* Latch.make(), yield* Latch.make()]
          const name = store.getOrElse("1", Effect.andThen(isLoading.open, select), { lock: true })
          const reader = yield* Effect.forkChild(hasConnection.whenOpen(name))
          const [, , own] = yield* transaction(
            Effect.all([update("new"), hasConnection.open, isLoading.whenOpen(name)])
          )
          expect([own, yield* Fiber.join(reader)]).toEqual(["new", "new"])
        })
      )

      it.live("a row that is rolled back is not cached", () =>
        Effect.gen(function* () {
          const { context, name, rolledBack, select, store, update } = yield* open(isTracked, 1)
          const resolver = yield* Requests.fromEffect((_: NameOf) => select).pipe(
            Resolver.cached({ store: names, key: ({ id }) => id }),
            Effect.provide(context)
          )
          const loads: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
            name,
            Effect.map(
              store.getOrElseMany(["1"], () => Effect.map(select, (name) => ({ 1: name }))),
              (all) => all.get("1")
            ),
            Effect.request(new NameOf({ id: "1" }), resolver),
            store.refresh("1", select)
          ]
          for (const load of loads) {
            expect(yield* rolledBack(Effect.andThen(update("never"), load))).toBe("never")
            expect(yield* store.get("1")).toEqual(Option.none())
          }
        })
      )

      it.live("a reader outside does not get the load of a transaction", () =>
        Effect.gen(function* () {
          const { name, rolledBack, select, store, update } = yield* open(isTracked, 2)
          const outside: Array<string> = []
          const load = Effect.tap(select, () => Effect.map(elsewhere(name), (found) => outside.push(found)))
          expect(yield* rolledBack(Effect.andThen(update("never"), store.getOrElse("1", load)))).toBe("never")
          expect([...outside, yield* name]).toEqual(["old", "old"])
        })
      )

      it.live("no load outlives a transaction", () =>
        Effect.gen(function* () {
          const { store, transaction } = yield* open(isTracked, 1)
          const load = yield* counter
          yield* load.close
          const read = store.getOrElse("1", Effect.map(load.effect, String), {
            timeout: { hard: "10 millis" },
            refreshAhead: 1e12
          })
          const stale = Effect.andThen(store.put("1", "cached"), store.expire("1", { keepStale: true }))
          for (const prepare of [Effect.void, store.put("1", "cached"), stale]) {
            yield* prepare
            yield* Effect.ignore(transaction(read))
            yield* settle
            expect(load.state.interrupted).toBe(load.state.runs)
          }
          expect(load.state.runs).toBe(isTracked ? 3 : 1)
        })
      )
    })
  }

  it.live("without track, hits and writes go to the cache, and the warnings name the remedies", () =>
    Effect.gen(function* () {
      const { lines, name, store, transaction } = yield* open(false, 1)
      yield* store.put("1", "cached")
      expect(yield* transaction(Effect.all([name, store.get("1")]))).toEqual(["cached", Option.some("cached")])
      expect(lines).toEqual([])
      const answers = yield* transaction(Effect.all([store.delete("1"), name, name, store.put("1", "put"), name]))
      expect(answers).toEqual(["REMOVED", "old", "old", "STORED", "put"])
      expect(lines.map(({ level }) => level)).toEqual(["WARN", "WARN"])
      expect(lines.map(({ text }) => text).join()).toContain("Transactions.track(SqlClient.SqlClient)")
      expect(lines.map(({ text }) => text).join()).toContain("a value that is put before the commit stays")
    })
  )

  it.live("without track, Transactions.outside hides a transaction, but none that begins in it", () =>
    Effect.gen(function* () {
      const { name, store, transaction } = yield* open(false, 1)
      yield* Transactions.outside(transaction(name))
      expect(yield* store.get("1")).toEqual(Option.none())
      yield* transaction(Transactions.outside(name))
      expect(yield* store.get("1")).toEqual(Option.some("old"))
    })
  )

  describe("with track", () => {
    it.live("a transaction reads its own writes, also in savepoints, on a pool of one connection", () =>
      Effect.gen(function* () {
        const { lines, name, rename, rolledBack, transaction } = yield* open(true, 1)
        const body = Effect.all([
          Effect.andThen(transaction(rename("new")), name),
          rolledBack(Effect.andThen(rename("never"), name)),
          name,
          elsewhere(name)
        ])
        expect(yield* Effect.all([name, transaction(body), name])).toEqual([
          "old",
          ["new", "never", "new", "old"],
          "new"
        ])
        expect(lines).toEqual([])
      })
    )

    it.live("what others load before the commit is removed, also by the driver's own tag", () =>
      Effect.gen(function* () {
        const { context, name, rename } = yield* open(true, 2)
        const driver = Context.get(context, PgClient.PgClient)
        expect(yield* driver.withTransaction(Effect.andThen(rename("new"), elsewhere(name)))).toBe("old")
        expect(yield* name).toBe("new")
      })
    )

    it.live("a savepoint in Transactions.outside leaves its removals to the transaction", () =>
      Effect.gen(function* () {
        const { name, rename, transaction } = yield* open(true, 2)
        const savepoint = Transactions.outside(transaction(rename("new")))
        expect(yield* transaction(Effect.andThen(savepoint, elsewhere(name)))).toBe("old")
        expect(yield* name).toBe("new")
      })
    )

    it.live("the rule reaches an effect that gets only the connection, as a batch of SqlResolver does", () =>
      Effect.gen(function* () {
        const { lines, name, rename, transaction } = yield* open(true, 2)
        const asBatch = <A, E>(effect: Effect.Effect<A, E>) =>
          Effect.flatMap(Effect.context<never>(), (context) => {
            const declared = Context.Service<object>("effect-ghostdb/Transaction/1")
            return elsewhere(Effect.provide(effect, Context.omit(declared)(context)))
          })
        for (const [to, write] of [
          ["new", rename("new")],
          ["newer", transaction(rename("newer"))]
        ] as const) {
          const before = yield* name
          const [, other, own] = yield* transaction(Effect.all([asBatch(write), elsewhere(name), asBatch(name)]))
          expect([other, own, yield* name]).toEqual([before, to, to])
        }
        expect(lines).toEqual([])
      })
    )

    it.live("a transaction that is interrupted during its commit still removes", () =>
      Effect.gen(function* () {
        const { name, rename, select, sql, transaction } = yield* open(true, 3)
        yield* sql`create or replace function wait() returns trigger language plpgsql as
          'begin perform pg_advisory_xact_lock(1); return null; end'`
        yield* sql`create constraint trigger wait after update on users initially deferred for each row execute function wait()`
        const [isLocked, mayCommit] = [yield* Latch.make(), yield* Latch.make()]
        yield* Effect.forkChild(
          transaction(Effect.all([sql`select pg_advisory_xact_lock(1)::text`, isLocked.open, mayCommit.await]))
        )
        const writer = yield* Effect.forkChild(isLocked.whenOpen(transaction(rename("new"))))
        yield* Effect.repeat(sql`select 1 from pg_locks where not granted`, { until: (rows) => rows.length > 0 })
        const interrupting = yield* Effect.forkChild(Effect.andThen(Fiber.interrupt(writer), Fiber.await(writer)))
        yield* settle
        expect(yield* name).toBe("old")
        yield* mayCommit.open
        yield* Fiber.join(interrupting)
        expect([yield* select, yield* name]).toEqual(["new", "new"])
      })
    )
  })

  interface Queries {
    readonly update: (name: string) => Promise<unknown>
    readonly select: () => Promise<string>
  }

  type InTransaction = <A, E>(body: (queries: Queries) => Effect.Effect<A, E>) => Effect.Effect<A, unknown>

  const libraries: Record<string, (pool: pg.Pool) => InTransaction> = {
    kysely: (pool) => (body) =>
      Transactions.kysely(new Kysely<{ users: { name: string } }>({ dialect: new PostgresDialect({ pool }) }))((tx) =>
        body({
          update: (name) => tx.updateTable("users").set({ name }).execute(),
          select: async () => (await tx.selectFrom("users").select("name").executeTakeFirstOrThrow()).name
        })
      ),
    drizzle: (pool) => (body) =>
      Transactions.drizzle(drizzle(pool), { isolationLevel: "serializable" })((tx) =>
        body({
          update: (name) => tx.execute(drizzleSql`update users set name = ${name}`),
          select: async () => (await tx.execute<{ name: string }>(drizzleSql`select name from users`)).rows[0]!.name
        })
      )
  }

  for (const [library, begin] of Object.entries(libraries)) {
    it.live(`Transactions.${library} keeps the rule`, () =>
      Effect.gen(function* () {
        const { name, select, store } = yield* open(false, 1)
        const pool = yield* Effect.acquireRelease(
          Effect.sync(() => new pg.Pool({ connectionString: url, max: 1 })),
          (pool) => Effect.promise(() => pool.end())
        )
        /** Renames, lets another request cache the old name, reads its own write, and goes on with `rest`. */
        const rename = <A, E>(to: string, rest: (own: string) => Effect.Effect<A, E>) =>
          begin(pool)(({ select, update }) =>
            Effect.gen(function* () {
              yield* Effect.promise(() => update(to))
              yield* store.delete("1")
              yield* elsewhere(name)
              return yield* rest(yield* store.getOrElse("1", Effect.promise(select)))
            })
          )

        expect([yield* rename("new", Effect.succeed), yield* name]).toEqual(["new", "new"])
        expect([yield* Effect.flip(rename("never", Effect.fail)), yield* name]).toEqual(["never", "new"])

        const hasWritten = yield* Latch.make()
        const writer = yield* Effect.forkChild(rename("never", () => Effect.andThen(hasWritten.open, Effect.never)))
        yield* hasWritten.whenOpen(Effect.andThen(Fiber.interrupt(writer), Fiber.await(writer)))
        expect([pool.idleCount, yield* store.get("1"), yield* select]).toEqual([1, Option.none(), "new"])
      })
    )
  }
})
