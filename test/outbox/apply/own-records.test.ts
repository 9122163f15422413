/** A tracked transaction applies its own records before it returns. The layers here never poll after their start. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Duration, Effect, Fiber, Latch, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Clocks from "../../support/Clocks.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import {
  becomesHealthy,
  cached,
  count,
  drained,
  fill,
  inTransaction,
  isolated,
  isStarted,
  noPolls,
  noted,
  notes,
  ofUsers,
  outage,
  run,
  serverLayer,
  session,
  start,
  track,
  users,
  value
} from "../support.ts"

/** Which of these users lose their entries by the time that the transaction returns. */
const removedBy = <E, R>(body: Effect.Effect<unknown, E, R>, ids = [1, 2, 3, 4]) =>
  Effect.gen(function* () {
    yield* Effect.all([fill(users, ids), inTransaction(body)])
    const left = yield* cached(users, ids)
    return ids.filter((id) => !left.includes(id))
  })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a tracked transaction", (it) => {
    it.effect("invalidates the rows that it wrote, except in rolled-back savepoints, and deletes its records", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, start([ofUsers()], noPolls)])
        const undone = Effect.ignore(
          inTransaction(Effect.andThen(run("insert into users values (3)"), Effect.fail("no")))
        )
        const kept = inTransaction(run("insert into users values (2)"))
        assert.deepStrictEqual(
          yield* removedBy(Effect.all([run("insert into users values (1)"), kept, undone])),
          [1, 2]
        )
        assert.deepStrictEqual(yield* removedBy(run("update users set id = id + 2")), [1, 2, 3, 4])
        assert.deepStrictEqual(yield* removedBy(run("select from users")), [])
        assert.deepStrictEqual(yield* removedBy(run("truncate users")), [3, 4])
        yield* drained
      }).pipe(isolated({ pool: { maxConnections: 1 } }))
    )

    it.effect("is served by each layer in turn, which deletes the applied records before it ends", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, run(Outbox.migration([ofUsers()]))])
        for (const id of [1, 3]) {
          const polled = yield* Latch.make()
          // No sleep ends on this clock, so the layer stays in the pause after its first deletion.
          const clock = Clocks.make({
            wall: Date.now,
            monotonic: () => 0n,
            sleep: (time) =>
              Effect.andThen(Duration.toMillis(time) === 3_600_000 ? polled.open : Effect.void, Effect.never)
          })
          yield* Effect.gen(function* () {
            yield* Effect.provideService(Layer.build(Outbox.layer([ofUsers()], noPolls)), Clock.Clock, clock)
            yield* polled.await
            assert.deepStrictEqual(yield* removedBy(run(`insert into users values (${id})`)), [id])
            yield* drained
            assert.deepStrictEqual(yield* removedBy(run(`insert into users values (${id + 1})`)), [id + 1])
          }).pipe(Effect.scoped)
          assert.strictEqual(yield* count(), 0)
        }
      }).pipe(isolated())
    )

    it.effect("fails if the query for its records is cancelled, since its commit would roll back", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, start([ofUsers()], noPolls)])
        yield* run(`create function txid_current_if_assigned() returns bigint language sql
          as 'select 0::bigint from pg_cancel_backend(pg_backend_pid()), pg_sleep(3600)'`)
        const write = run("insert into users values (1)", "set local search_path = public, pg_catalog")
        assert.strictEqual((yield* Effect.flip(inTransaction(write)))._tag, "SqlError")
        assert.strictEqual(yield* count("true", "users"), 0)
      }).pipe(isolated())
    )

    it.effect("ends as without the outbox if its body has ignored an error", () =>
      Effect.gen(function* () {
        const outcome = Effect.map(Effect.exit(inTransaction(Effect.ignore(run("select 1 / 0")))), ({ _tag }) => _tag)
        const before = yield* outcome
        yield* Effect.all([track, start([ofUsers()], noPolls)])
        assert.strictEqual(yield* outcome, before)
      }).pipe(isolated())
    )

    it.effect("does so for a large statement, for many small ones, and for the writes after them", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, start([ofUsers(), ofUsers("again")], noPolls)])
        const large = run("insert into users select generate_series(1, 2500)", "insert into users values (2501)")
        assert.deepStrictEqual(yield* removedBy(large, [1, 1200, 2501, 2502]), [1, 1200, 2501])
        const many = run("do $$ begin for n in 1..1200 loop delete from users where id = n; end loop; end $$")
        assert.deepStrictEqual(yield* removedBy(many, [1, 1200, 1201]), [1, 1200])
        yield* drained
      }).pipe(isolated())
    )

    it.effect("loses no invalidation to a `RESET ALL`: the poll applies the remaining records", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, fill(users, [1, 2])])
        const writes = run("insert into users values (1)", "reset all", "insert into users values (2)")
        yield* Effect.scoped(Effect.all([start([ofUsers()], noPolls), inTransaction(writes)]))
        yield* Effect.all([start([ofUsers()]), drained])
        assert.isEmpty(yield* cached(users, [1, 2]))
      }).pipe(isolated())
    )

    it.effect("expires the tags of all layers, for one more query", () =>
      Effect.gen(function* () {
        const lists = GhostDB.forSchema(Schema.String, { prefix: "list:", expiry: "exact" })
        const all = Outbox.rule({ name: 'a "b" \\ 100%', table: "users", tags: () => ["all"] })
        yield* Effect.all([track, start([ofUsers()], noPolls), start([all], { ...noPolls, schema: "Other" })])
        yield* lists.put("all", "old", { tags: ["all"] })
        const sql = yield* SqlClient.SqlClient
        const plain = sql.withoutTransforms()
        let queries = 0
        const unsafe: typeof plain.unsafe = (...args) => {
          queries++
          return plain.unsafe(...args)
        }
        Object.assign(sql, { withoutTransforms: () => ({ unsafe }) })
        assert.deepStrictEqual(yield* removedBy(sql`insert into users values (1)`), [1])
        assert.deepStrictEqual([yield* cached(lists, ["all"]), queries], [[], 1])
      }).pipe(isolated())
    )

    it.effect("commits while the cache is down, and leaves its records", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, start([ofUsers("down")], noPolls), becomesHealthy("down"), fill(users, [1])])
        const heal = yield* outage
        yield* inTransaction(run("insert into users values (1)"))
        assert.strictEqual(yield* count(), 1)
        yield* Effect.all([heal, start([ofUsers("down")]), drained])
        assert.isEmpty(yield* cached(users, [1]))
      }).pipe(isolated())
    )

    it.effect("leaves the rows of a record that one of two nodes has missed, and so does the poll", () =>
      Effect.gen(function* () {
        const cluster = yield* TestCluster
        const ids = Array.from({ length: 20 }, (_, id) => id)
        yield* Effect.all([track, start([ofUsers("partly")], noPolls), isStarted, fill(users, ids)])
        yield* cluster.inject(cluster.nodes[0]!, "refuse")
        yield* inTransaction(run("insert into users select generate_series(0, 19)"))
        yield* until(Effect.map(noted(), (rows) => rows < ids.length))
        assert.isAbove(yield* noted(), 0)
        yield* Effect.all([cluster.heal(), start([ofUsers("partly")]), drained])
        assert.isEmpty(yield* Effect.provideService(cached(users, ids), GhostDB, yield* cluster.client()))
      }).pipe(isolated({ cluster: { nodes: 2, client: { failover: "none" } } }))
    )

    it.effect("leaves the row of a record that its rule rejects, and applies the others", () =>
      Effect.gen(function* () {
        const columns = { id: Schema.NumberFromString, name: Schema.Literal("a") }
        const rule = Outbox.rule({ name: "picky", table: "users", columns, store: users, keys: ({ id }) => [id] })
        yield* Effect.all([track, start([rule], noPolls), isStarted])
        assert.deepStrictEqual(yield* removedBy(run("insert into users values (1, 'a'), (2, 'x'), (3, 'a')")), [1, 3])
        yield* until(Effect.map(noted(), (rows) => rows < 3))
        assert.strictEqual(yield* noted(), 1)
      }).pipe(isolated())
    )

    it.effect("commits and removes its entries although the outbox's table is gone", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, start([ofUsers()], noPolls), run(`drop table ${notes}`)])
        assert.deepStrictEqual(
          yield* removedBy(run("insert into users values (1)", "insert into users values (2)")),
          [1, 2]
        )
        yield* run("drop schema ghostdb cascade")
        yield* inTransaction(run("insert into users values (3)"))
        assert.strictEqual(yield* count("true", "users"), 3)
      }).pipe(isolated())
    )

    it.effect("leaves its records for a replica", () =>
      Effect.gen(function* () {
        const replica = yield* session()
        // The replica's only connection is busy, so it never tells that it has a record.
        yield* Effect.scoped(
          Effect.gen(function* () {
            yield* replica.sql.reserve
            yield* Effect.all([track, start([ofUsers()], { ...noPolls, replicas: [replica.sql] })])
            assert.deepStrictEqual(yield* removedBy(run("insert into users values (1)")), [1])
          })
        )
        assert.strictEqual(yield* count(), 1)
      }).pipe(isolated())
    )

    it.effect("does not conflict with another under SERIALIZABLE", () =>
      Effect.gen(function* () {
        yield* Effect.all([track, start([ofUsers()], noPolls)])
        const serializable = "set transaction isolation level serializable"
        const [wrote, ended] = [yield* Latch.make(), yield* Latch.make()]
        const slow = Effect.all([run(serializable, "insert into users values (1)"), wrote.open, ended.await])
        const first = yield* Effect.forkChild(inTransaction(Effect.andThen(slow, run("insert into users values (3)"))))
        yield* Effect.all([wrote.await, inTransaction(run(serializable, "insert into users values (2)")), ended.open])
        yield* Fiber.join(first)
        assert.strictEqual(yield* value("select count(*) from users"), "3")
      }).pipe(isolated())
    )
  })
)
