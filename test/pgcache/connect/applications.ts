/** Applications on each client that a layer can copy, set up as the tutorial teaches. */
import { PgClient } from "@effect/sql-pg"
import { Context, Effect, Exit, Layer, Redacted, Scope } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import postgres from "postgres"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import { recorder } from "../../support/recorder.ts"
import { until } from "../../support/until.ts"

export interface Target {
  readonly port: number
  readonly database: string
  readonly user?: string
  readonly max?: number
  readonly password?: () => string
  readonly ssl?: { ca: string; cert: string; key: string }
  readonly searchPath?: string
}

type Rows = ReadonlyArray<Record<string, unknown>>

export interface Client {
  readonly run: (text: string) => Effect.Effect<Rows, unknown>
  /** Takes a connection until the scope closes. */
  readonly reserve: Effect.Effect<unknown, unknown, Scope.Scope>
  readonly layer: (tables: Tables, options: PgCache.LayerOptions) => Layer.Layer<PgCache.PgCache>
}

type Tables = Parameters<typeof PgCache.migration>[0]

const host = "127.0.0.1"

export const closing = <A extends { end: () => Promise<unknown> }>(make: () => A) =>
  Effect.acquireRelease(Effect.sync(make), (made) => Effect.promise(() => made.end()))

export const onSqlClient = (sql: SqlClient.SqlClient): Client => ({
  run: (text) => sql.unsafe<Rows[number]>(text).unprepared,
  reserve: sql.reserve,
  layer: (tables, options) => Layer.provide(PgCache.layer(tables, options), Layer.succeed(SqlClient.SqlClient, sql))
})

export const onPg = (given: pg.Pool | pg.Client): Client => {
  const driver = PgCache.driver(given)
  return {
    run: (text) => Effect.tryPromise(async () => (await driver.query(text)).rows),
    reserve: Effect.acquireRelease(
      Effect.promise(() => (driver as pg.Pool).connect()),
      (client) => Effect.sync(() => client.release())
    ),
    layer: (tables, options) => PgCache.layer(tables, { ...options, driver })
  }
}

export const pgOptions = ({
  database,
  max = 4,
  password,
  port,
  searchPath,
  ssl,
  user = "postgres"
}: Target): pg.PoolConfig => ({
  ...{ host, port, database, user, password, ssl, max },
  ...(searchPath && { options: `-c search_path=${searchPath}` })
})

export const clients: Record<
  "Effect SQL" | "pg" | "postgres.js",
  (target: Target) => Effect.Effect<Client, unknown, Scope.Scope>
> = {
  "Effect SQL": ({ database, max = 4, password, port, searchPath, ssl, user = "postgres" }: Target) => {
    const made = PgClient.layer({
      ...{ host, port, database, ssl, username: user, maxConnections: max, connectTimeout: "1 minute" },
      password: password && Effect.sync(() => Redacted.make(password())),
      startupParameters: searchPath === undefined ? undefined : { search_path: searchPath }
    })
    return Effect.map(Layer.build(made), (built) => onSqlClient(Context.get(built, SqlClient.SqlClient)))
  },
  pg: (target: Target) =>
    Effect.map(
      closing(() => new pg.Pool(pgOptions(target))),
      onPg
    ),
  "postgres.js": ({ database, max = 4, password = () => "", port, searchPath, ssl, user = "postgres" }: Target) => {
    const connection = searchPath === undefined ? {} : { search_path: searchPath }
    const options = {
      host,
      port,
      database,
      user,
      password,
      ssl: ssl ?? false,
      max,
      connection,
      transform: postgres.camel,
      onnotice: () => {}
    }
    return Effect.map(
      closing(() => postgres(options)),
      (client): Client => {
        const driver = PgCache.driver(client)
        return {
          run: (text) => Effect.tryPromise(async () => [...(await driver.unsafe(text))]),
          reserve: Effect.acquireRelease(
            // Version 3 never answers if this is the first use of a client.
            Effect.andThen(
              Effect.promise(() => driver`select`),
              Effect.promise(() => driver.reserve())
            ),
            (reserved) => Effect.sync(() => reserved.release())
          ),
          layer: (tables, options) => PgCache.layer(tables, { ...options, driver })
        }
      }
    )
  }
}

/** Starts a layer on a client, with a query that runs any text. */
export const application = (client: Client, tables: Tables, options: PgCache.LayerOptions = {}) =>
  Effect.gen(function* () {
    const [{ layer: logger, lines }, scope] = [recorder(), yield* Effect.flatMap(Effect.scope, Scope.fork)]
    const built = yield* Effect.provide(Layer.buildWithScope(client.layer(tables, options), scope), logger)
    const query = inOwnProcess(() => PgCache.query("rows", client.run))
    const stats = Effect.provide(PgCache.stats, built)
    const read = (text: string) => Effect.provide(Effect.provide(query(text), built), logger)
    const isHit = (text: string) =>
      Effect.map(Effect.all([stats, read(text), stats]), ([before, , after]) => after.hits > before.hits)
    return {
      ...client,
      read,
      stats,
      isHit,
      warm: (text: string) => until(`"${text}" is a hit`, isHit(text)),
      warnings: (part = "") =>
        lines.map(({ annotations, text }) => `${text} ${annotations.reason}`).filter((line) => line.includes(part)),
      stop: Scope.close(scope, Exit.void)
    }
  })

export type Application = Effect.Success<ReturnType<typeof application>>
