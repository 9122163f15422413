/** Effect's SQL clients have callbacks after a commit, and defer Reactivity's invalidations to them. */
import { PgClient } from "@effect/sql-pg"
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Layer, Option, Queue, Redacted, Schema, Scope } from "effect"
import { Reactivity } from "effect/reactivity"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest, Transactions } from "effect-ghostdb"
import * as Postgres from "../../support/postgres.ts"

const prices = GhostDB.forSchema(Schema.Number, { prefix: "price:", ttl: "1 hour", transactional: true })

describe.skipIf(!Postgres.isInstalled)("after a tracked commit on PostgreSQL", () => {
  const scope = Effect.runSync(Scope.make())
  let url = ""
  beforeAll(async () => {
    url = (await Effect.runPromise(Scope.provide(Postgres.start(), scope))).url
  })
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

  const connect = Effect.suspend(() => {
    const layer = PgClient.layer({ url: Redacted.make(url) }).pipe(Transactions.track(SqlClient.SqlClient))
    return Effect.map(Layer.build(Layer.fresh(layer)), (context) => Context.get(context, SqlClient.SqlClient))
  })

  const open = Effect.gen(function* () {
    const sql = yield* connect
    yield* sql`drop table if exists prices`
    yield* sql`create table prices as select 0 as price`
    const select = Effect.map(sql<{ price: number }>`select price from prices`, ([row]) => row!.price)
    const change = (to: number) => Effect.andThen(sql`update prices set price = ${to}`, prices.delete("tea"))
    return { sql, change, price: Effect.orDie(prices.getOrElse("tea", select)) }
  })

  const test = (
    name: string,
    body: () => Effect.Effect<void, unknown, GhostDB | Reactivity.Reactivity | Scope.Scope>
  ) => it.live(name, () => Effect.provide(body(), Layer.merge(GhostDBTest, Reactivity.layer)))

  test("a reactive query over a store shows every commit", () =>
    Effect.gen(function* () {
      const { change, price, sql } = yield* open
      const shown = yield* Reactivity.query(price, ["prices"])
      expect(yield* Queue.take(shown)).toBe(0)
      for (let to = 1; to <= 10; to++) {
        const mutation = Reactivity.mutation(change(to), ["prices"])
        yield* sql.withTransaction(to % 2 === 0 ? mutation : sql.withTransaction(mutation))
        expect(yield* Queue.take(shown)).toBe(to)
      }
    }))

  const nestings: Record<string, (sql: SqlClient.SqlClient) => typeof sql.withTransaction> = {
    "the transaction": () => (body) => body,
    "a savepoint": (sql) => sql.withTransaction,
    "Transactions.around": () => Transactions.around
  }
  for (const [where, nest] of Object.entries(nestings)) {
    test(`a callback that was added in ${where} finds the removals done, and the transaction over`, () =>
      Effect.gen(function* () {
        const { change, price, sql } = yield* open
        yield* price
        const answers: Array<unknown> = []
        const forks: Array<Fiber.Fiber<unknown, unknown>> = []
        const callback = Effect.gen(function* () {
          answers.push(yield* price, yield* prices.put("milk", 2))
          forks.push(yield* Effect.forkDetach(prices.getOrElse("rum", Effect.succeed(3))))
          answers.push(yield* sql.withTransaction(prices.get("milk")))
        })
        yield* sql.withTransaction(Effect.andThen(nest(sql)(sql.afterCommit(Effect.orDie(callback))), change(1)))
        yield* Effect.forEach(forks, Fiber.join)
        expect(answers).toEqual([1, "STORED", Option.none()])
        expect([...(yield* prices.getSomes(["tea", "milk", "rum"])).values()]).toEqual([1, 2, 3])
      }))
  }

  test("a callback of a second database is still in the transaction of the first", () =>
    Effect.gen(function* () {
      const [{ change, price, sql }, second] = [yield* open, yield* connect]
      const read = second.withTransaction(second.afterCommit(Effect.asVoid(price)))
      yield* Effect.flip(sql.withTransaction(Effect.all([change(1), read, prices.get("tea"), Effect.fail("undo")])))
      yield* Effect.flip(sql.withTransaction(Effect.all([sql`update prices set price = 2`, read, Effect.fail("undo")])))
      expect(yield* price).toBe(0)
    }))

  test("a fiber that was forked in the transaction stays in it, since it keeps the connection", () =>
    Effect.gen(function* () {
      const { sql } = yield* open
      const go = yield* Queue.make<void>()
      const fiber = yield* sql.withTransaction(Effect.forkDetach(Effect.andThen(Queue.take(go), prices.put("milk", 2))))
      yield* Queue.offer(go, undefined)
      expect(yield* Fiber.join(fiber)).toBe("NOT_STORED")
    }))
})
