/**
 * The outbox's set-ups in the guide invalidate, outlive dropped connections, and close their
 * pools. An `error` event without a listener fails the run, as it would end a service.
 */
import { readFileSync } from "node:fs"
import { assert, describe, layer } from "@effect/vitest"
import type { NodePgDatabase } from "drizzle-orm/node-postgres"
import { Effect, Exit, Layer, Schedule, Schema, type Scope } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import type pg from "pg"
import type postgres from "postgres"
import { programWith, write } from "../../docs/snippets.ts"
import { serverLayer } from "../../outbox/support.ts"
import { defectOf } from "../../support/exits.ts"
import * as Postgres from "../../support/postgres.ts"
import { database, pgClient, promised } from "./support.ts"

const page = "examples/guide/outbox.md"

/** The files that have the two programs. */
const [onDrizzle, onEffectSql] = [page, "examples/recipes/outbox-effect-sql.ts"]

interface SetUp<Services> {
  readonly Live: Layer.Layer<Services, unknown, GhostDB>
  readonly migrate: Effect.Effect<unknown, unknown>
  readonly countTodos: (org: number) => Effect.Effect<number, unknown>
  readonly addTodo: (org: number, author: number, title: string) => Effect.Effect<unknown, unknown>
}

interface OnDrizzle extends SetUp<GhostDB> {
  readonly Db: Effect.Effect<NodePgDatabase & { readonly $client: pg.Pool }>
  readonly listTodos: (org: number) => Effect.Effect<unknown, unknown>
  readonly inTransaction: <A, E>(body: Effect.Effect<A, E>) => Effect.Effect<A, unknown>
  readonly addAndCount: (org: number, author: number, title: string) => Effect.Effect<number, unknown>
  readonly makeSql: Effect.Effect<postgres.Sql, never, Scope.Scope>
}

const eventually = <A, E, R>(attempt: Effect.Effect<A, E, R>) =>
  Effect.retry(attempt, { schedule: Schedule.spaced("20 millis"), times: 3000 })

let copies = 0

/** Loads the set-up in a file for a new database. Its `Live` takes the cache's client from the test. */
const prepare = <Module extends SetUp<never>>(file: string) =>
  Effect.gen(function* () {
    const url = yield* database
    const admin = yield* pgClient(url)
    const query = (text: string) => promised(() => admin.query(text))
    yield* query(/psql .*? -c '(.*?)'/s.exec(readFileSync(page, "utf8"))![1]!)
    yield* query("alter table todos add viewed_at timestamptz; insert into users values (1, 'Ann')")
    const code = programWith(file, "Outbox.layer")
      .code.replace("process.env", JSON.stringify({ DATABASE_URL: url }))
      .replace(/(?:GhostDBLive|Redis\.layer)\(.*?\)/, "Layer.empty")
      // On a slow machine, the queries of concurrent audits may wait long for the layer's two connections.
      .replace(/connectTimeout: ".*?"/, 'connectTimeout: "1 minute"')
    const [written] = write(`set-up-${copies++}`, [{ source: file, code }])
    const setUp: Module = yield* promised(() => import(written!.file))
    yield* setUp.migrate

    const others = `from pg_stat_activity
      where datname = current_database() and backend_type = 'client backend' and pid <> pg_backend_pid()`
    const untilNone = (where: string) =>
      eventually(Effect.filterOrFail(query(`select ${others} and ${where}`), ({ rows }) => rows.length === 0))
    const dropAll = Effect.flatMap(query(`select pid, pg_terminate_backend(pid) ${others}`), ({ rows }) =>
      untilNone(`pid in (${rows.map(({ pid }) => pid)})`)
    )
    const readsOwnWrite = Effect.gen(function* () {
      const before = yield* setUp.countTodos(1)
      yield* setUp.addTodo(1, 1, "Tea")
      if ((yield* setUp.countTodos(1)) !== before + 1) yield* Effect.fail("the count is old")
    })
    return { setUp, dropAll, query, readsOwnWrite, untilClosed: untilNone("true") }
  })

