/** The migration gets its locks on a busy database, and aborts nobody. Each case would otherwise fail after a minute. */
import { assert, describe, layer } from "@effect/vitest"
import { Array as Arr, Effect, Fiber, Layer, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import {
  count,
  hasSessions,
  inTransaction,
  isolated,
  leaveOpen,
  ofUsers,
  run,
  Server,
  session,
  value
} from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"

const ruleOf = (table: string, column = "id") =>
  Outbox.rule({ name: table, table, columns: { [column]: Schema.String }, tags: () => [] })

const triggers = (table: string) => count(`tgrelid = '${table}'::regclass`, "pg_trigger")

/** Repeats a transaction in a session of its own, and gives the effect that ends that and tells of any error. */
const repeated = (statements: string) =>
  Effect.gen(function* () {
    const on = yield* session()
    const loop = `do $$ begin while (select not is_called from stop) loop ${statements}; commit; end loop; end $$`
    const fiber = yield* Effect.forkScoped(on(run(loop)))
    return Effect.andThen(run("select nextval('stop')"), Fiber.join(fiber))
  })

const slowVacuum = "with (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1)"

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(Layer.effect(Server, Postgres.startCopy({ autovacuum_naptime: "1" })), { excludeTestServices: true })(
    "the migration",
    (it) => {
      it.effect("passes an autovacuum, as an ordinary owner and in a transaction", () =>
        Effect.gen(function* () {
          yield* run("create role owner", `grant create on database ${yield* value("current_database()")} to owner`)
          yield* run(`create table orders (id int, note text) ${slowVacuum}`, "alter table orders owner to owner")
          // Between the two statements, PostgreSQL 12 could begin a mere ANALYZE, which would be as slow.
          yield* inTransaction(
            run("insert into orders select generate_series(1, 30000), repeat('x', 400)", "delete from orders")
          )
          yield* hasSessions("query like 'autovacuum: VACUUM%orders'")
          yield* inTransaction(run("set local role owner", Outbox.migration([ruleOf("orders")])))
          assert.strictEqual(yield* triggers("orders"), 5)
        }).pipe(isolated())
      )

      it.effect("commits each rule by itself, but none if one is wrong", () =>
        Effect.gen(function* () {
          yield* run("create table teams (id int)")
          yield* Effect.flip(run(Outbox.migration([ofUsers(), ruleOf("teams", "missing")])))
          assert.deepStrictEqual([yield* triggers("users"), yield* value("to_regnamespace('ghostdb')")], [0, null])
          const commit = yield* leaveOpen("insert into teams values (1)")
          const migration = yield* Effect.forkChild(run(Outbox.migration([ofUsers(), ruleOf("teams")])))
          yield* Effect.all([
            until(Effect.map(triggers("users"), (found) => found === 5)),
            commit,
            Fiber.join(migration)
          ])
          assert.strictEqual(yield* triggers("teams"), 5)
        }).pipe(isolated())
      )

      it.effect("in a transaction commits nothing, and lets a writer pass who takes the tables in another order", () =>
        Effect.gen(function* () {
          yield* run("create table teams (id int)", "create sequence stop")
          const stop = yield* repeated("insert into teams values (1); perform pg_sleep(0.02); delete from users")
          const migrate = run(Outbox.migration([ofUsers(), ruleOf("teams")]))
          const installed = yield* Effect.flip(
            inTransaction(Effect.flatMap(Effect.andThen(migrate, triggers("teams")), Effect.fail))
          )
          yield* stop
          assert.deepStrictEqual([installed, yield* triggers("users")], [5, 0])
        }).pipe(isolated())
      )

      it.effect("installs and removes a rule on a table that transactions of 0.4 seconds never leave free", () =>
        Effect.gen(function* () {
          yield* run("create sequence stop")
          const stops = yield* Effect.forEach([0.37, 0.4, 0.43, 0.46], (seconds) =>
            repeated(`delete from users; perform pg_sleep(${seconds})`)
          )
          yield* Effect.all([hasSessions("wait_event = 'PgSleep'"), run(Outbox.migration([ofUsers()]))])
          assert.strictEqual(yield* triggers("users"), 5)
          yield* Effect.all([run(Outbox.removal("users")), ...stops])
          assert.strictEqual(yield* triggers("users"), 0)
        }).pipe(isolated())
      )

      it.effect("installs 20 rules among writers that take two tables each, in any order", () =>
        Effect.gen(function* () {
          const tables = Arr.makeBy(20, (at) => `t${at}`)
          yield* run("create sequence stop", ...tables.map((table) => `create table ${table} (id int)`))
          const write = "execute format('insert into t%s values (1)', floor(random() * 20)); perform pg_sleep(0.01)"
          const stops = yield* Effect.replicateEffect(repeated(`${write}; ${write}`), 6)
          yield* Effect.all([run(Outbox.migration(tables.map((table) => ruleOf(table)))), ...stops])
          assert.strictEqual(yield* count("tgname like 'ghostdb_on%'", "pg_trigger"), 100)
        }).pipe(isolated())
      )

      it.effect("lets an index that is built concurrently finish first", () =>
        Effect.gen(function* () {
          const commit = yield* leaveOpen("insert into users values (1)")
          const index = yield* Effect.forkChild(run("create index concurrently on users (name)"))
          yield* hasSessions("wait_event = 'virtualxid'")
          const migration = yield* Effect.forkChild(run(Outbox.migration([ofUsers()])))
          yield* Effect.all([hasSessions("wait_event = 'PgSleep'"), commit, Fiber.join(index), Fiber.join(migration)])
          assert.strictEqual(yield* triggers("users"), 5)
        }).pipe(isolated())
      )
    }
  )
)
