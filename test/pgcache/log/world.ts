/** A database with the table `items`, sessions that write to it, and processes that cache the sum of each group. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Latch, Layer, Schema, type Scope } from "effect"
import { type GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import { limits } from "../../../src/pgcache/sql/LogSql.ts"
import { inOwnProcess } from "../../support/inOwnProcess.ts"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"
import { until } from "../../support/until.ts"
import { Server, start } from "../support.ts"
import * as Line from "./Line.ts"

export const items = PgCache.table("items", { grp: "integer" })

export const log = "ghostdb_log.ghostdb_log"

/** The groups 1 to 9 have one row each, whose `n` is 0. */
export const createItems = (name = "items") =>
  `create table ${name} (id serial, grp int, n int default 0); insert into ${name} (grp) select generate_series(1, 9)`

/** An autovacuum's transaction could make a process drop its entries. */
export const settings = { autovacuum: "off", max_prepared_transactions: "2", wal_level: "logical" }

const ignore = () => {}

/** A connection of pg until the scope closes. It runs a text of statements, and gives the rows of the last. */
export const connect = (port: number, database: string, user = "postgres") =>
  Effect.gen(function* () {
    const notices: Array<string> = []
    const client = new pg.Client({ host: "127.0.0.1", port, database, user }).on("error", ignore)
    client.on("notice", ({ message }) => notices.push(String(message)))
    yield* Effect.acquireRelease(
      Effect.promise(() => client.connect()),
      () => Effect.promise(() => client.end())
    )
    return Object.assign(sessionOn(client), { notices })
  })

export const sessionOn = (client: { query: (text: string) => Promise<unknown> }) => {
  const run = (text: string) =>
    Effect.tryPromise({
      try: async () => ([await client.query(text)].flat().at(-1) as pg.QueryResult).rows,
      catch: (error) => error as pg.DatabaseError
    })
  const value = (expression: string) => Effect.map(run(`select (${expression}) as value`), ([row]) => row.value)
  return Object.assign(run, {
    value,
    count: (from: string) => Effect.map(value(`select count(*) from ${from}`), Number),
    bump: (grp: number) => run(`update items set n = n + 1 where grp = ${grp}`),
    /** Uses up transaction ids. */
    burn: (count: number) =>
      run(`do $$ begin for i in 1..${count} loop perform txid_current(); commit; end loop; end $$`)
  })
}

export const pool = (port: number, database: string, options: pg.PoolConfig = {}) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const all = { host: "127.0.0.1", port, database, user: "postgres", max: 2, idleTimeoutMillis: 0, ...options }
      return new pg.Pool(all).on("error", ignore)
    }),
    (pool) => Effect.promise(() => pool.end())
  )

/** Lowers the log's limits for the migrations that are made until the scope closes. */
export const lower = (lowered: Partial<typeof limits>) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const usual = { ...limits }
      Object.assign(limits, lowered)
      return usual
    }),
    (usual) => Effect.sync(() => Object.assign(limits, usual))
  )

interface ProcessOptions extends PgCache.LayerOptions {
  readonly table?: typeof items
  /** The layer's declarations, if it has more than that of its query. */
  readonly tables?: ReadonlyArray<typeof items>
  readonly isShared?: boolean
  readonly port?: number
  readonly user?: string
  readonly driver?: PgCache.Driver
}

