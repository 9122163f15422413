/**
 * Gets rid of a connection that has fallen silent. Replaced because the driver for Effect 4 closes one by itself when an
 * interrupted query gets no answer, so no private member is needed.
 */
import * as Effect from "effect/Effect"
import type * as SqlClient from "effect/sql/SqlClient"
import type * as SqlError from "effect/sql/SqlError"

/** Tells what must become of the connection's query. */
export const abandon = (_connection: unknown): "leave" | "interrupt" => "interrupt"

/** There is nothing to warn of. */
export const check = (_sql: SqlClient.SqlClient): Effect.Effect<void, SqlError.SqlError> => Effect.void
