/** Effect's SQL client, which the layer always shares. */

import { PgClient } from "@effect/sql-pg"
import { Cause, Effect, Exit, Layer, ManagedRuntime, Redacted, Stream } from "effect"
import { SqlClient } from "effect/sql"
import { declared, type Open, optionsOf, type Sql } from "./Application.ts"

type Run = <A, E>(effect: Effect.Effect<A, E>) => Promise<Exit.Exit<A, E>>

const settled = <A, E>(exit: Exit.Exit<A, E>): Promise<A> =>
  Exit.isSuccess(exit) ? Promise.resolve(exit.value) : Promise.reject(Cause.squash(exit.cause))

/** Runs a body of promises inside an effect. Its `run` has that effect's context, and so its transaction. */
const inside = (body: (run: Run) => Promise<void>) =>
  Effect.flatMap(Effect.context<never>(), (runtime) =>
    Effect.tryPromise({
      try: () => body((effect) => Effect.runPromiseWith(runtime)(Effect.exit(effect))),
      catch: (error) => error
    })
  )

const sqlOf = (sql: SqlClient.SqlClient, run: Run): Sql => ({
  query: ({ text, values }) => run(sql.unsafe(text, values)).then(settled),
  cursor: (text) => run(Stream.runCollect(sql.unsafe(text).stream)).then(settled),
  transaction: (body) => run(sql.withTransaction(inside((run) => body(sqlOf(sql, run))))).then(settled)
})

export const effectSql: Open = async ({ setting, subject, url }) => {
  const options = { url: Redacted.make(url), maxConnections: setting.size, prepare: !setting.hasPgBouncer }
  const bare = PgClient.layer({ ...options, connectTimeout: "1 hour" })
  const database = subject ? bare.pipe(subject.Transactions.track(SqlClient.SqlClient, { singleWrites: true })) : bare
  const runtime = ManagedRuntime.make(database)
  const run: Run = (effect) => runtime.runPromise(Effect.exit(effect))
  const [sql, context] = await runtime.runPromise(
    Effect.all([SqlClient.SqlClient, Effect.context<SqlClient.SqlClient>()])
  )
  return {
    sql: sqlOf(sql, run),
    hold: (body) => {
      const held = Effect.flatMap(sql.reserve, (connection) =>
        inside((run) =>
          body({
            query: ({ text, values = [] }) => run(connection.execute(text, values, undefined)).then(settled),
            cursor: (text) => run(Stream.runCollect(connection.executeStream(text, [], undefined))).then(settled)
          })
        )
      )
      return run(Effect.scoped(held)).then(settled)
    },
    layer:
      subject &&
      Layer.provide(
        subject.Outbox.layer(declared(subject, setting), optionsOf(setting)),
        Layer.succeedContext(context)
      ),
    close: () => runtime.dispose()
  }
}
