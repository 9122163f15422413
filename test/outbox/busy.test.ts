/** The triggers and the layer among stalls, large transactions and conflicts, and on a database that is idle. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Duration, Effect, Fiber, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Clocks from "../support/Clocks.ts"
import * as Postgres from "../support/postgres.ts"
import { until } from "../support/until.ts"
import {
  becomesHealthy,
  connect,
  hasLost,
  hasSessions,
  inTransaction,
  isolated,
  leaveOpen,
  messagesOf,
  metric,
  noPolls,
  noted,
  notes,
  ofUsers,
  run,
  Server,
  serverLayer,
  session,
  start,
  value
} from "./support.ts"

/** Whether a transaction of these statements has more subtransactions than a snapshot can list. */
const overflows = (...statements: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const commit = yield* leaveOpen(...statements)
    yield* value("txid_current()")
    const snapshot = yield* value("pg_read_file('pg_snapshots/' || pg_export_snapshot())")
    return yield* Effect.as(commit, snapshot.includes("sof:1"))
  })

/** A clock that runs by itself, and can skip ahead. */
const skipping = Effect.map(Clock.Clock, (real) => {
  const sleepers = new Set<{ readonly end: number; readonly wake: () => void }>()
  let skipped = 0
  const now = () => performance.now() + skipped
  const sleep = (duration: Duration.Duration) =>
    Effect.callback<void>((resume) => {
      const sleeper = { end: now() + Duration.toMillis(duration), wake: () => resume(Effect.void) }
      sleepers.add(sleeper)
    })
  const skip = (millis: number) =>
    Effect.sync(() => {
      skipped += millis
      for (const sleeper of [...sleepers]) if (sleeper.end <= now() && sleepers.delete(sleeper)) sleeper.wake()
    })
  const monotonic = () => BigInt(Math.round(now() * 1e6))
  return {
    skip,
    clock: Clocks.make({ wall: now, monotonic, sleep: (time) => Effect.race(real.sleep(time), sleep(time)) })
  }
})

/** The test's SQL client, and the texts of the outbox's queries whose connections are back in the pool. */
const observedClient = Effect.map(SqlClient.SqlClient, (sql) => {
  const answered: Array<string> = []
  const reserve = Effect.gen(function* () {
    const texts: Array<string> = []
    yield* Effect.addFinalizer(() => Effect.sync(() => setImmediate(() => answered.push(...texts))))
    const connection = yield* sql.reserve
    return {
      executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
        texts.push(text)
        return connection.executeUnprepared(text, parameters, undefined)
      }
    }
  })
  return { answered, client: { ...sql, reserve } as never }
})

