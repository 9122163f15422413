/**
 * Keeps stores right when they are used in transactions of your database. There is one rule: in a transaction a store
 * is empty, and each write to it becomes a removal after the outermost transaction has ended.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Transaction from "./cache/transactions/Transaction.js"
import * as misuse from "./model/misuse.js"
import { illegal } from "./model/shown.js"

/**
 * The part of an `SqlClient` that {@link track} needs.
 *
 * @category models
 * @since 0.2.0
 */
export interface Transactional {
  readonly withTransaction: <R, E, A>(self: Effect.Effect<A, E, R>) => Effect.Effect<A, unknown, R>
}

/**
 * Applies the rule to each `withTransaction` of the SQL client that a layer provides.
 *
 * @example
 * import { SqlClient } from "@effect/sql"
 * import { PgClient } from "@effect/sql-pg"
 * import { Transactions } from "effect-ghostdb"
 *
 * const Database = PgClient.layer({ database: "shop" }).pipe(Transactions.track(SqlClient.SqlClient))
 *
 * @category layers
 * @since 0.2.0
 */
export const track =
  <Id, Client extends Transactional>(tag: Context.Tag<Id, Client>) =>
  <Out, E, In>(layer: Layer.Layer<Id | Out, E, In>): Layer.Layer<Id | Out, E, In> =>
    Layer.tap(layer, (context) =>
      Effect.sync(() => {
        const client = Option.getOrUndefined(Context.getOption(context, tag))
        if (typeof client?.withTransaction !== "function") {
          throw illegal(`Transactions.track: the layer provides no ${tag.key} that has a withTransaction`)
        }
        const untracked = client.withTransaction.bind(client)
        const withTransaction: typeof untracked = (body, ...rest) =>
          Transaction.run(untracked(Transaction.register(body), ...rest), client)
        // The client is changed in place, because its layer also provides it under the driver's own tag.
        Object.assign(client, { withTransaction })
      })
    )

/**
 * Applies the rule to a transaction of another library, such as Kysely, Drizzle or Prisma. The effect must last from
 * before the transaction begins until it has committed or rolled back. So if it waits for a promise, make it
 * uninterruptible: the promise would go on, and commit after the removals.
 *
 * @category caching
 * @since 0.2.0
 */
export const around = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() => Transaction.run(misuse.effect("Transactions.around takes an effect", self), undefined))

/**
 * Lets an effect use the cache as if there were no transaction. It is for commands that have nothing to do with the
 * database: the effect's queries still run on the transaction's connection, even in a fiber that outlives the
 * transaction, so a load in it could cache a row that is never committed.
 *
 * @category caching
 * @since 0.2.0
 */
export const outside = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() => Transaction.outside(misuse.effect("Transactions.outside takes an effect", self)))
