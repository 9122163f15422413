/** The libraries that applications use without Effect SQL, each with its driver and its helper of `Transactions`. */
// @ts-nocheck: These tests call several versions of several libraries by their shapes.
import { PrismaPg } from "@prisma/adapter-pg"
import { sql as drizzleSql } from "drizzle-orm"
import { drizzle as onPg } from "drizzle-orm/node-postgres"
import { drizzle as onPGlite } from "drizzle-orm/pglite"
import { drizzle as onPostgresJs } from "drizzle-orm/postgres-js"
import { Context, Effect, Option, Schema } from "effect"
import { Transactions } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { Kysely, sql as kyselySql, PostgresDialect } from "kysely"
import { database, exec, pglite, pgPool, postgresJs, promised } from "../tables/driver/support.ts"
import { users } from "./support.ts"

export { exec, promised, secondPool } from "../tables/driver/support.ts"

type Run = (text: string) => Promise<ReadonlyArray<Record<string, unknown>>>

export interface Library {
  /** Runs a statement, in the caller's transaction if there is one. */
  readonly run: (text: string) => Effect.Effect<ReadonlyArray<Record<string, unknown>>>
  /** Begins a transaction by the library's helper. */
  readonly transaction: <A, E, R>(body: Effect.Effect<A, E, R>) => Effect.Effect<A, unknown, R>
  /** Begins one without the helper, which is a mistake. */
  readonly untracked: Library["transaction"]
}

const current = Context.Service<Run>("test/pgcache/Transaction")

/** Gives the open transaction to the statements by a service, as an application does. */
const libraryOf = (db, withTransaction, begin, on: (self) => Run): Library => ({
  run: (text) =>
    Effect.flatMap(Effect.serviceOption(current), (tx) => promised(() => Option.getOrElse(tx, () => on(db))(text))),
  transaction: (body) => withTransaction((tx) => Effect.provideService(body, current, on(tx))),
  untracked: (body) =>
    Effect.gen(function* () {
      const run = Effect.runPromiseExitWith(yield* Effect.context())
      return yield* yield* promised(() => begin((tx) => run(Effect.provideService(body, current, on(tx)))))
    })
})

const rowsOf = (result) => [...(result.rows ?? result)]

const drizzle = (db) =>
  libraryOf(
    db,
    Transactions.drizzle(db),
    (body) => db.transaction(body),
    (self) => async (text) => rowsOf(await self.execute(drizzleSql.raw(text)))
  )

const kysely = (pool) => {
  const db = new Kysely({ dialect: new PostgresDialect({ pool }) })
  return libraryOf(
    db,
    Transactions.kysely(db),
    (body) => db.transaction().execute(body),
    (self) => async (text) => rowsOf(await kyselySql.raw(text).execute(self))
  )
}

/** Calls the adapter as Prisma's client does, which sends `COMMIT` itself and then tells the adapter. */
const prisma = (pool) => {
  const factory = new PrismaPg(pool)
  // An adapter that does not recognize the pool takes it for its options, and would connect to the default address.
  if (factory.externalPool !== pool) throw new Error("the adapter has not taken the pool")
  const adapter = factory.connect()
  const on = (self) => async (text) => {
    const { columnNames, rows } = await (await self).queryRaw({ sql: text, args: [], argTypes: [] })
    return rows.map((row) => Object.fromEntries(columnNames.map((name, at) => [name, row[at]])))
  }
  const $transaction = async (body) => {
    const tx = await (await adapter).startTransaction()
    const value = await body(tx).catch(async (error) => {
      await on(tx)("ROLLBACK").finally(() => tx.rollback())
      throw error
    })
    await on(tx)("COMMIT").finally(() => tx.commit())
    return value
  }
  return libraryOf(adapter, Transactions.prisma({ $transaction }), $transaction, on)
}

const plainPostgresJs = (sql) =>
  libraryOf(
    sql,
    Transactions.fromCallback((body) => sql.begin(body)),
    (body) => sql.begin(body),
    (self) => async (text) => rowsOf(await self.unsafe(text))
  )

/** Gives a driver the table `users` of `support.ts`, with its triggers. */
const migrated = (connect): Effect.Effect<PgCache.Driver> =>
  Effect.tap(connect, (driver) =>
    promised(async () => {
      await exec(driver, "drop schema if exists ghostdb_log cascade")
      await exec(driver, "create table users (id int primary key, name text not null default '', team text)")
      await exec(driver, "insert into users values (1, 'Ada', 'a'), (2, 'Bob', 'a'), (3, 'Cy', 'b')")
      await exec(driver, PgCache.migration([users]))
    })
  )

export const drivers = {
  pg: migrated(Effect.flatMap(database, (url) => pgPool(url, { max: 4 }))),
  postgresJs: migrated(Effect.flatMap(database, (url) => postgresJs(url, { max: 4 }))),
  PGlite: migrated(pglite)
}

/** `connect` gives an unwrapped driver, and `use` puts the library on it. */
export const libraries: Record<string, { connect: Effect.Effect<PgCache.Driver>; use: (driver) => Library }> = {
  "Drizzle on pg": { connect: drivers.pg, use: (client) => drizzle(onPg({ client })) },
  "Drizzle on postgres.js": { connect: drivers.postgresJs, use: (client) => drizzle(onPostgresJs({ client })) },
  "Drizzle on PGlite": { connect: drivers.PGlite, use: (client) => drizzle(onPGlite({ client })) },
  Kysely: { connect: drivers.pg, use: kysely },
  "Prisma's adapter": { connect: drivers.pg, use: prisma },
  "postgres.js": { connect: drivers.postgresJs, use: plainPostgresJs }
}

/** A query for the names that a statement selects for an id. `loads` lists the ids that it has loaded. */
export const namesBy = (
  { run }: Pick<Library, "run">,
  textOf = (id: number) => `select name from users where id = ${id}`
) => {
  const loads: Array<number> = []
  const load = (id: number) => {
    loads.push(id)
    return Effect.map(run(textOf(id)), (rows) => rows.map(({ name }) => name).join())
  }
  const nameOf = PgCache.query("name", load, {
    args: Schema.Number,
    schema: Schema.String,
    ttl: "1 hour",
    reads: (id) => [users.where({ id })]
  })
  return { nameOf, loads }
}
