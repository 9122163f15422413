/** `Transactions.track` with `singleWrites`. The layers here do not poll, so only a statement's own wait can invalidate. */

import { PgClient } from "@effect/sql-pg"
import { assert, describe, it, layer } from "@effect/vitest"
import { Cause, Context, Effect, Exit, Layer, Redacted, Schema, Stream } from "effect"
import { SqlClient, SqlSchema } from "effect/sql"
import { Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as WriteDetection from "../../../src/tables/text/WriteDetection.ts"
import * as CountingProxy from "../../support/CountingProxy.ts"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"
import {
  cached,
  count,
  drained,
  fill,
  isolated,
  messagesOf,
  ofUsers,
  outage,
  patientPool,
  run,
  Server,
  serverLayer,
  session,
  startIdle,
  users,
  value,
  withSingleWrites
} from "../support.ts"

const prepared = Effect.all([run("insert into users values (1)"), startIdle([ofUsers()])])

/** Asserts that each write has removed the entry of the user 1 when it returns. */
const invalidate = (writes: Readonly<Record<string, Effect.Effect<unknown, unknown>>>) =>
  Effect.forEach(Object.entries(writes), ([name, write]) =>
    Effect.gen(function* () {
      yield* Effect.andThen(fill(users, [1]), write)
      assert.deepStrictEqual(yield* cached(users, [1]), [], name)
    })
  )

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a single write", (it) => {
    it.effect("has invalidated when it returns, in each way to run a statement, with a pool of one", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        const early = sql`update users set name = 'made before the layer'`
        yield* prepared
        const update = sql`update users set name = ${"a"} where ${sql`id = ${1}`} returning id`
        const text = "update users set name = 'b' returning id"
        yield* invalidate({
          early,
          update,
          again: update.pipe(Effect.asVoid),
          raw: update.raw,
          values: update.values,
          unprepared: update.unprepared,
          withoutTransform: update.withoutTransform,
          stream: Stream.runDrain(update.stream),
          batch: sql.batch([sql`select 1`, update]),
          unsafe: sql.unsafe(text),
          safe: sql.safe`update users set name = 'c'`,
          withoutTransforms: sql.withoutTransforms()`update users set name = 'd'`,
          itsUnsafe: sql.withoutTransforms().withoutTransforms().unsafe(text).raw,
          schema: SqlSchema.void({
            Request: Schema.String,
            execute: (name) => sql`update users set ${sql.update({ name })}`
          })("e"),
          asFragment: sql`with changed as (${update}) select * from changed`,
          commented: sql`/* select */ -- select
            UPDATE users set name = 'f'`,
          block: sql`do 'begin update users set name = ''g''; commit; end'`,
          transaction: sql.withTransaction(update),
          truncate: sql`truncate users`
        })
      }).pipe(
        withSingleWrites,
        isolated({ pool: { maxConnections: 1, transformResultNames: (name) => name.toUpperCase() } })
      )
    )

    it.effect("is also one in a function that a select calls, or in a deferred trigger", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        yield* run(
          `create function "Old"() returns int language sql as 'update users set name = ''x'' returning id'`,
          "create table others (id int)",
          "create function late() returns trigger language plpgsql as 'begin update users set team = null; return null; end'",
          "create constraint trigger late after insert on others initially deferred for each row execute function late()"
        )
        yield* prepared
        yield* run(
          "create function newer(int) returns int language sql as 'update users set name = ''y'' returning id'"
        )
        yield* invalidate({
          old: sql`select public."Old" ()`,
          newer: sql`SELECT * FROM NEWER(${1})`,
          deferred: sql`insert into others values (1)`
        })
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("is awaited under the driver's tag, and by a library that has got the original's unsafe", () =>
      Effect.gen(function* () {
        const url = Redacted.make((yield* Server).url.replace(/postgres$/, yield* value("current_database()")))
        const Original = Context.Service<"Original", { readonly sql: SqlClient.SqlClient }>("test/Original")
        const context = yield* Layer.effect(
          Original,
          Effect.map(SqlClient.SqlClient, (sql) => ({ sql }))
        ).pipe(
          Layer.provideMerge(PgClient.layer({ ...patientPool, url })),
          Transactions.track(SqlClient.SqlClient),
          Transactions.track(SqlClient.SqlClient, { singleWrites: true }),
          Layer.build
        )
        // The outbox has a pool of its own.
        yield* prepared
        const pg = Context.get(context, PgClient.PgClient)
        assert.strictEqual(pg, Context.get(context, SqlClient.SqlClient))
        yield* invalidate({
          driver: pg`update users set name = ${pg.json({ a: 1 })}`,
          library: Context.get(context, Original).sql.unsafe("update users set name = ''")
        })
      }).pipe(isolated())
    )

    it.effect("is awaited in a transaction too, if the outbox has a pool of its own", () =>
      Effect.gen(function* () {
        yield* prepared
        const on = yield* session()
        const sql = yield* on(withSingleWrites(SqlClient.SqlClient))
        const update = sql`update users set name = 'a'`
        yield* invalidate({
          transaction: sql.withTransaction(update),
          savepoint: sql.withTransaction(sql.withTransaction(update))
        })
      }).pipe(isolated())
    )

    it.effect("warns of a service inside the tracked layer, whose statements it cannot see", () =>
      Effect.gen(function* () {
        const Database = PgClient.layer({ ...patientPool, url: Redacted.make((yield* Server).url) })
        const Users = Layer.effect(
          Context.Service<"Users", object>("test/Users"),
          Effect.map(SqlClient.SqlClient, (sql) => ({ clear: sql`delete from users` }))
        )
        const Kysely = Layer.effect(
          Context.Service<"Kysely", object>("test/Kysely"),
          Effect.map(SqlClient.SqlClient, ({ withTransaction }) => ({ withTransaction }))
        )
        const track = Transactions.track(SqlClient.SqlClient, { singleWrites: true })
        const { layer, lines } = recorder()
        const build = <A, E>(built: Layer.Layer<A, E>) => Effect.provide(Layer.build(Layer.fresh(built)), layer)
        yield* build(Layer.provideMerge(Users, track(Database)))
        yield* build(track(track(Layer.provideMerge(Kysely, Database))))
        assert.deepStrictEqual(lines, [])
        yield* build(track(Layer.provideMerge(Users, Database)))
        assert.match(lines.map(({ text }) => text).join(), /singleWrites does not cover .*test\/Users/)
      }).pipe(isolated())
    )

    it.effect("keeps its result and its errors, also in an outage", () =>
      Effect.gen(function* () {
        const sql = yield* SqlClient.SqlClient
        yield* prepared
        yield* run("create table members (user_id int references users initially deferred)")
        yield* run("vacuum users", "create index concurrently on users (team)")
        const error = yield* Effect.flip(sql`insert into members values (9)`)
        assert.match(`${error._tag} ${messagesOf(error)}`, /^SqlError .*foreign key/)
        const heal = yield* outage
        assert.deepStrictEqual([...(yield* sql`insert into users values (2) returning id`)], [{ id: 2 }])
        assert.strictEqual(yield* count(), 1)
        yield* Effect.all([heal, run("drop table ghostdb.ghostdb_outbox")])
        assert.deepInclude(yield* sql`update users set name = 'a'`.raw, { rowCount: 2 })
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("takes three round trips with its later delete, or two without a rule, and a read takes one", () =>
      Effect.gen(function* () {
        const { server, tripsOf } = yield* CountingProxy.before(yield* Server)
        const [on, direct] = [yield* session(server), yield* session()]
        const trips = yield* Effect.gen(function* () {
          yield* run("create table others (id int)")
          yield* startIdle([ofUsers("first"), ofUsers("second")])
          const statements = [
            "insert into users values (1)",
            "insert into others values (1)",
            "select count(*) from users",
            "with all_of as (table users) select * from all_of"
          ]
          const single = yield* Effect.forEach(statements, (statement) =>
            tripsOf(Effect.andThen(run(statement), direct(drained)))
          )
          const sql = yield* SqlClient.SqlClient
          return [...single, yield* sql.withTransaction(tripsOf(run("delete from users")))]
        }).pipe(withSingleWrites, (effect) => on(effect))
        assert.deepStrictEqual(trips, [3, 2, 1, 1, 1])
      }).pipe(isolated())
    )

    it.effect("sees itself among many, in two processes", () =>
      Effect.gen(function* () {
        const writers = (first: number) =>
          Effect.gen(function* () {
            yield* startIdle([ofUsers()])
            const write = (id: number) =>
              Effect.gen(function* () {
                yield* Effect.all([fill(users, [id]), run(`insert into users values (${id})`)])
                return yield* cached(users, [id])
              })
            return yield* Effect.forEach(
              Array.from({ length: 40 }, (_, at) => first + at),
              write,
              { concurrency: 8 }
            )
          }).pipe(withSingleWrites)
        const other = yield* session(undefined, { maxConnections: 2 })
        const left = yield* Effect.all([writers(0), other(writers(100))], { concurrency: 2 })
        assert.deepStrictEqual(left.flat(2), [])
      }).pipe(isolated())
    )

    it.effect("is not awaited without the option", () =>
      Effect.gen(function* () {
        yield* Effect.all([prepared, fill(users, [1])])
        const tracked = Layer.succeed(SqlClient.SqlClient, yield* SqlClient.SqlClient).pipe(
          Transactions.track(SqlClient.SqlClient)
        )
        yield* Effect.provide(run("delete from users"), tracked)
        assert.deepStrictEqual(yield* cached(users, [1]), [1])
        yield* Outbox.awaitApplied
      }).pipe(isolated())
    )
  })
)

it.effect("singleWrites refuses a service that is no SQL client", () =>
  Effect.gen(function* () {
    const Own = Context.Service<Transactions.Transactional>("test/Own")
    const own = Layer.succeed(Own, { withTransaction: (body) => body })
    const exit = yield* Effect.exit(
      Effect.scoped(Layer.build(own.pipe(Transactions.track(Own, { singleWrites: true }))))
    )
    assert.match(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "", /singleWrites needs an SqlClient/)
  })
)

it("a statement counts as a read only if its words leave no doubt", () => {
  const functions = WriteDetection.wordsOf('["place_order"]')
  const reads = [
    "select 1;",
    " ( (SELECT 1) )",
    "select * from t where a = 'delete' for update",
    "-- update\nshow all",
    "/* a */ with updated as (table t) select place_order from updated"
  ]
  const writes = [
    "",
    "call p()",
    "explain analyze delete from t",
    "select 1; truncate t",
    "select Place_Order (1)",
    "/* a */ update t set a = ( /* b */ select 1)",
    "/* /* */ select */ delete from t",
    "with a as (\nDELETE from t) select 1"
  ]
  assert.deepStrictEqual(
    [...reads, ...writes].filter((text) => WriteDetection.mayWrite(text, functions)),
    writes
  )
})
