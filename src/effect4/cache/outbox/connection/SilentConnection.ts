/**
 * Gets rid of a database connection that has stopped answering. Replaced because the driver for Effect 4 closes such a
 * connection by itself when an interrupted query gets no answer, so no private member of the driver is needed.
 */
import * as Effect from "effect/Effect"
import type * as SqlClient from "effect/sql/SqlClient"
import type * as SqlError from "effect/sql/SqlError"

/**
 * Says what to do with the query of a silent connection. Here it is always interrupted, and the driver does the rest.
 */
export const abandon = (_connection: unknown): "leave" | "interrupt" => "interrupt"

/** Does nothing, since this edition needs no private member of the driver whose absence it could warn of. */
export const check = (_sql: SqlClient.SqlClient): Effect.Effect<void, SqlError.SqlError> => Effect.void
