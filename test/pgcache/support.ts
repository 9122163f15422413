/** What the tests of `PgCache` share: a database for each test, with the table `users`, and a query that counts its loads. */

import { Effect, Layer, Logger, Schema, type Scope } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { limits } from "../../src/pgcache/read/LoadTiming.ts"
import { connect, run, Server } from "../outbox/support.ts"

export { connect, run, Server, serverLayer, session } from "../outbox/support.ts"

// On a busy machine, any load could pass for hung, and be judged only after its caller has the value.
limits.leastPatience = 3_600_000
limits.longestDelay = 3_600_000

export const users = PgCache.table("users", { id: "integer", team: "text" })

let databases = 0

/** Runs a test with a database of its own. `users` is migrated, and has Ada and Bob of the team "a", and Cy of "b". */
export const isolated = <A, E>(test: Effect.Effect<A, E, Scope.Scope | Server | SqlClient.SqlClient>) =>
  Effect.gen(function* () {
    const server = yield* Server
    const database = `pgcache_${databases++}`
    yield* (yield* connect(server, "postgres")).unsafe(`create database ${database}`)
    const prepared = run(
      "create table users (id int primary key, name text not null default '', team text)",
      "insert into users values (1, 'Ada', 'a'), (2, 'Bob', 'a'), (3, 'Cy', 'b')",
      PgCache.migration([users])
    )
    return yield* Effect.scoped(Effect.andThen(prepared, test)).pipe(
      Effect.provideService(SqlClient.SqlClient, yield* connect(server, database)),
      Effect.provide(Logger.layer([]))
    )
  }).pipe(Effect.scoped)

/** Builds a layer, which stands for one process, and gives the function that runs an effect in it. */
export const start = <R>(layer: Layer.Layer<PgCache.PgCache, never, R>) =>
  Effect.map(
    Layer.build(layer),
    (context) =>
      <A, E, S>(effect: Effect.Effect<A, E, S>) =>
        Effect.provide(effect, context)
  )

export const findName = (id: number) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) =>
    Effect.map(sql<{ name: string }>`select name from users where id = ${id}`, ([row]) => row?.name ?? null)
  )

/** A query for a user's name. `loads` lists the ids that it has loaded. */
export const names = () => {
  const loads: Array<number> = []
  const load = (id: number) => {
    loads.push(id)
    return findName(id)
  }
  const nameOf = PgCache.query("name", load, {
    args: Schema.Number,
    schema: Schema.NullOr(Schema.String),
    ttl: "1 hour",
    reads: (id) => [users.where({ id })]
  })
  return { nameOf, loads }
}
