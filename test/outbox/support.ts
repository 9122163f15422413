/** What the outbox's tests share: a database for each test on one server, and ways to wait for the outbox. */
import { SqlClient } from "@effect/sql"
import { PgClient } from "@effect/sql-pg"
import { Context, Effect, Layer, Logger, Option, Redacted, Schema, type Scope } from "effect"
import { GhostDB, TestCluster, type TestClusterOptions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../support/postgres.js"
import * as Series from "../support/Series.js"

export class Server extends Context.Tag("test/outbox/Server")<Server, Postgres.Server>() {}

export const serverLayer = Layer.scoped(Server, Postgres.start())

type Pool = Omit<Parameters<typeof PgClient.layer>[0], "url">

/** A pool for a database of a server, until the scope closes. */
export const connect = (server: Postgres.Server, database: string, pool: Pool = {}) => {
  const url = Redacted.make(server.url.replace(/postgres$/, database))
  return Effect.map(Layer.build(PgClient.layer({ ...pool, url })), (built) => Context.get(built, SqlClient.SqlClient))
}

/** Runs statements, and gives the rows of the last. */
export const run = (...statements: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const sql = (yield* SqlClient.SqlClient).withoutTransforms()
    const results = yield* Effect.forEach(statements, (statement) => sql.unsafe(statement).unprepared)
    return results.at(-1) ?? []
  })

let databases = 0

/** Runs a test with a database of its own, which has the table `users`, and with a cache of its own. */
export const isolated =
  (options: { readonly pool?: Pool; readonly cluster?: TestClusterOptions } = {}) =>
  <A, E>(test: Effect.Effect<A, E, GhostDB | Scope.Scope | Server | SqlClient.SqlClient | TestCluster>) =>
    Effect.gen(function* () {
      const server = yield* Server
      const database = `test_${databases++}`
      const admin = yield* connect(server, "postgres")
      yield* admin.unsafe(`create database ${database}`)
      const sql = yield* connect(server, database, options.pool)
      yield* sql`create table users (id int primary key, name text not null default '', team text)`
      return yield* Effect.scoped(test).pipe(
        Effect.provideService(SqlClient.SqlClient, sql),
        Effect.provide(Layer.provideMerge(TestCluster.layer(options.cluster), Logger.remove(Logger.defaultLogger)))
      )
    }).pipe(Effect.scoped)

export const users = GhostDB.forSchema(Schema.String, { prefix: "user:", key: Schema.Number, expiry: "exact" })

export const ofUsers = (name = "users", store: Outbox.Target<number> = users) =>
  Outbox.rule({ name, table: "users", columns: { id: Schema.NumberFromString }, store, keys: ({ id }) => [id] })

/** Migrates, and drains until the scope closes. */
export const start = (rules: ReadonlyArray<Outbox.Rule>, options: Outbox.LayerOptions = {}) =>
  Effect.zipRight(
    run(Outbox.migration(rules, options)),
    Layer.build(Outbox.layer(rules, { pollInterval: "10 millis", ...options }))
  )

/** Waits until a condition holds. Only the test's timeout ends a wait that is in vain. */
export const until = <E, R>(condition: Effect.Effect<boolean, E, R>) =>
  Effect.gen(function* () {
    while (!(yield* condition)) yield* Effect.sleep(10)
  })

/** How many notes the outbox has. */
export const count = (where = "true", table = "ghostdb_outbox") =>
  Effect.map(run(`select count(*)::int as n from ${table} where ${where}`), ([row]) => Reflect.get(row!, "n") as number)

export const drained = until(Effect.map(count(), (notes) => notes === 0))

interface Texts<K> {
  readonly get: (key: K) => Effect.Effect<Option.Option<string>, unknown, GhostDB>
  readonly put: (key: K, value: string) => Effect.Effect<unknown, unknown, GhostDB>
}

/** Gives each key an entry. */
export const fill = <K>(store: Texts<K>, keys: ReadonlyArray<K>) => Effect.forEach(keys, (key) => store.put(key, "old"))

/** Those of the keys that have an entry. */
export const cached = <K>(store: Texts<K>, keys: ReadonlyArray<K>) =>
  Effect.filter(keys, (key) => Effect.map(store.get(key), Option.isSome))

/** The value of one of the outbox's metrics for a rule. */
export const metric = (name: string, rule?: string, outcome?: string) =>
  Effect.map(
    Series.all,
    (all) =>
      all.find(
        (series) =>
          series.name === `ghostdb.outbox.${name}` &&
          series.labels["ghostdb.outbox.rule"] === rule &&
          series.labels.outcome === outcome
      )?.count ?? 0
  )

export const postponed = (rule: string) => until(Effect.map(metric("notes", rule, "postponed"), (notes) => notes > 0))