const serializable = "set transaction isolation level serializable"

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox on a busy database", (it) => {
    it.effect("fails no write and loses no record while another backend stalls for 0.6 seconds", () =>
      Effect.gen(function* () {
        // An advisory lock stands for the one by which a backend adds a page to the table: lock_timeout applies to both.
        yield* run(
          Outbox.migration([ofUsers()]),
          `create function stall() returns trigger language plpgsql as
           'begin perform pg_advisory_xact_lock_shared(1) from public.users where id > 0 limit 1; return null; end'`,
          `create trigger stall before insert on ${notes} execute function stall()`
        )
        const holder = yield* session()
        yield* holder(run("select pg_advisory_lock(1)::text"))
        const writers = [
          ["values (1)"],
          ["values (2), (3)"],
          ["select generate_series(1000, 2499)"],
          ["values (-1)", "values (4)"],
          ["values (-2)", "select generate_series(3000, 4499)"]
        ]
        const write = (rows: ReadonlyArray<string>) =>
          inTransaction(run("set local lock_timeout = 50", ...rows.map((some) => `insert into users ${some}`)))
        const writing = yield* Effect.forkChild(Effect.forEach(writers, write, { concurrency: "unbounded" }))
        // The stall ends 0.6 seconds after the first writer has met it, however slow this process is.
        yield* holder(
          run(`do $$ begin
            while not exists (select from pg_locks where locktype = 'advisory' and not granted) loop perform pg_sleep(0.01); end loop;
            perform pg_sleep(0.6), pg_advisory_unlock(1);
          end $$`)
        )
        yield* Fiber.join(writing)
        assert.deepStrictEqual([yield* noted(), yield* hasLost], [3006, false])
      }).pipe(isolated())
    )

    it.effect("overflows no snapshot by 70 large updates, or by truncating 70 partitions", () =>
      Effect.gen(function* () {
        const seventy = (statement: string) => `do $$ begin for n in 1..70 loop ${statement}; end loop; end $$`
        const parted = Outbox.rule({ name: "parted", table: "parted", tags: () => [] })
        yield* run(
          "create table parted (id int) partition by list (id)",
          seventy("execute format('create table p%s partition of parted for values in (%1$s)', n)"),
          "insert into parted select generate_series(1, 70)",
          "insert into users select generate_series(1, 501)",
          Outbox.migration([ofUsers(), parted])
        )
        assert.isFalse(yield* overflows(seventy("update users set name = n"), "truncate parted"))
        assert.deepStrictEqual([yield* noted("rule = 'users'"), yield* hasLost], [70 * 501, false])
        assert.isAtLeast(yield* noted("rule = 'parted'"), 70)
      }).pipe(isolated())
    )

    it.effect("fails no later statement of a transaction for a value that has no text", () =>
      Effect.gen(function* () {
        const rule = Outbox.rule({ name: "json", table: "users", columns: { profile: Schema.String }, tags: () => [] })
        const profile = `case when id = 3000 then '"\\u0000"' else '1' end::json`
        yield* run("alter table users add profile json", Outbox.migration([rule]))
        yield* inTransaction(
          run(
            "insert into users values (1)",
            `insert into users (id, profile) select id, ${profile} from generate_series(2, 3000) as id`,
            "truncate users",
            "insert into users values (1)"
          )
        )
        assert.deepStrictEqual([yield* noted(), yield* hasLost], [2, true])
      }).pipe(isolated())
    )

    it.effect("takes no subtransaction for each row that a subscriber writes for an ordinary owner", () =>
      Effect.gen(function* () {
        const [server, database] = [yield* Server, yield* value("current_database()")]
        yield* run(
          "create role subscriber",
          `create database ${database}_twin`,
          "create publication users for table users"
        )
        yield* run(`select pg_create_logical_replication_slot('${database}', 'pgoutput')::text`)
        const twin = yield* connect(server, `${database}_twin`)
        const on = Effect.provideService(SqlClient.SqlClient, twin)
        const source = server.url.replace(/postgres$/, database)
        yield* on(
          run("create table users (id int primary key, name text, team text)", "alter table users owner to subscriber")
        )
        yield* on(run(Outbox.migration([ofUsers()])))
        yield* on(
          run(
            `create subscription ${database} connection '${source}' publication users with (create_slot = false, copy_data = false)`
          )
        )
        yield* Effect.addFinalizer(() => Effect.orDie(on(run(`drop subscription ${database}`))))
        yield* run("insert into users select generate_series(1, 200)")
        yield* until(Effect.map(on(noted()), (rows) => rows === 200))
        assert.strictEqual(yield* on(value(`select count(distinct xmin::text) from ${notes}`)), "2")
      }).pipe(isolated())
    )

    it.effect("counts no loss for a transaction that SERIALIZABLE aborts anyway", () =>
      Effect.gen(function* () {
        yield* run("insert into users select generate_series(1, 2000)", Outbox.migration([ofUsers()]))
        for (const rows of ["id = 2", "id > 1"]) {
          const reads = [serializable, "select count(*) from users where team is null"]
          const commit = yield* leaveOpen(
            ...reads,
            "update users set name = 'a' where id = 1",
            "select pg_advisory_xact_lock(1)::text"
          )
          // The lock holds the second transaction between its write and its trigger, while the first dooms it.
          const update = `with changed as (update users set name = 'b' where ${rows} returning 1)
            select pg_advisory_xact_lock(least(count(*), 1))::text from changed`
          const second = yield* Effect.forkChild(Effect.flip(inTransaction(run(...reads, update))))
          yield* Effect.all([hasSessions("wait_event = 'advisory'"), commit])
          assert.match(messagesOf(yield* Fiber.join(second)), /could not serialize/)
          assert.isFalse(yield* hasLost)
        }
      }).pipe(isolated())
    )

    it.effect("counts a record's lag from its commit, so that a long transaction raises no alarm", () =>
      Effect.gen(function* () {
        yield* Effect.all([start([ofUsers("long")]), Outbox.awaitApplied])
        // The lease keeps the record in sight.
        const age = `update ${notes} set noted = noted - interval '1 day', due = 'infinity'`
        yield* Effect.flatten(leaveOpen("insert into users values (1)", age))
        yield* until(Effect.map(metric("lag", "long"), (lag) => lag > 0.5))
        assert.isBelow(yield* metric("lag", "long"), 3600)
      }).pipe(isolated())
    )

    it.effect("asks an idle database nothing, stays healthy, and checks its triggers once it is used", () =>
      Effect.gen(function* () {
        const [{ clock, skip }, { answered, client }] = [yield* skipping, yield* observedClient]
        const hasAnswered = (part: string, times: number) =>
          until(Effect.sync(() => answered.filter((text) => text.includes(part)).length === times))
        yield* run(Outbox.migration([ofUsers("idle")]))
        yield* Layer.build(Outbox.layer([ofUsers("idle")], noPolls)).pipe(
          Effect.provideService(SqlClient.SqlClient, client),
          Effect.provideService(Clock.Clock, clock)
        )
        yield* Effect.all([hasAnswered("as snapshot", 1), skip(5000), hasAnswered("last_loss", 2)])
        const queries = answered.length
        for (let minutes = 0; minutes < 50; minutes += 10) yield* Effect.all([skip(600_000), run("select")])
        assert.deepStrictEqual([answered.length, yield* metric("healthy", "idle")], [queries, 1])
        yield* Effect.all([run("alter table users disable trigger user"), Outbox.awaitApplied])
        yield* becomesHealthy("idle", false)
      }).pipe(isolated())
    )
  })
)
