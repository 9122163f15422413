/** A row that moves to another partition invalidates its readers, and other bulk writes there still make few records. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { members, role, warm } from "../../outbox/roles.ts"
import {
  count,
  inTransaction,
  invalidatedBy,
  isolated,
  isStarted,
  notes,
  ofUsers,
  run,
  serverLayer,
  start,
  value
} from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"

const partitioned = run(
  "drop table users",
  "create table teams (id int primary key)",
  "insert into teams values (1), (2), (3), (4)",
  "create table users (id int references teams on update cascade, n int, unique (id)) partition by range (id)",
  "create table low partition of users for values from (minvalue) to (3) partition by range (id)",
  "create table lowest partition of low for values from (minvalue) to (2)",
  "create table middle partition of low default",
  "create table high partition of users default"
)

/** `MERGE`, and statement triggers on partitioned tables, came with PostgreSQL 15. */
const hasMerge = Effect.map(value("current_setting('server_version_num')"), (version) => Number(version) >= 150_000)

const merge = (actions: string, table = "users") =>
  `merge into ${table} using (values (1), (4)) as given (id) on ${table}.id = given.id ${actions}`

const move = "when matched and given.id = 1 then update set id = 3"

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a row that moves to another partition", (it) => {
    it.effect("is recorded as it was and as it is, whichever statement moves it", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(partitioned, start([ofUsers()]))
        yield* run(
          `create function moved() returns int language plpgsql as $$ begin execute '${merge(move)}'; return 1; end $$`
        )
        const always = {
          "update users set id = 3": [1, 3],
          "insert into users values (1), (4) on conflict (id) do update set n = 1": [1, 4],
          "delete from teams where id = 3; update teams set id = 3 where id = 1; insert into teams values (1)": [1, 3]
        }
        const byMerge = {
          [merge(move)]: [1, 3],
          [merge(`${move} when not matched then insert values (4)`)]: [1, 3, 4],
          [merge(`${move} when matched then delete`)]: [1, 3],
          [merge(`${move} when matched then delete when not matched then insert values (4)`)]: [1, 3, 4],
          [merge("when matched then update set id = 2", "low")]: [1, 2],
          [`do $$ begin update users set n = 1 where false; ${merge(move)}; end $$`]: [1, 3],
          "insert into users values (2); update users set n = moved() where id = 2": [1, 2, 3]
        }
        for (const [text, ids] of Object.entries({ ...always, ...((yield* hasMerge) ? byMerge : {}) })) {
          yield* invalidatedBy("delete from users", "insert into users values (1)")
          const statements = text.startsWith("do ") ? [text] : text.split("; ")
          assert.deepStrictEqual(yield* invalidatedBy(...statements), ids, text)
        }
      }).pipe(isolated())
    )

    it.effect("invalidates the readers of a declared table, also in a partition that was made later", () =>
      Effect.gen(function* () {
        yield* run(
          "create table members (id int, role text) partition by list (role)",
          "create table admins partition of members for values in ('admin')",
          "create table readers partition of members for values in ('reader')",
          "insert into members values (7, 'admin')",
          Outbox.migration([members]),
          "create table others partition of members default"
        )
        yield* Layer.build(Outbox.layer([members]))
        for (const to of ["reader", "guest", "admin"]) {
          yield* warm
          const merged = `merge into members using (values (7)) as given (id) on members.id = given.id when matched then update set role = '${to}'`
          yield* run((yield* hasMerge) ? merged : `update members set role = '${to}'`)
          yield* Outbox.awaitApplied
          assert.strictEqual(yield* role, to)
        }
      }).pipe(isolated())
    )

    it.effect("is warned of while the triggers for it are missing, unless writers could not run them", () =>
      Effect.gen(function* () {
        const { layer, lines } = recorder()
        const warnings = Effect.scoped(Effect.andThen(Layer.build(Outbox.layer([ofUsers()])), isStarted)).pipe(
          Effect.provide(layer),
          Effect.map(() => lines.splice(0).filter(({ text }) => text.includes("has installed triggers")).length)
        )
        const after = (...statements: ReadonlyArray<string>) => Effect.andThen(run(...statements), warnings)
        const migration = Outbox.migration([ofUsers()])
        yield* partitioned
        assert.strictEqual(yield* after(migration), 0)
        assert.strictEqual(
          yield* after("drop trigger if exists ghostdb_on_merge_users on users"),
          (yield* hasMerge) ? 1 : 0
        )
        assert.strictEqual(yield* after("revoke execute on function current_query() from public", migration), 0)
        yield* run("create role mover", "grant all on users to mover")
        yield* inTransaction(run("set local role mover", "update users set n = 1"))
      }).pipe(isolated())
    )

    it.effect("leaves other bulk writes with their packed records, and a second migration with nothing to do", () =>
      Effect.gen(function* () {
        yield* Effect.andThen(
          partitioned,
          run("insert into teams select generate_series(5, 200)", Outbox.migration([ofUsers()]))
        )
        const triggers = value("select string_agg(oid || ':' || xmin, ' ' order by oid) from pg_trigger")
        const before = yield* triggers
        yield* run(Outbox.migration([ofUsers()]))
        assert.strictEqual(yield* triggers, before)
        // Older versions have a record for each row of a partitioned table.
        if (!(yield* hasMerge)) return
        const writes = {
          "insert into users select generate_series(3, 50)": 1,
          "insert into users select generate_series(3, 100) on conflict (id) do update set n = 1": 2,
          "merge into users using teams on users.id = teams.id when matched then update set n = 2 when not matched then insert values (teams.id)": 2,
          "delete from users where id < 3": 1,
          "update users set id = id - 100 where id in (101, 102)": 1
        }
        for (const [text, expected] of Object.entries(writes)) {
          yield* run(`delete from ${notes}`, text)
          assert.strictEqual(yield* count(), expected, text)
        }
      }).pipe(isolated())
    )
  })
)
