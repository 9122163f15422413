/** Writers read their own writes, however they have made them. The layers here never poll after their start. */

import { assert, describe, layer } from "@effect/vitest"
import { drizzle } from "drizzle-orm/node-postgres"
import { Clock, Effect, Fiber, Latch, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { TestClock } from "effect/testing"
import { GhostDBTest, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { CompiledQuery, Kysely, PostgresDialect } from "kysely"
import pg from "pg"
import * as Clocks from "../../support/Clocks.ts"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"
import { until } from "../../support/until.ts"
import {
  cached,
  count,
  fill,
  inTransaction,
  intercepted,
  isolated,
  isRemoved,
  leaveOpen,
  noPolls,
  notes,
  ofUsers,
  outage,
  run,
  Server,
  serverLayer,
  start,
  track,
  users,
  value
} from "../support.ts"
import { withLimits } from "../timeLimits.ts"

const ids = [1, 2, 3, 1500]

const removedBy = <E, R>(write: Effect.Effect<unknown, E, R>) =>
  Effect.gen(function* () {
    yield* Effect.all([fill(users, ids), write])
    const left = yield* cached(users, ids)
    return ids.filter((id) => !left.includes(id))
  })

const awaited = (statement: string) => Effect.andThen(run(statement), Outbox.awaitApplied)

const openPool = Effect.gen(function* () {
  const connectionString = (yield* Server).url.replace(/postgres$/, yield* value("current_database()"))
  return yield* Effect.acquireRelease(
    Effect.sync(() => new pg.Pool({ connectionString, max: 1 })),
    (pool) => Effect.promise(() => pool.end())
  )
})

const libraries: Record<string, (pool: pg.Pool, statement: string) => Effect.Effect<unknown, unknown>> = {
  kysely: (pool, statement) =>
    Transactions.kysely(new Kysely<object>({ dialect: new PostgresDialect({ pool }) }))((tx) =>
      Effect.promise(() => tx.executeQuery(CompiledQuery.raw(statement)))
    ),
  drizzle: (pool, statement) =>
    Transactions.drizzle(drizzle(pool))((tx) => Effect.promise(() => tx.execute(statement))),
  prisma: (pool, statement) =>
    Transactions.prisma({
      $transaction: <A>(callback: (tx: { $executeRawUnsafe: (text: string) => Promise<unknown> }) => Promise<A>) =>
        drizzle(pool).transaction((tx) => callback({ $executeRawUnsafe: (text) => tx.execute(text) }))
    })((tx) => Effect.promise(() => tx.$executeRawUnsafe(statement)))
}

/** Makes the records that are there look as if another process had them for good. */
const leaseAll = `update ${notes} set due = 'infinity'`

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a writer who waits", (it) => {
    it.effect("sees single statements and large ones applied, and waits for no open transaction", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()], noPolls)
        const commit = yield* leaveOpen("insert into users values (2)")
        assert.deepStrictEqual(yield* removedBy(awaited("insert into users values (1)")), [1])
        assert.deepStrictEqual(
          yield* removedBy(awaited("insert into users select generate_series(3, 2500)")),
          [3, 1500]
        )
        assert.deepStrictEqual(yield* removedBy(Effect.andThen(commit, Outbox.awaitApplied)), [2])
        assert.deepStrictEqual([yield* removedBy(Outbox.awaitApplied), yield* count()], [[], 0])
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("shares its queries with other writers, and each of them sees its own write", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        let queries = 0
        const reserve = Effect.tap(sql.reserve, () => Effect.sync(() => queries++))
        yield* Effect.provideService(start([ofUsers()], noPolls), SqlClient.SqlClient, {
          ...sql,
          reserve,
          withoutTransforms: () => sql
        } as never)
        const many = Array.from({ length: 40 }, (_, id) => id)
        yield* fill(users, many)
        const write = (id: number) => Effect.andThen(awaited(`insert into users values (${id})`), cached(users, [id]))
        assert.isEmpty((yield* Effect.forEach(many, write, { concurrency: 8 })).flat())
        queries = 0
        yield* Effect.forEach(many, () => Outbox.awaitApplied, { concurrency: "unbounded" })
        assert.isBelow(queries, 10)
        // So do the waits of one transaction, as when it calls a repository in a loop.
        for (const wait of [Outbox.awaitApplied, Transactions.around(Effect.void)]) {
          queries = 0
          yield* Transactions.around(Effect.forEach(many, () => wait))
          assert.isBelow(queries, 10)
        }
      }).pipe(isolated())
    )

    it.effect("waits for a record that another process has taken", () =>
      Effect.gen(function* () {
        yield* Effect.all([start([ofUsers()], noPolls), Outbox.awaitApplied])
        const lease = `update ${notes} set due = clock_timestamp() + interval '300 milliseconds'`
        const write = Effect.andThen(inTransaction(run("insert into users values (1)", lease)), Outbox.awaitApplied)
        assert.deepStrictEqual(yield* removedBy(write), [1])
      }).pipe(isolated())
    )

    it.effect("waits in real time under a test clock, for a record that is taken and through an outage", () =>
      Effect.gen(function* () {
        yield* Effect.all([start([ofUsers()]), Outbox.awaitApplied])
        const lease = `update ${notes} set due = clock_timestamp() + interval '300 milliseconds'`
        const write = Effect.andThen(inTransaction(run("insert into users values (1)", lease)), Outbox.awaitApplied)
        assert.deepStrictEqual(yield* removedBy(write), [1])
        const transaction = libraries.kysely!(yield* openPool, `insert into users values (2); ${lease}`)
        assert.deepStrictEqual(yield* removedBy(transaction), [2])
        yield* Effect.asVoid(outage)
        assert.match((yield* Effect.flip(awaited("insert into users values (3)"))).message, /cannot be reached/)
      }).pipe(isolated(), Effect.provide(TestClock.layer()))
    )

    it.effect("is told when the cache is down, the records get no further, or no layer runs", () =>
      Effect.gen(function* () {
        const failure = Effect.map(Effect.flip(Outbox.awaitApplied), ({ _tag, message }) => `${_tag} ${message}`)
        assert.match(yield* failure, /NotApplied .* no Outbox.layer runs/)
        yield* Effect.all([start([ofUsers()], noPolls), fill(users, [1])])
        const heal = yield* outage
        yield* run("insert into users values (1)")
        assert.match(yield* failure, /the cache cannot be reached/)
        // The records do not wait for the next poll, which is an hour away.
        yield* Effect.all([heal, Effect.eventually(isRemoved(1))])
        yield* inTransaction(run("insert into users values (2)", leaseAll))
        assert.match(yield* withLimits({ progress: 200 }, failure), /no progress for 0\.2 seconds/)
      }).pipe(isolated())
    )

    it.effect("fails instead of hanging when the layer closes", () =>
      Effect.gen(function* () {
        const began = yield* Latch.make()
        const rules = [ofUsers("users", yield* intercepted(Effect.andThen(began.open, Effect.never)))]
        const waiter = yield* Effect.scoped(
          Effect.gen(function* () {
            yield* Effect.all([start(rules, noPolls), Outbox.awaitApplied, run("insert into users values (1)")])
            return yield* Effect.tap(Effect.forkChild(Effect.flip(Outbox.awaitApplied)), () => began.await)
          })
        )
        assert.match((yield* Fiber.join(waiter)).message, /layer has ended|no Outbox.layer runs/)
      }).pipe(isolated())
    )

    it.effect("in a caller's transaction waits after its end, or is warned if that is not tracked", () =>
      Effect.gen(function* () {
        let removals = 0
        yield* start([ofUsers("users", yield* intercepted(Effect.sync(() => removals++)))], noPolls)
        const { layer, lines } = recorder()
        yield* Effect.all([Effect.provide(inTransaction(Outbox.awaitApplied), layer), track, Outbox.awaitApplied])
        assert.match(lines[0]!.text, /not tracked/)
        const nested = inTransaction(inTransaction(awaited("insert into users values (2)")))
        assert.deepStrictEqual(yield* removedBy(Effect.andThen(run("insert into users values (1)"), nested)), [1, 2])
        assert.strictEqual(removals, 2)
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("does not wait for the connection that its untracked transaction holds", () =>
      Effect.gen(function* () {
        yield* Effect.all([start([ofUsers()], noPolls), Outbox.awaitApplied])
        const { layer, lines } = recorder()
        yield* Effect.provide(inTransaction(Transactions.around(run("insert into users values (1)"))), layer)
        assert.isTrue(lines.some(({ text }) => text.includes("cannot wait for its invalidations")))
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    for (const [library, transaction] of Object.entries(libraries)) {
      it.effect(`needs only rules with Transactions.${library}, also without any service in its context`, () =>
        Effect.gen(function* () {
          const [pool] = yield* Effect.all([openPool, start([ofUsers()], noPolls)])
          assert.deepStrictEqual(yield* removedBy(transaction(pool, "insert into users values (1), (2)")), [1, 2])
          const apart = Effect.promise(() => Effect.runPromise(transaction(pool, "delete from users where id = 2")))
          assert.deepStrictEqual(yield* removedBy(apart), [2])
        }).pipe(isolated())
      )
    }

    it.effect("in a library's transaction waits for no backlog, and does not fail in an outage", () =>
      Effect.gen(function* () {
        const pool = yield* openPool
        yield* run(Outbox.migration([ofUsers("behind")]), "insert into users values (1)", leaseAll)
        const { layer, lines } = recorder()
        const has = (part: string) => lines.some(({ text }) => text.includes(part))
        yield* Effect.provide(start([ofUsers("behind")], noPolls), layer)
        assert.deepStrictEqual(yield* removedBy(libraries.drizzle!(pool, "insert into users values (2)")), [2])
        assert.isFalse(has("no progress"))
        const heal = yield* outage
        yield* libraries.drizzle!(pool, "insert into users values (3)")
        // The backlog keeps the poll running, which may be the first to meet the outage.
        yield* until(Effect.sync(() => has("postponed until the cache answers")))
        yield* Effect.all([heal, Effect.eventually(isRemoved(3))])
      }).pipe(isolated())
    )

    it.effect("in a library's transaction applies the records that a process without a cache has postponed", () =>
      Effect.gen(function* () {
        const order: Array<string> = []
        const rule = (name: string) =>
          Effect.map(intercepted(Effect.sync(() => order.push(name))), (store) => ofUsers(name, store))
        const [pool] = yield* Effect.all([openPool, start([yield* rule("inner"), yield* rule("outer")], noPolls)])
        yield* Outbox.awaitApplied
        const postponing = (id: number, set: string) =>
          libraries.drizzle!(pool, `insert into users values (${id}); update ${notes} set postponed = xid + 1${set}`)
        assert.deepStrictEqual(yield* removedBy(postponing(1, "")), [1])
        assert.deepStrictEqual([order.splice(0), yield* count()], [["inner", "outer"], 0])
        yield* postponing(2, " where rule = 'inner'")
        assert.deepStrictEqual([order.slice(-2), yield* count()], [["inner", "outer"], 0])
      }).pipe(isolated())
    )

    for (const [way, wait] of Object.entries<(write: ReturnType<typeof run>) => ReturnType<typeof run>>({
      "a tracked transaction": (write) => inTransaction(write),
      "a library's transaction": (write) => Transactions.around(write),
      awaitApplied: (write) =>
        Effect.tap(write, () =>
          Effect.map(Effect.orDie(Effect.flip(Outbox.awaitApplied)), ({ message }) =>
            assert.match(message, /the log says why/)
          )
        )
    })) {
      it.effect(`by ${way} finds PostgreSQL's reason in the log when a query has failed, and needs no poll`, () =>
        Effect.gen(function* () {
          const { layer, lines } = recorder()
          yield* Effect.all([
            track,
            Effect.provide(start([ofUsers()], noPolls), layer),
            Outbox.awaitApplied,
            fill(users, [1])
          ])
          // A tracked transaction reads the table only if it has many rows.
          const write = run(
            "insert into users select generate_series(1, 2500)",
            `alter table ${notes} rename size to other`
          )
          yield* Effect.provide(wait(write), layer)
          assert.match(
            lines.find(({ text }) => text.includes("left to the next poll"))!.text,
            /column .*size.* does not exist/
          )
          yield* Effect.all([run(`alter table ${notes} rename other to size`), isRemoved(1)])
        }).pipe(isolated())
      )
    }

    it.effect("does not wait for the outbox of another cache", () =>
      Effect.gen(function* () {
        const other = yield* Layer.build(Layer.fresh(GhostDBTest))
        yield* Effect.all([start([ofUsers()], noPolls), Effect.provide(start([ofUsers("other")], noPolls), other)])
        yield* Effect.all([
          inTransaction(run("insert into users values (1)", `${leaseAll} where rule = 'other'`)),
          Outbox.awaitApplied
        ])
        assert.deepStrictEqual([yield* count("rule = 'users'"), yield* count("rule = 'other'")], [0, 1])
      }).pipe(isolated())
    )

    const move = Outbox.migration([ofUsers()], { schema: "ghostdb" })
    for (const [way, write] of Object.entries({
      "a tracked transaction": (statement: string) => Effect.andThen(track, inTransaction(run(statement))),
      awaitApplied: awaited
    })) {
      it.effect(`by ${way} follows the move out of \`public\` at once`, () =>
        Effect.gen(function* () {
          yield* run(Outbox.migration([ofUsers()], { schema: "public" }))
          yield* Effect.all([Layer.build(Outbox.layer([ofUsers()], noPolls)), Outbox.awaitApplied])
          yield* run(move, "drop table public.ghostdb_outbox")
          assert.deepStrictEqual(
            yield* removedBy(write("insert into users select generate_series(2, 1500)")),
            [2, 3, 1500]
          )
        }).pipe(isolated())
      )
    }

    it.effect("is not needed after the outbox has moved to another schema: the poll finds the moved records", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers()], { schema: "public" }))
        // A sweep would find the records too, so the layer's clock stands still.
        const real = yield* Clock.Clock
        const clock = Clocks.make({ wall: Date.now, monotonic: () => 0n, sleep: (time) => real.sleep(time) })
        yield* Effect.provideService(Layer.build(Outbox.layer([ofUsers()])), Clock.Clock, clock)
        yield* Effect.all([Outbox.awaitApplied, fill(users, [1, 2, 3])])
        yield* inTransaction(run("insert into users values (1)", move))
        yield* run("insert into users values (2)", "insert into users values (3)")
        yield* Effect.forEach([1, 2, 3], isRemoved)
      }).pipe(isolated())
    )
  })
)