/** Sessions and processes for a database that exists. */
export const attach = (port: number, database: string) =>
  Effect.gen(function* () {
    const sql = sessionOn(yield* pool(port, database, { max: 1 }))

    const process = ({
      isShared,
      port: ownPort = port,
      table = items,
      tables = [table],
      user,
      ...options
    }: ProcessOptions = {}) =>
      Effect.gen(function* () {
        const [line, { layer: logger, lines }] = [yield* Line.to(ownPort), recorder()]
        const driver = options.driver ?? (yield* pool(line.port, database, { user: user ?? "postgres" }))
        const made = (isShared ? PgCache.layerShared : PgCache.layer)(tables, { ...options, driver, release: "1" })
        const provide = yield* Effect.provide(start(made), logger)
        const inside = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provide(provide(effect), logger)
        const name = [table.schema ?? "public", table.table].map(pg.escapeIdentifier).join(".")
        const truth = (grp: number): Effect.Effect<number, pg.DatabaseError> =>
          sql.value(`select coalesce(sum(n), -1)::int from ${name} where grp = ${grp}`)
        const state = { loads: 0, afterLoad: Effect.void as Effect.Effect<void, Error> }
        const load = (grp: number) =>
          Effect.tap(truth(grp), () => {
            state.loads++
            return state.afterLoad
          })
        const sumOf = inOwnProcess(() =>
          PgCache.query("sum", load, {
            args: Schema.Number,
            schema: Schema.Number,
            ttl: "1 hour",
            reads: (grp) => [table.where({ grp })]
          })
        )
        const [read, stats] = [(grp: number) => inside(sumOf(grp)), inside(PgCache.stats)]
        /** Reads a group, fails if the value is old, and says whether it was a hit. */
        const isHit = (grp: number) =>
          Effect.gen(function* () {
            const { hits } = yield* stats
            assert.strictEqual(yield* read(grp), yield* truth(grp), `the sum of the group ${grp} of ${name}`)
            return (yield* stats).hits > hits
          })
        return {
          line,
          state,
          inside,
          sumOf,
          read,
          stats,
          isHit,
          /** Reads a group until that is a hit. No value on the way may be old. */
          warm: (grp: number) => until(`the group ${grp} of ${name} is a hit`, isHit(grp)),
          /** Reads a group twice, and fails if a value is old. */
          check: (grp: number) => Effect.andThen(isHit(grp), isHit(grp)),
          /** All but the one for the pool of the loads, which is not wrapped so that they count by `reads` alone. */
          warnings: () =>
            lines
              .filter(({ text }) => !text.includes("a query has shown no statement"))
              .map(({ annotations, text }) => `${text} ${annotations.reason}`),
          hasConfirmed: (count: number) => until(Effect.map(stats, ({ confirmations }) => confirmations >= count)),
          /** Makes the next load wait, after its query, for the effect `finish`. It may fail then. */
          slowLoad: (end: Effect.Effect<void, Error> = Effect.void) =>
            Effect.map(Effect.all([Latch.make(), Latch.make()]), ([loaded, finished]) => {
              state.afterLoad = Effect.suspend(() => {
                state.afterLoad = Effect.void
                return Effect.all([loaded.open, finished.await, end], { discard: true })
              })
              return { loaded: loaded.await, finish: finished.open }
            })
        }
      })

    return {
      port,
      database,
      sql,
      process,
      session: (user?: string) => connect(port, database, user),
      /** Makes a role that may log in, and gives its name. */
      role: (name: string) => Effect.as(sql(`create role ${database}_${name} login`), `${database}_${name}`),
      /** Puts statements into the function that confirms, between its read of the notes and its end. */
      inConfirmations: (statements: string) =>
        Effect.flatMap(sql.value(`pg_get_functiondef('${log}_confirm'::regproc)`), (source: string) => {
          const end = "\n    if tables is null then"
          assert.include(source, end)
          return sql(source.replace(end, `${statements};${end}`))
        })
    }
  })

export type World = Effect.Success<ReturnType<typeof attach>>

let databases = 0

/** A new database on a server, with the table `items` but without the log. */
export const bareOn = ({ port }: Postgres.Server) =>
  Effect.gen(function* () {
    const database = `world_${databases++}`
    yield* Effect.scoped(Effect.flatMap(connect(port, "postgres"), (admin) => admin(`create database ${database}`)))
    return yield* Effect.tap(attach(port, database), ({ sql }) => sql(createItems()))
  })

export const migrate = ({ sql }: World) => Effect.suspend(() => sql(PgCache.migration([items])))

export const bare = Effect.flatMap(Server, bareOn)

/** A new database in which `items` is migrated. */
export const world = Effect.tap(bare, migrate)

/** What no token covers, such as a trigger's function, is trusted for a second. */
export const passSecond = Effect.sleep("1010 millis")

export type Body = () => Generator<Effect.Effect<unknown, unknown, unknown>, void, never>

/** Tests on one server, each with a scope and a shared tier of its own. */
export const suite = (name: string, tests: (test: (name: string, body: Body, isPossible?: boolean) => void) => void) =>
  describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
    layer(Layer.effect(Server, Postgres.startCopy(settings)), { excludeTestServices: true })(name, (it) =>
      tests((title, body, isPossible = true) =>
        it.effect.skipIf(!isPossible)(title, () => {
          const test = Effect.gen(body) as Effect.Effect<void, unknown, GhostDB | Scope.Scope | Server>
          return Effect.provide(Effect.scoped(test), GhostDBTest)
        })
      )
    )
  )
