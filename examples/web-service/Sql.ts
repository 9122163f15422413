/** The connections to the database: PostgreSQL if `DATABASE_URL` is set, and otherwise PGlite in this process. */
import { PgClient } from "@effect/sql-pg"
import { PGlite } from "@electric-sql/pglite"
import { PGLiteSocketServer } from "@electric-sql/pglite-socket"
import { Config, Effect, Layer, Option, Redacted } from "effect"

/** PGlite is PostgreSQL as WebAssembly. It keeps its tables in memory, and has one session. */
export const Embedded = Layer.unwrap(
  Effect.gen(function* () {
    const db = yield* Effect.acquireRelease(
      Effect.promise(() => PGlite.create()),
      (db) => Effect.promise(() => db.close())
    )
    const server = new PGLiteSocketServer({ db, host: "127.0.0.1", port: 0, maxConnections: 4 })
    yield* Effect.acquireRelease(
      Effect.promise(() => server.start()),
      () => Effect.promise(() => server.stop())
    )
    const url = Redacted.make(`postgres://postgres@${server.getServerConn()}/postgres`)
    return PgClient.layer({ url, maxConnections: 1 })
  })
)

const databaseUrl = Config.option(Config.Redacted("DATABASE_URL"))

/** Connections are replaced each minute, so that a pool follows a switchover. */
const pool = (url: Redacted.Redacted, maxConnections: number) =>
  PgClient.layer({ url, maxConnections, connectTimeout: "5 seconds", connectionTTL: "1 minute" })

export const FromEnvironment = Layer.unwrap(
  Effect.gen(function* () {
    const url = yield* databaseUrl
    return Option.isNone(url) ? Embedded : pool(url.value, 10)
  })
)

/** The cache's own pool, so that confirmations never queue behind the service's queries. PGlite must be shared. */
export const ForCache = Layer.unwrap(
  Effect.gen(function* () {
    const url = yield* databaseUrl
    return Option.isNone(url) ? Layer.empty : pool(url.value, 2)
  })
)
