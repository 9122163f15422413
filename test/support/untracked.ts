/** Transactions of Effect's SQL client, without a database and without `Transactions.track`. */
import { Context, Effect } from "effect"
import { SqlClient } from "effect/sql"

let clients = 0

/** Makes the `withTransaction` of a new client with one connection. `commit` runs in the place of its `COMMIT`. */
export const untrackedTransaction = (commit: Effect.Effect<void> = Effect.void) => {
  const nothing = () => Effect.void
  const connection = { executeUnprepared: nothing }
  return SqlClient.makeWithTransaction({
    transactionService: Context.Service<never, readonly [conn: object, depth: number]>(`test/transaction/${clients++}`),
    spanAttributes: [],
    acquireConnection: () => Effect.succeed(connection),
    begin: nothing,
    savepoint: nothing,
    commit: () => commit,
    rollback: nothing,
    rollbackSavepoint: nothing
  })
}
