/** The queries whose shared entries 0.13.0 and 0.14.0 have recorded. They name no rows. */
import { Context, Effect, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import * as NamedTable from "../../src/tables/declare/NamedTable.ts"
import { connect, run, Server, value } from "../outbox/support.ts"
import { withSql } from "../pgcache/bare.ts"
import { findName, start } from "../pgcache/support.ts"
import { inOwnProcess } from "../support/inOwnProcess.ts"
import { definitionFactsSql, definitionOf, logFactsSql, logWordsOf } from "./words.ts"

class Viewer extends Context.Service<Viewer, { readonly role: string }>()("Viewer") {}

/** Runs a test in a new database with a fixed name, since an entry holds a hash of its client's options. */
export const inRecordedDatabase = <A, E, R>(test: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    yield* run(
      "select pg_terminate_backend(pid) from pg_stat_activity where datname = 'recorded'",
      "drop database if exists recorded",
      "create database recorded"
    )
    const sql = yield* connect(yield* Server, "recorded")
    const created = run("create table users (id int primary key, name text)")
    return yield* Effect.provideService(Effect.scoped(Effect.andThen(created, test)), SqlClient.SqlClient, sql)
  })

/** Starts a process, and gives the function by which a viewer reads a name there. */
export const startViewing = (release: string) =>
  Effect.gen(function* () {
    const load = (id: number) => Effect.andThen(Viewer, findName(id))
    const nameOf = inOwnProcess(() =>
      PgCache.query("name", load, { args: Schema.Number, schema: Schema.NullOr(Schema.String), ttl: "1 hour" })
    )
    const inProcess = yield* start(PgCache.layerShared(["users"], { release, timeout: "1 minute" }))
    const read = (id: number, role: string) => inProcess(Effect.provideService(nameOf(id), Viewer, { role }))
    // By its first load, a process learns of the services, and begins to follow the log.
    return yield* Effect.as(read(0, "guest"), read)
  })

/** Gives the teams 1 and 2 an admin, whose term begins now and lasts for another half hour. */
export const addAdmins = (name: string) =>
  run(
    "alter table users add team int, add role text, add bio text, add since timestamptz, add until timestamptz",
    "create index on users (team, role)",
    `insert into users select id, '${name}', id, 'admin', '', now(), now() + interval '30 minutes'
      from generate_series(1, 2) as id`
  )

/** Starts a process, and gives the function that reads a team's admin there, by two equalities and the clock. */
export const startReadingAdmins = Effect.gen(function* () {
  const load = (team: number) =>
    Effect.map(
      withSql(
        (sql) => sql<{ name: string }>`select name, since, until from users
          where team = ${team} and role = 'admin' and until > now()`
      ),
      ([row]) => row?.name ?? null
    )
  const adminOf = inOwnProcess(() =>
    PgCache.query("admin", load, { args: Schema.Number, schema: Schema.NullOr(Schema.String), ttl: "1 hour" })
  )
  const inProcess = yield* start(PgCache.layerShared(["users"], { release: "1", timeout: "1 minute" }))
  const read = (team: number) => inProcess(adminOf(team))
  // By its first load, a process also learns which columns the id in a condition stands for.
  return yield* Effect.as(read(0), read)
})

export const sharedWords = Effect.gen(function* () {
  const { name } = NamedTable.make("users")
  const definition = definitionOf(yield* value(definitionFactsSql))
  return { ...logWordsOf(yield* value(logFactsSql(name)), name), definition }
})
