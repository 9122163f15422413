/** The layers of a service with Effect SQL, as the guide's page on PostgreSQL builds them. */
import * as SqlClient from "@effect/sql/SqlClient"
import * as PgClient from "@effect/sql-pg/PgClient"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import { Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { type Place, urlOfDatabase } from "./Place.js"

export const run = (text: string, ...values: ReadonlyArray<number>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe<{ readonly [column: string]: unknown }>(text, values))

export const inTransaction = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.withTransaction(effect))

/** A client whose writes wait for nothing. */
export const plain = (place: Place) => PgClient.layer({ url: Redacted.make(urlOfDatabase(place)) })

/** A client whose writes wait for their invalidation, with the triggers and the outbox's layer. */
export const tracked = (place: Place, tables: ReadonlyArray<Outbox.Rule>, options?: Outbox.LayerOptions) =>
  Outbox.layer(tables, options).pipe(
    Layer.provide(Layer.effectDiscard(run(Outbox.migration(tables)))),
    Layer.provideMerge(plain(place).pipe(Transactions.track(SqlClient.SqlClient, { singleWrites: true })))
  )
