/** Runs programs on a layer with `audit: true`, on Effect SQL and on wrapped drivers. */

import { Cause, Effect, Exit, Layer, Schema, Scope } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { recorder } from "../../support/recorder.ts"
import { type Library, libraries, secondPool } from "../libraries.ts"
import { isolated, type Server, users } from "../support.ts"

export const posts = PgCache.table("posts", { author: "integer" }, { ignoredColumns: ["views"] })

const schema = [
  "create table posts (id int primary key, author int, name text, views int default 0)",
  "insert into posts values (1, 1, 'Engines'), (2, 1, 'Notes'), (3, 2, 'Bridges')",
  "create table teams (name text)",
  "insert into teams values ('a')",
  PgCache.migration([posts])
]

/** What an audited program has caused, as texts. `ofReads` and `ofEnd` are empty without a finding. */
export interface Verdict {
  readonly ofReads: string
  readonly ofEnd: string
  readonly log: ReadonlyArray<string>
}

type Program = (db: Library) => Effect.Effect<unknown, unknown, PgCache.PgCache | Scope.Scope>

const textOf = (exit: Exit.Exit<unknown, unknown>) => (Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "")

const verdictOf = <R>(db: Library, layer: Layer.Layer<PgCache.PgCache, never, R>, program: Program) =>
  Effect.suspend(() => {
    const { layer: logger, lines } = recorder()
    return Effect.gen(function* () {
      yield* Effect.forEach(schema, db.run)
      const scope = yield* Scope.make()
      const context = yield* Scope.provide(Layer.build(layer), scope)
      const ofReads = textOf(yield* Effect.exit(Effect.provide(Effect.scoped(program(db)), context)))
      const ofEnd = textOf(yield* Effect.exit(Scope.close(scope, Exit.void)))
      return { ofReads, ofEnd, log: lines.map(({ text }) => text) }
    }).pipe(Effect.provide(logger))
  })

export type Audited = (program: Program) => Effect.Effect<Verdict, unknown, Server>

export const onEffectSql: Audited = (program) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => {
    const db: Library = {
      run: (text) => Effect.orDie(sql.unsafe(text)),
      transaction: sql.withTransaction,
      untracked: sql.withTransaction
    }
    return verdictOf(db, PgCache.layer([users, posts], { audit: true }), program)
  }).pipe(isolated)

/** `wrap` gives the library its driver. */
export const on =
  (library: string, wrap: (driver: PgCache.Driver) => PgCache.Driver = PgCache.driver): Audited =>
  (program) =>
    Effect.gen(function* () {
      const { connect, use } = libraries[library]!
      const pool = yield* connect
      const layer = PgCache.layer([users, posts], { audit: true, driver: yield* secondPool(pool) })
      return yield* verdictOf(use(wrap(pool)), layer, program)
    }).pipe(Effect.scoped)

type Reads = (id: number) => readonly [PgCache.Rows, ...Array<PgCache.Rows>]

/** A query for a list of texts. */
export const listBy = <E, R>(
  load: (id: number) => Effect.Effect<ReadonlyArray<string>, E, R>,
  reads: Reads = (id) => [users.where({ id })],
  { audit = true, name = "list" } = {}
) =>
  PgCache.query(name, load, { args: Schema.Number, schema: Schema.Array(Schema.String), ttl: "1 hour", reads, audit })

/** The load of the column `name` of a statement, in which `?` stands for the argument. */
export const select = (db: Library, text: string) => (id: number) =>
  Effect.map(db.run(text.replaceAll("?", String(id))), (rows) => rows.map(({ name }) => String(name)))

export const ofUser = "select name from users where id = ?"
