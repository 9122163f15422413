/** Whatever an administrator does, the outbox makes no write fail, wait or abort, and it does not stop silently. */
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import {
  becomesHealthy,
  cached,
  connect,
  count,
  drained,
  fill,
  hasSessions,
  invalidatedBy,
  isolated,
  leaveOpen,
  messagesOf,
  noted,
  notes,
  ofUsers,
  run,
  Server,
  serverLayer,
  session,
  start,
  startLogged,
  users,
  value,
  withQuickChecks
} from "../support.ts"
import { growLimits } from "../timeLimits.ts"

const oneSession = { pool: { maxConnections: 1 } }

/** A second database with the same table and outbox. */
const twin = Effect.gen(function* () {
  const name = `${yield* value("current_database()")}_twin`
  yield* run(`create database ${name}`)
  const sql = yield* connect(yield* Server, name)
  const on = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provideService(effect, SqlClient.SqlClient, sql)
  yield* on(run("create table users (id int primary key, name text, team text)", Outbox.migration([ofUsers()])))
  return { name, on }
})

const urlOf = (database: string) => Effect.map(Server, ({ url }) => url.replace(/postgres$/, database))

const damages = {
  "its table is dropped": `drop table ${notes}`,
  "a column of its table is dropped": `alter table ${notes} drop data cascade`,
  "its table refuses rows": `alter table ${notes} add check (false) not valid`,
  "its schema is dropped": "drop schema ghostdb cascade",
  "the rule's column is renamed": "alter table users rename id to number",
  "a trigger is disabled": "alter table users disable trigger user"
}

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a writer", (it) => {
    it.effect("goes on when the outbox is damaged or locked, and the layer raises the alarm", () =>
      Effect.gen(function* () {
        // A check follows a poll, and a poll of the locked table ends only by its time limit.
        yield* growLimits("query")
        yield* Effect.forEach(
          [...Object.entries(damages), ["its table is locked", undefined] as const],
          ([name, damage]) =>
            Effect.gen(function* () {
              const logs = yield* withQuickChecks(startLogged([ofUsers(name)]))
              yield* Effect.all([run("insert into users values (1)"), becomesHealthy(name)])
              yield* damage === undefined ? leaveOpen(`lock ${notes}`) : run(damage)
              yield* (yield* SqlClient.SqlClient).withTransaction(
                run(
                  "update users set name = 'Ada'",
                  "insert into users select generate_series(2, 1500)",
                  "truncate users"
                )
              )
              yield* Effect.all([becomesHealthy(name, false), logs(/are not recorded|failed to record a change/)])
            }).pipe(isolated()),
          { concurrency: "unbounded" }
        )
      }).pipe(Effect.scoped)
    )

    it.effect("keeps its outbox when a tool drops the tables of `public` that it does not know", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()])
        assert.strictEqual(
          yield* count("relnamespace = 'public'::regnamespace and relname not like 'users%'", "pg_class"),
          0
        )
        assert.strictEqual(yield* count("pronamespace = 'public'::regnamespace", "pg_proc"), 0)
      }).pipe(isolated())
    )

    it.effect("is recorded again once the migration has replaced a table that was dropped", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()])
        yield* run(`drop table ${notes}`, "insert into users values (1)", Outbox.migration([ofUsers()]))
        assert.deepStrictEqual(yield* invalidatedBy("delete from users"), [1])
      }).pipe(isolated())
    )

    it.effect("is recorded after the type of a column has changed, on a connection that has written before", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()])
        const writes = Effect.gen(function* () {
          for (const role of ["origin", "replica"]) {
            const as = `set local session_replication_role = ${role}`
            assert.deepStrictEqual(yield* invalidatedBy(as, "insert into users values (1)"), [1])
            assert.deepStrictEqual(yield* invalidatedBy(as, "update users set id = 2"), [1, 2])
            assert.deepStrictEqual(yield* invalidatedBy(as, "delete from users"), [2])
          }
        })
        yield* Effect.all([writes, (yield* session())(run("alter table users alter id type bigint")), writes])
      }).pipe(isolated(oneSession))
    )

    it.effect("goes on with a value that has no text", () =>
      Effect.gen(function* () {
        yield* run("alter table users add profile json")
        const rule = Outbox.rule({ name: "json", table: "users", columns: { profile: Schema.String }, tags: () => [] })
        yield* run(Outbox.migration([rule]), `insert into users (id, profile) values (1, '"\\u0000"')`)
        yield* (yield* startLogged([rule]))(/failed to record a change/)
        yield* becomesHealthy("json", false)
      }).pipe(isolated())
    )

    it.effect("writes the same record whatever its session's output settings, such as datestyle", () =>
      Effect.gen(function* () {
        yield* run("create table odd (days daterange, span interval, bytes bytea, part float8)")
        const columns = { days: Schema.String, span: Schema.String, bytes: Schema.String, part: Schema.String }
        yield* run(Outbox.migration([Outbox.rule({ name: "odd", table: "odd", columns, tags: () => [] })]))
        const insert = "insert into odd values ('[2024-01-02,2024-01-03)', '1 day 2 hours', 'a', 0.123456789)"
        yield* run(insert, "set datestyle = German", "set intervalstyle = iso_8601", "set bytea_output = escape")
        yield* run("set extra_float_digits = -10", insert)
        assert.deepStrictEqual([yield* count(), yield* value(`select count(distinct data) from ${notes}`)], [2, "1"])
      }).pipe(isolated(oneSession))
    )

    it.effect("keeps its `lastval()`, and spends one subtransaction however much it writes", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers()]), "create sequence ids start 70")
        const before = Number(yield* value("txid_current()"))
        yield* run("do $$ begin for n in 1..200 loop insert into users values (nextval('ids')); end loop; end $$")
        assert.strictEqual(yield* value("lastval()"), "269")
        assert.isBelow(Number(yield* value("txid_current()")) - before, 64)
        assert.strictEqual(yield* count(), 200)
      }).pipe(isolated(oneSession))
    )

    it.effect("does not wait for the commit of another", () =>
      Effect.gen(function* () {
        // This commit waits for a standby that never comes, and would hold the lock of `NOTIFY` meanwhile.
        const server = yield* Postgres.startCopy({ synchronous_standby_names: "nobody", synchronous_commit: "local" })
        const sql = yield* connect(server, "postgres")
        yield* Effect.gen(function* () {
          yield* run("create table users (id int)", Outbox.migration([ofUsers()]))
          const slow = yield* session(server)
          const commit = yield* Effect.forkChild(
            slow(run("set synchronous_commit = on", "insert into users values (1)"))
          )
          yield* hasSessions("wait_event = 'SyncRep'")
          yield* run("insert into users values (2)")
          yield* run("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
          yield* Fiber.join(commit)
        }).pipe(Effect.provideService(SqlClient.SqlClient, sql))
      }).pipe(Effect.scoped)
    )

    it.effect("is not aborted by the polls where SERIALIZABLE is the default", () =>
      Effect.gen(function* () {
        yield* run("create table prices as select 1 as price")
        yield* run(
          `alter database ${yield* value("current_database()")} set default_transaction_isolation = serializable`
        )
        const [drainer, buyer] = [yield* session(), yield* session()]
        yield* drainer(start([ofUsers()]))
        // The order reads a price that changes meanwhile, so it comes first. A poll that saw the change would come last.
        const seller = yield* session()
        const change = run("update prices set price = 2", "insert into users values (2)")
        const [read, changed] = [yield* Latch.make(), yield* Latch.make()]
        const order = Effect.all([
          run("select from prices"),
          read.open,
          changed.await,
          run("insert into users values (1)")
        ])
        const ordering = yield* Effect.forkChild(buyer(buyer.sql.withTransaction(order)))
        yield* Effect.all([read.await, seller(change), drained, changed.open, Fiber.join(ordering)])
      }).pipe(isolated())
    )

    for (const [what, open, definition, request] of [
      [
        "the migration",
        "insert into users values (1)",
        Outbox.migration([ofUsers("next")]),
        "insert into users values (2)"
      ],
      ["the removal", "select from users", Outbox.removal("users"), "select from users"]
    ] as const) {
      it.effect(`is not held up by ${what} while that waits for an open transaction`, () =>
        Effect.gen(function* () {
          yield* run(Outbox.migration([ofUsers()]))
          const commit = yield* leaveOpen(open)
          yield* run(Outbox.migration([ofUsers()]))
          const deploy = yield* Effect.forkChild(run(definition))
          yield* hasSessions("wait_event_type = 'Lock'")
          yield* Effect.all([run(request), commit, Fiber.join(deploy)])
        }).pipe(isolated())
      )
    }

    it.effect("gets one set of triggers from migrations that run together under REPEATABLE READ", () =>
      Effect.gen(function* () {
        const isolation = "set transaction isolation level repeatable read"
        const commit = yield* leaveOpen(isolation, Outbox.migration([ofUsers()]))
        const sql = yield* SqlClient.SqlClient
        const second = yield* Effect.forkChild(sql.withTransaction(run(isolation, Outbox.migration([ofUsers()]))))
        yield* Effect.all([hasSessions("wait_event = 'advisory'"), commit, Fiber.join(second)])
        yield* run("insert into users values (1)")
        assert.strictEqual(yield* count(), 1)
      }).pipe(isolated())
    )

    it.effect("adds and attaches partitions to its table after an administrator's migration", () =>
      Effect.gen(function* () {
        yield* run("create role partitioner", "grant create on schema public to partitioner", "drop table users")
        const asOwner = "set local role partitioner"
        const sql = yield* SqlClient.SqlClient
        yield* sql.withTransaction(run(asOwner, "create table users (id int) partition by list (id)"))
        yield* start([ofUsers()])
        const add = ["create table one partition of users for values in (1)", "insert into one values (1)"]
        assert.deepStrictEqual(yield* invalidatedBy(asOwner, ...add), [1])
        const attach = ["create table two (id int)", "alter table users attach partition two for values in (2)"]
        assert.deepStrictEqual(yield* invalidatedBy(asOwner, ...attach, "insert into two values (2)"), [2])
        yield* start([ofUsers()])
        assert.deepStrictEqual(yield* invalidatedBy(asOwner, "delete from two", "delete from users"), [1, 2])
      }).pipe(isolated())
    )

    it.effect("installs the outbox in `public` if it may make no schema, and drains with the rights of the guide", () =>
      Effect.gen(function* () {
        yield* run("create role modest", "create role drainer", "grant create on schema public to modest")
        yield* run("drop table users", "set role modest", "create table users (id int) partition by list (id)")
        yield* run("create table rest partition of users default", Outbox.migration([ofUsers()]))
        yield* run("grant select, update, delete on public.ghostdb_outbox to drainer")
        yield* Effect.all([fill(users, [1]), run("insert into users values (1)", "set role drainer")])
        yield* Layer.build(Outbox.layer([ofUsers()]))
        yield* until(Effect.map(count("true", "public.ghostdb_outbox"), (left) => left === 0))
        assert.isEmpty(yield* cached(users, [1]))
      }).pipe(isolated(oneSession))
    )

    it.effect("has a generated column recorded, unless it is virtual, which the migration refuses", () =>
      Effect.gen(function* () {
        const of = (column: string) =>
          Outbox.rule({
            name: column,
            table: "users",
            columns: { [column]: Schema.NumberFromString },
            store: users,
            keys: (row) => [row[column]!]
          })
        yield* run("alter table users add stored int generated always as (id + 1) stored")
        yield* start([of("stored")])
        assert.deepStrictEqual(yield* invalidatedBy("insert into users values (1)"), [2])
        const hasVirtual = Number(yield* value("current_setting('server_version_num')")) >= 180000
        const virtual = run(
          "alter table users add virtual int generated always as (id + 2)",
          Outbox.migration([of("virtual")])
        )
        assert.match(messagesOf(yield* Effect.flip(virtual)), hasVirtual ? /names the virtual column/ : /syntax error/)
      }).pipe(isolated())
    )

    it.effect("is replicated with all tables to a database that has the outbox too, and is recorded there", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers()]), "insert into users values (1)")
        const { name, on } = yield* twin
        yield* run("create publication everything for all tables")
        yield* run(`select pg_create_logical_replication_slot('${name}', 'pgoutput')::text`)
        const source = yield* urlOf(yield* value("current_database()"))
        yield* on(
          run(`create subscription ${name} connection '${source}' publication everything with (create_slot = false)`)
        )
        yield* Effect.addFinalizer(() => Effect.orDie(on(run(`drop subscription ${name}`))))
        const arrives = (where: string, table: string, rows: number) =>
          until(Effect.map(on(count(where, table)), (found) => found === rows))
        yield* arrives("srsubstate in ('s', 'r')", "pg_subscription_rel", 2)
        yield* run("insert into users values (2)", "update users set name = 'new'")
        yield* arrives("name = 'new'", "users", 2)
        // Each side has recorded each change, and the source's drain reaches the copies of its records.
        assert.strictEqual(yield* on(noted()), 8)
        yield* Effect.all([start([ofUsers()]), arrives("true", notes, 4)])
        // This is how `pg_restore --disable-triggers` ends. The triggers then ignore what the subscription writes.
        yield* on(run("alter table users enable trigger user"))
        const subscriber = Effect.scoped(on(Layer.build(Outbox.layer([ofUsers()]))))
        assert.strictEqual((yield* Effect.flip(subscriber))._tag, "NotMigrated")
        yield* Effect.all([on(run(Outbox.migration([ofUsers()]))), subscriber])
      }).pipe(isolated())
    )

    it.effect("goes on after a dump's data was restored, records included", () =>
      Effect.gen(function* () {
        yield* run(Outbox.migration([ofUsers()]), "insert into users values (1)", "insert into users values (2)")
        // These have ids from the sequence, as those of 0.2.0 have.
        const fromSequence = `insert into ${notes} (rule, data) values ('users', '{"id": "4"}')`
        const { name, on } = yield* twin
        yield* Effect.all([run(fromSequence), on(run(fromSequence))])
        const file = join(tmpdir(), `${name}-${(yield* Server).port}.dump`)
        yield* Postgres.client(
          "pg_dump",
          "--data-only",
          "-Fc",
          "-f",
          file,
          yield* urlOf(yield* value("current_database()"))
        )
        yield* Postgres.client("pg_restore", "--exit-on-error", "-d", yield* urlOf(name), file)
        yield* on(run("insert into users values (3)"))
        assert.strictEqual(yield* on(noted()), 7)
        yield* Effect.all([fill(users, [1, 2, 3, 4]), on(start([ofUsers()])), on(drained)])
        assert.isEmpty(yield* cached(users, [1, 2, 3, 4]))
      }).pipe(isolated())
    )
  })
)
