/** The drivers that the hook takes, the libraries on top of them, and an outbox that runs on a driver. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert } from "@effect/vitest"
import { PGlite } from "@electric-sql/pglite"
import { PrismaPg } from "@prisma/adapter-pg"
import { sql as drizzleSql } from "drizzle-orm"
import { drizzle as onPg } from "drizzle-orm/node-postgres"
import { drizzle as onPGlite } from "drizzle-orm/pglite"
import { drizzle as onPostgresJs } from "drizzle-orm/postgres-js"
import { Clock, Effect, Latch, Layer, Logger, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { Kysely, sql as kyselySql, PostgresDialect } from "kysely"
import { PostgresJSDialect } from "kysely-postgres-js"
import pg from "pg"
import postgres from "postgres"
import { clusterLayer, isStarted, noPolls, Server, withoutPeriods } from "../../outbox/support.ts"

export const ignore = () => {}

/** An effect for an asynchronous function. Its failed assertions are defects. */
export const promised = <A>(run: () => PromiseLike<A>) => Effect.promise(async () => run())

const scoped = <A>(make: () => Promise<A>, end: (made: A) => Promise<unknown>) =>
  Effect.acquireRelease(promised(make), (made) => promised(() => end(made)))

let databases = 0

/** The address of a new database. */
export const database = Effect.flatMap(Server, ({ url }) =>
  promised(async () => {
    const [admin, name] = [new pg.Client(url), `drivers_${databases++}`]
    await admin.connect()
    await admin.query(`create database ${name}`).finally(() => admin.end())
    return url.replace(/postgres$/, name)
  })
)

/** A pool that keeps its idle connections, however long a test takes. */
export const pgPool = (url: string, options = {}) =>
  scoped(
    async () => new pg.Pool({ connectionString: url, max: 2, idleTimeoutMillis: 0, ...options }).on("error", ignore),
    (pool) => pool.end()
  )

export const pgClient = (url: string) =>
  scoped(
    async () => {
      const client = new pg.Client(url).on("error", ignore)
      await client.connect()
      return client
    },
    (client) => client.end()
  )

export const postgresJs = (url: string, options = {}) =>
  scoped(
    async () => postgres(url, { max: 2, onnotice: ignore, ...options }),
    (sql) => sql.end({ timeout: 0 })
  )

/** A PGlite takes seconds to start, so the test files of a worker share one. Each test gets its default settings. */
let shared: PGlite | undefined
export const pglite = promised(async () => {
  shared ??= new PGlite()
  await shared.exec("reset all; set search_path = public")
  await shared.exec("drop schema if exists ghostdb, public cascade; create schema public")
  return shared
})

export const drivers = {
  "a Pool of pg": Effect.flatMap(database, pgPool),
  "a Client of pg": Effect.flatMap(database, pgClient),
  "postgres.js": Effect.flatMap(database, postgresJs),
  PGlite: pglite
}

/** The pool that the guide gives to the layer beside an application's driver. Only a PGlite is shared. */
export const secondPool = (driver) => {
  if (driver instanceof PGlite) return Effect.succeed(driver)
  const { connectionString, database, port } = driver.options ?? driver
  const url = connectionString ?? `postgres://postgres@127.0.0.1:${port}/${database}`
  return "unsafe" in driver ? postgresJs(url) : pgPool(url)
}

/** The ways to give a layer its connections. */
export const setUps = { "its own pool": secondPool, "shared connections": Effect.succeed }

/** Runs any text on any driver. */
export const exec = (driver, text: string): Promise<unknown> =>
  (driver.unsafe ?? driver.exec ?? driver.query).call(driver, text)

/** What the tests need of a library. A transaction in a transaction is a savepoint. */
export interface Library {
  readonly run: (text: string) => Promise<unknown>
  readonly transaction: <A>(body: (tx: Library) => Promise<A>) => Promise<A>
}

const rowsOf = (result) => [...(result.rows ?? result)]

/** Begins and ends transactions by statements. */
const byStatements = (run: Library["run"], isNested = false): Library => ({
  run,
  transaction: async (body) => {
    await run(isNested ? "SAVEPOINT s" : "BEGIN")
    const value = await body(byStatements(run, true)).catch(async (error) => {
      await run(isNested ? "ROLLBACK TO SAVEPOINT s" : "ROLLBACK")
      throw error
    })
    await run(isNested ? "RELEASE SAVEPOINT s" : "COMMIT")
    return value
  }
})

const plainClient = (client): Library => byStatements(async (text) => rowsOf(await client.query(text)))

const plainPool = (pool): Library => ({
  run: plainClient(pool).run,
  transaction: async (body) => {
    const client = await pool.connect()
    return plainClient(client)
      .transaction(body)
      .finally(() => client.release())
  }
})

const callbacks = (pool): Library => {
  const on = (client) => (text: string) =>
    new Promise((resolve, reject) =>
      client.query(text, (error, result) => (error ? reject(error) : resolve(rowsOf(result))))
    )
  return {
    run: on(pool),
    transaction: (body) =>
      new Promise((resolve) =>
        pool.connect((_, client, done) =>
          resolve(
            byStatements(on(client))
              .transaction(body)
              .finally(() => done())
          )
        )
      )
  }
}

const template = (text: string) => Object.assign([text], { raw: [text] })

const templates = (sql): Library => ({
  run: async (text) => rowsOf(await sql(template(text))),
  transaction: (body) => (sql.savepoint ?? sql.begin)((tx) => body(templates(tx)))
})

const plainPGlite = (db): Library => {
  const on = (self) => async (text: string) => rowsOf(await self.sql(template(text)))
  return { run: on(db), transaction: (body) => db.transaction((tx) => body(byStatements(on(tx), true))) }
}