const todos = Outbox.table("todos", { org_id: "integer" }, { ignoredColumns: ["viewed_at"] })
const lengths = GhostDB.store("length", Schema.Number, { ttl: "1 hour" })

/** Queries of a load that declares the todos of the organisation `$1`, each with what the audit says of it. */
const auditedQueries = {
  "a right load": { text: "select title from todos where org_id = $1", report: /^no report$/ },
  "an undeclared table": {
    text: "select name from todos join users on id = author where org_id = $1",
    report: /store "length" reads the table users without/
  },
  "a wrong where, which derived rows cover": {
    text: "select title from todos where org_id = $1 + 1",
    report: /^no report$/
  },
  "an ignored column": { text: "select viewed_at from todos where org_id = $1", report: /store "length".*viewed_at/ }
}

describe.skipIf(!Postgres.isInstalled)("the taught set-up", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("with Effect SQL outlives the loss of idle connections and of a transaction's", () =>
      Effect.gen(function* () {
        const { dropAll, readsOwnWrite, setUp, untilClosed } = yield* prepare<SetUp<SqlClient.SqlClient>>(onEffectSql)
        yield* Effect.gen(function* () {
          const sql = yield* SqlClient.SqlClient
          yield* readsOwnWrite
          yield* sql.withTransaction(readsOwnWrite)
          assert.strictEqual(yield* setUp.countTodos(1), 2)
          yield* dropAll
          yield* eventually(readsOwnWrite)
          assert.isTrue(Exit.isFailure(yield* Effect.exit(sql.withTransaction(dropAll))))
          yield* eventually(readsOwnWrite)
        }).pipe(Effect.provide(Layer.provide(setUp.Live, GhostDBTest)))
        yield* untilClosed
      }).pipe(Effect.scoped)
    )

    it.effect("with Drizzle reads a transaction's own writes, and caches none that is rolled back", () =>
      Effect.gen(function* () {
        const { setUp } = yield* prepare<OnDrizzle>(onDrizzle)
        const { addAndCount, countTodos, inTransaction } = setUp
        yield* Effect.gen(function* () {
          assert.deepStrictEqual([yield* countTodos(1), yield* addAndCount(1, 1, "Tea")], [0, 1])
          const undone = inTransaction(Effect.flatMap(addAndCount(1, 1, "Jam"), Effect.fail))
          assert.deepStrictEqual([yield* Effect.flip(undone), yield* countTodos(1)], [2, 1])
        }).pipe(Effect.provide(Layer.provide(setUp.Live, GhostDBTest)))
      }).pipe(Effect.scoped)
    )

    it.effect("with Effect SQL applies records while the application's pool is full", () =>
      Effect.gen(function* () {
        const { query, setUp } = yield* prepare<SetUp<SqlClient.SqlClient>>(onEffectSql)
        yield* Effect.gen(function* () {
          const sql = yield* SqlClient.SqlClient
          assert.strictEqual(yield* setUp.countTodos(1), 0)
          yield* Effect.gen(function* () {
            for (let left = 10; left > 0; left--) yield* sql.reserve
            yield* query("insert into todos values (1, 1, 'Tea')")
            yield* Outbox.awaitApplied
          }).pipe(Effect.scoped)
          assert.strictEqual(yield* setUp.countTodos(1), 1)
        }).pipe(Effect.provide(Layer.provide(setUp.Live, GhostDBTest)))
      }).pipe(Effect.scoped)
    )

    for (const [name, { report, text }] of Object.entries(auditedQueries)) {
      it.effect(`with Effect SQL audits ${name}, among more loads than the layer has connections`, () =>
        Effect.gen(function* () {
          const { query, readsOwnWrite, setUp } = yield* prepare<SetUp<SqlClient.SqlClient | GhostDB>>(onEffectSql)
          yield* query("insert into todos select org, 1, 'Tea' from generate_series(1, 12) as org")
          const load = Effect.gen(function* () {
            const sql = yield* SqlClient.SqlClient
            yield* Outbox.reads(todos.where({ org_id: 2 }))
            return (yield* sql.unsafe(text, [2])).length
          })
          const others = Array.from({ length: 10 }, (_, at) => setUp.countTodos(at + 3))
          const reads = Effect.all([...others, lengths.getOrElse("2", load)], { concurrency: "unbounded" })
          const exit = yield* Effect.andThen(readsOwnWrite, reads).pipe(
            GhostDB.auditAll,
            Effect.provide(Layer.provide(setUp.Live, GhostDB.audited(GhostDBTest))),
            Effect.exit
          )
          assert.match(Exit.isSuccess(exit) ? "no report" : defectOf(exit), report)
        }).pipe(Effect.scoped)
      )
    }

    it.effect("with Drizzle outlives the loss of a connection in any state, and keeps its slot", () =>
      Effect.gen(function* () {
        const { dropAll, readsOwnWrite, setUp, untilClosed } = yield* prepare<OnDrizzle>(onDrizzle)
        const pool = yield* Effect.gen(function* () {
          const db = yield* setUp.Db
          const pool = db.$client
          yield* readsOwnWrite
          yield* dropAll
          yield* eventually(readsOwnWrite)
          const endSession = "select pg_terminate_backend(pg_backend_pid())"
          const losses: ReadonlyArray<() => Promise<unknown>> = [
            () => db.execute(endSession),
            () => db.transaction((tx) => tx.execute(endSession)),
            () => db.transaction(() => Effect.runPromise(dropAll)),
            () => {
              // This makes the BEGIN fail, after which Drizzle does not release the client.
              pool.once("acquire", (client) => client.query(endSession, () => {}))
              return db.transaction(async () => {})
            }
          ]
          for (const loss of losses) {
            yield* Effect.flip(Effect.tryPromise(loss))
            yield* eventually(readsOwnWrite)
            yield* eventually(Effect.try(() => assert.strictEqual(pool.totalCount, pool.idleCount)))
          }
          return pool
        }).pipe(Effect.provide(Layer.provide(setUp.Live, GhostDBTest)))
        assert.isTrue(pool.ended)
        yield* untilClosed
      }).pipe(Effect.scoped)
    )

    // Version 3 does not outlive a loss in a transaction, as the page says.
    it.effect("with postgres.js reads its own writes, and outlives the loss of idle connections", () =>
      Effect.gen(function* () {
        const { dropAll, setUp, untilClosed } = yield* prepare<OnDrizzle>(onDrizzle)
        yield* Effect.gen(function* () {
          const sql = yield* setUp.makeSql
          const insert = Effect.tryPromise(() => sql`insert into todos values (1, 1, 'Tea')`)
          assert.strictEqual(yield* setUp.countTodos(1), 0)
          yield* insert
          assert.strictEqual(yield* setUp.countTodos(1), 1)
          yield* dropAll
          yield* eventually(insert)
        }).pipe(Effect.scoped, Effect.provide(Layer.provide(setUp.Live, GhostDBTest)))
        yield* untilClosed
      }).pipe(Effect.scoped)
    )

    for (const [name, client] of Object.entries({ cached: GhostDBTest, audited: GhostDB.audited(GhostDBTest) })) {
      it.effect(`has a join that sees a new row, a changed parent and another parent, ${name}`, () =>
        Effect.gen(function* () {
          const { setUp } = yield* prepare<OnDrizzle>(onDrizzle)
          const program = Effect.gen(function* () {
            const db = yield* setUp.Db
            const after = (text: string) =>
              Effect.andThen(
                promised(() => db.execute(text)),
                setUp.listTodos(1)
              )
            const by = (name: string) => [{ name, title: "Tea" }]
            assert.deepStrictEqual(yield* setUp.listTodos(1), [])
            assert.deepStrictEqual(yield* after("insert into todos values (1, 1, 'Tea')"), by("Ann"))
            assert.deepStrictEqual(yield* after("update users set name = 'Bea'"), by("Bea"))
            assert.deepStrictEqual(
              yield* after("insert into users values (2, 'Cy'); update todos set author = 2"),
              by("Cy")
            )
          })
          yield* Effect.provide(
            name === "audited" ? GhostDB.auditAll(program) : program,
            Layer.provide(setUp.Live, client)
          )
        }).pipe(Effect.scoped)
      )
    }
  })
})
