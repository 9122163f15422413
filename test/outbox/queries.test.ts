/** How many round trips a writer's wait takes, and what becomes of a query whose connection breaks. */
import { SqlClient } from "@effect/sql"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../support/postgres.js"
import {
  cached,
  count,
  fill,
  intercepted,
  isolated,
  noPolls,
  notes,
  ofUsers,
  run,
  serverLayer,
  until,
  users,
  withoutPeriods
} from "./support.js"

const kill = "select pg_terminate_backend(pg_backend_pid())"

const having = (sent: ReadonlyArray<string>, part: string) => sent.filter((text) => text.includes(part))

/**
 * Starts a layer, and gives the list of its statements after the first poll. If `isKilled` holds for a statement's index
 * in that list, its backend ends after it has run, and the layer gets that error for an answer.
 */
const observed = (rules: ReadonlyArray<Outbox.Rule>, isKilled: (at: number) => boolean = () => false) =>
  Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    const sent: Array<string> = []
    let [reserved, isReady] = [0, false]
    const reserve = Effect.gen(function* () {
      reserved++
      yield* Effect.addFinalizer(() => Effect.sync(() => reserved--))
      const connection = yield* sql.reserve
      return {
        executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) =>
          isKilled(sent.push(text) - 1) && isReady
            ? Effect.flatMap(connection.executeUnprepared(text, parameters, undefined), () =>
                connection.executeUnprepared(kill, [], undefined)
              )
            : connection.executeUnprepared(text, parameters, undefined)
      }
    })
    yield* run(Outbox.migration(rules))
    yield* Layer.build(Outbox.layer(rules, noPolls)).pipe(
      Effect.provideService(SqlClient.SqlClient, { ...sql, reserve } as never),
      Effect.withClock(yield* withoutPeriods())
    )
    yield* until(Effect.sync(() => reserved === 0 && having(sent, "as snapshot").length > 0))
    isReady = true
    sent.length = 0
    return sent
  })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("awaitApplied", (it) => {
    it.effect("takes one round trip, and one more if there are notes of any rules", () =>
      Effect.gen(function* () {
        const sent = yield* observed(["first", "second", "third"].map((name) => ofUsers(name)))
        const tripsAfter = (...statements: ReadonlyArray<string>) =>
          Effect.map(Effect.zipRight(run(...statements), Outbox.awaitApplied), () => sent.splice(0).length)
        const trips = [
          yield* tripsAfter(),
          yield* tripsAfter("insert into users values (1)", `delete from ${notes} where rule <> 'second'`),
          yield* tripsAfter("insert into users values (2)")
        ]
        assert.deepStrictEqual([trips, yield* count()], [[1, 2, 2], 0])
      }).pipe(isolated())
    )

    it.effect("keeps the order of the rules, when a connection breaks before or after a commit", () =>
      Effect.gen(function* () {
        const order: Array<string> = []
        const rule = (name: string) =>
          Effect.map(intercepted(Effect.sync(() => order.push(name))), (store) => ofUsers(name, store))
        let fatal = 0
        const sent = yield* observed([yield* rule("inner"), yield* rule("outer")], (at) => at === fatal)
        const breaksAt = (places: ReadonlyArray<number>, rows: number) =>
          Effect.gen(function* () {
            for (fatal of places) {
              const write = `insert into users select generate_series(1, ${rows}) on conflict (id) do update set name = ''`
              yield* Effect.all([fill(users, [1]), run(write), Outbox.awaitApplied])
              assert.isNotEmpty(sent.splice(0).filter((text) => text.startsWith("rollback")))
              const turns = order.splice(0).filter((name, at, all) => name !== all[at - 1])
              assert.deepStrictEqual([turns, yield* cached(users, [1])], [["inner", "outer"], []])
            }
          })
        // One statement takes a few notes, and another deletes them.
        yield* breaksAt([0, 1], 1)
        // With more rows the first only looks. Each rule then has a transaction of four statements and a delete.
        yield* breaksAt([3, 4, 5, 7, 11], 501)
        assert.strictEqual(yield* count(), 0)
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("repeats a query only once", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()], (at) => at === 0 || at === 2)
        assert.match((yield* Effect.flip(Outbox.awaitApplied)).message, /a query has failed/)
        assert.lengthOf(having(sent, "rollback"), 2)
      }).pipe(isolated())
    )

    it.effect("repeats a query that has failed on a sound connection only if it was sent bare", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()])
        yield* run(`alter table ${notes} rename due to other`, "insert into users values (1)")
        assert.match((yield* Effect.flip(Outbox.awaitApplied)).message, /a query has failed/)
        assert.lengthOf(having(sent, "as snapshot"), 2)
      }).pipe(isolated())
    )

    it.effect("keeps out of the serializable transactions that a session has by default", () =>
      Effect.gen(function* () {
        const sent = yield* observed([ofUsers()])
        yield* run("set default_transaction_isolation = 'serializable'")
        const tripsFor = (id: number) =>
          Effect.gen(function* () {
            yield* Effect.all([fill(users, [id]), run(`insert into users values (${id})`), Outbox.awaitApplied])
            assert.deepStrictEqual(yield* cached(users, [id]), [])
            return sent.splice(0).length
          })
        assert.deepStrictEqual([yield* tripsFor(1), yield* tripsFor(2), yield* count()], [9, 8, 0])
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )
  })
)
