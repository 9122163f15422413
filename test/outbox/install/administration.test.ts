/** The outbox with inheritance, tables that become partitions, row-level security and locks. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import { isInstalled } from "../../support/postgres.ts"
import {
  count,
  drained,
  hasLost,
  invalidatedBy,
  isolated,
  leaveOpen,
  noted,
  notes,
  ofUsers,
  run,
  serverLayer,
  start,
  value
} from "../support.ts"

const oneSession = { pool: { maxConnections: 1 } }

const startOnly = Effect.scoped(Layer.build(Outbox.layer([ofUsers()])))

/** Makes a role that owns the table `users`, and sees only the rows that the condition allows. */
const ownUnderPolicy = (role: string, condition: string) =>
  Effect.flatMap(value("current_database()"), (database) =>
    run(
      `create role ${role}`,
      `grant create on database ${database} to ${role}`,
      `alter table users owner to ${role}`,
      "insert into users (id, team) values (1, 'red'), (2, 'blue')",
      "alter table users enable row level security, force row level security",
      `create policy teams on users using (${condition})`,
      `set role ${role}`
    )
  )

describe.skipIf(!isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox", (it) => {
    it.effect("records the rows of tables that inherit from the rule's, and misses no new child in silence", () =>
      Effect.gen(function* () {
        yield* run("create table admins (level int) inherits (users)", "insert into admins (id) values (1)")
        yield* start([ofUsers()])
        assert.deepStrictEqual(yield* invalidatedBy("update users set name = 'Ada'"), [1])
        yield* run("create table owners () inherits (admins)")
        assert.strictEqual((yield* Effect.flip(startOnly))._tag, "NotMigrated")
        yield* Effect.all([run(Outbox.migration([ofUsers()])), startOnly])
        assert.deepStrictEqual(yield* invalidatedBy("insert into owners (id) values (2)"), [2])
        assert.deepStrictEqual(yield* invalidatedBy("truncate owners"), [2])
      }).pipe(isolated())
    )

    it.effect("follows a table that becomes the first partition of its successor", () =>
      Effect.gen(function* () {
        yield* start([ofUsers()])
        yield* run(
          // PostgreSQL 12 attaches no table that has triggers with transition tables, as the guide says.
          `do $$ declare name name; begin
             for name in select tgname from pg_trigger
               where tgrelid = 'users'::regclass and coalesce(tgoldtable, tgnewtable) is not null
                 and current_setting('server_version_num')::int < 130000
             loop execute format('drop trigger %I on users', name); end loop;
           end $$`,
          "alter table users rename to early",
          "create table users (like early) partition by range (id)",
          "alter table users attach partition early for values from (1) to (3)",
          Outbox.migration([ofUsers()]),
          "create table late partition of users for values from (3) to (5)"
        )
        yield* Effect.all([startOnly, drained])
        const inserts = ["insert into early values (1, '')", "insert into late values (3, '')"]
        assert.deepStrictEqual(yield* invalidatedBy(...inserts), [1, 3])
      }).pipe(isolated())
    )

    it.effect("checks its triggers without a lock on partitions, which could deadlock with their writer", () =>
      Effect.gen(function* () {
        yield* run("drop table users", "create table users (id int) partition by list (id)")
        yield* run("create table one partition of users for values in (1)", Outbox.migration([ofUsers()]))
        const commit = yield* leaveOpen("truncate one")
        yield* Effect.ensuring(startOnly, Effect.orDie(commit))
      }).pipe(isolated())
    )

    it.effect("is installed on a table whose policy needs a setting that the migration lacks", () =>
      Effect.gen(function* () {
        yield* ownUnderPolicy("tenants", "team = current_setting('app.team')")
        yield* run(Outbox.migration([ofUsers()]), "set app.team = 'red'", "update users set name = 'Ada'")
        assert.strictEqual(yield* noted(), 1)
      }).pipe(isolated(oneSession))
    )

    it.effect("reports a loss when a policy may hide rows that TRUNCATE removes", () =>
      Effect.gen(function* () {
        yield* ownUnderPolicy("reds", "team = 'red'")
        yield* run(Outbox.migration([ofUsers()]), "update users set name = 'Ada'")
        assert.isFalse(yield* hasLost)
        yield* run("truncate users")
        assert.deepStrictEqual([yield* noted(), yield* hasLost], [2, true])
      }).pipe(isolated(oneSession))
    )

    it.effect("lets a transaction wait for its locked table once, and not for each row", () =>
      Effect.gen(function* () {
        yield* run("create table admins () inherits (users)", Outbox.migration([ofUsers()]))
        const commit = yield* leaveOpen(`lock ${notes}`)
        // A wait for each of these rows would take eight minutes.
        const insert = run("set local statement_timeout = '2min'", "insert into users select generate_series(1, 2000)")
        yield* Effect.ensuring((yield* SqlClient.SqlClient).withTransaction(insert), Effect.orDie(commit))
        assert.deepStrictEqual([yield* count("true", "users"), yield* hasLost], [2000, true])
      }).pipe(isolated())
    )
  })
)
