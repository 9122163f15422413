/** The layers of a service with Effect SQL, as the guide's page on PostgreSQL builds them. */

import * as PgClient from "@effect/sql-pg/PgClient"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Redacted from "effect/Redacted"
import * as SqlClient from "effect/sql/SqlClient"
import { Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { type Place, urlOfDatabase } from "./Place.ts"

export const run = (text: string, ...values: ReadonlyArray<number>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe<{ readonly [column: string]: unknown }>(text, values))

export const inTransaction = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.withTransaction(effect))

/** A client whose writes wait for nothing. */
export const plain = (place: Place) => PgClient.layer({ url: Redacted.make(urlOfDatabase(place)) })

const outbox = (tables: ReadonlyArray<Outbox.Rule>, options?: Outbox.LayerOptions) =>
  Layer.provide(Outbox.layer(tables, options), Layer.effectDiscard(run(Outbox.migration(tables))))

/** A client whose writes wait for their invalidation, with the triggers and the outbox's layer. */
export const tracked = (place: Place, tables: ReadonlyArray<Outbox.Rule>, options?: Outbox.LayerOptions) =>
  Layer.provideMerge(
    outbox(tables, options),
    plain(place).pipe(Transactions.track(SqlClient.SqlClient, { singleWrites: true }))
  )

/** Like {@link tracked}, but its writes do not wait. */
export const untracked = (place: Place, tables: ReadonlyArray<Outbox.Rule>) =>
  Layer.provideMerge(outbox(tables), plain(place))
