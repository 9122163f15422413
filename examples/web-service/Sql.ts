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

export const FromEnvironment = Layer.unwrap(
  Effect.gen(function* () {
    const url = yield* Config.option(Config.Redacted("DATABASE_URL"))
    return Option.isNone(url) ? Embedded : PgClient.layer({ url: url.value })
  })
)