const drizzle = (db): Library => ({
  run: async (text) => rowsOf(await db.execute(drizzleSql.raw(text))),
  transaction: (body) => db.transaction((tx) => body(drizzle(tx)))
})

const kysely = (dialect): Library => {
  const db = new Kysely({ dialect })
  const on = (self) => async (text: string) => rowsOf(await kyselySql.raw(text).execute(self))
  return { run: on(db), transaction: (body) => db.transaction().execute((tx) => body(byStatements(on(tx), true))) }
}

/** Kysely on one connection, as its dialects for PGlite have it. */
const kyselyOnOne = (client) =>
  kysely(
    new PostgresDialect({
      pool: { connect: async () => ({ query: (...parts) => client.query(...parts), release: ignore }), end: ignore }
    })
  )

/** Calls the adapter as Prisma's client does, which sends `COMMIT` itself and then tells the adapter. */
const prisma = (pool): Library => {
  const factory = new PrismaPg(pool)
  // An adapter that does not recognize the pool takes it for its options, and would connect to the default address.
  assert.isTrue(factory.externalPool === pool, "the adapter has not taken the pool")
  let connected: Promise<unknown> | undefined
  const adapter = () => {
    connected ??= factory.connect()
    return connected
  }
  const on = (self) => async (text: string) => {
    const { columnNames, rows } = await (await self).queryRaw({ sql: text, args: [], argTypes: [] })
    return rows.map((row) => Object.fromEntries(columnNames.map((name, at) => [name, row[at]])))
  }
  return {
    run: (text) => on(adapter())(text),
    transaction: async (body) => {
      // The client does not call the adapter in the async context in which it runs the body.
      const tx = await adapter().then((one) => one.startTransaction())
      const value = await body(byStatements(on(tx), true)).catch(async (error) => {
        await on(tx)("ROLLBACK").finally(() => tx.rollback())
        throw error
      })
      await on(tx)("COMMIT").finally(() => tx.commit())
      return value
    }
  }
}

export const libraries: Record<keyof typeof drivers, Record<string, (driver) => Library>> = {
  "a Pool of pg": {
    Drizzle: (client) => drizzle(onPg({ client })),
    Kysely: (pool) => kysely(new PostgresDialect({ pool })),
    "Prisma's adapter": prisma,
    promises: plainPool,
    callbacks
  },
  "a Client of pg": { Drizzle: (client) => drizzle(onPg({ client })), Kysely: kyselyOnOne, promises: plainClient },
  "postgres.js": {
    Drizzle: (client) => drizzle(onPostgresJs({ client })),
    Kysely: (postgres) => kysely(new PostgresJSDialect({ postgres })),
    templates
  },
  PGlite: { Drizzle: (client) => drizzle(onPGlite({ client })), Kysely: kyselyOnOne, templates: plainPGlite }
}

export const pairs = Object.entries(libraries).flatMap(([driver, all]) =>
  Object.entries(all).map(([library, use]) => ({ name: `${library} on ${driver}`, connect: drivers[driver], use }))
)

export const [items, owners] = [Outbox.table("items", { id: "integer" }), Outbox.table("owners")]

export const schema = `create table owners (id int primary key); insert into owners values (1);
  create table items (id int primary key, name text, owner int references owners deferrable initially deferred);
  insert into items select id, 'old', 1 from generate_series(1, 20) as id`

export const migrate = (driver) =>
  promised(async () => {
    await exec(driver, schema)
    await exec(driver, Outbox.migration([items, owners]))
    // A layer's first poll would start on the migration's records, and might still be at work after `startIdle`.
    await exec(driver, "delete from ghostdb.ghostdb_outbox")
  })

/** Starts a layer that does nothing by itself once it has polled. So only a writer's wait applies records. */
export const startIdle = (
  options: Outbox.DriverOptions | Outbox.LayerOptions,
  rules: ReadonlyArray<Outbox.Rule> = [items, owners]
) =>
  Effect.gen(function* () {
    const polled = yield* Latch.make()
    const clock = yield* withoutPeriods((millis) => (millis === 3_600_000 ? polled.open : Effect.void))
    yield* Effect.provideService(Layer.build(Outbox.layer(rules, { ...noPolls, ...options })), Clock.Clock, clock)
    yield* Effect.andThen(polled.await, isStarted)
  })

export const names = GhostDB.store("item", Schema.String, { key: Schema.Number, ttl: "1 hour" })

/** Gives these items an entry that depends on their rows. */
export const fill = (...ids: ReadonlyArray<number>) =>
  Effect.forEach(ids, (id) => names.getOrElse(id, Effect.as(Outbox.reads(items.where({ id })), "cached")))

export const isCached = (id: number) => Effect.map(names.get(id), Option.isSome)

/**
 * Runs a test with a cache of its own, and gives it the warnings and errors that are logged. The warnings of shared
 * connections are in a list of their own.
 */
export const withCache = <A, E, R>(
  test: (log: Array<string>, ofSharing: Array<string>) => Effect.Effect<A, E, R>,
  cache = clusterLayer()
) =>
  Effect.suspend(() => {
    const [log, ofSharing] = [[], []]
    const logger = Logger.layer([
      Logger.make(
        ({ message }) => void (/shares the application's/.test(message) ? ofSharing : log).push(String(message))
      )
    ])
    return Effect.provide(Effect.scoped(test(log, ofSharing)), Layer.provideMerge(cache, logger))
  })

/** The warnings of writers who have returned before their invalidations. */
export const unawaited = (log: ReadonlyArray<string>) => log.filter((line) => /a writer has/.test(line))
