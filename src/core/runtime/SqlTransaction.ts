/**
 * Finds the transaction of Effect's `SqlClient` that a context is in, since the cache must hold its removals back until
 * the commit. Each SQL client keeps its transaction as a service under a context key of its own, and a further service
 * holds the key of the innermost transaction. A client also runs callbacks after a commit, such as Reactivity's.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as EffectInternals from "./EffectInternals.ts"
import * as Fibers from "./Fibers.ts"
import * as SqlServices from "./SqlServices.ts"

/**
 * Returns an object that identifies the innermost transaction, or undefined if the context has none. A callback that
 * runs after a commit still has the context key of the ended transaction, and may be inside another client's
 * transaction, so all services are searched if the key finds nothing.
 */
export const of = (context: Context.Context<never>): object | undefined => {
  const key = EffectInternals.transactionKey(context)
  // A missing key proves nothing until a feature test has shown that Effect sets it in every transaction.
  if (key === undefined && EffectInternals.namesTransactions()) return undefined
  return (key && Context.getOrUndefined(context, key)) ?? SqlServices.transactionIn(context)
}

/**
 * The members of an `SqlClient` that are used here. They may be missing, since `Transactions.track` accepts any object
 * with a `withTransaction`.
 */
interface Client {
  readonly afterCommit?: (effect: Effect.Effect<void>) => Effect.Effect<void>
  readonly transactionService?: Context.Key<never, object>
}

/** Has an effect run after the commit of the client's transaction, before the callbacks that are added later. */
export const afterCommit = (client: Client, effect: Effect.Effect<void>): Effect.Effect<void> =>
  client.afterCommit?.(effect) ?? Effect.void

/** Whether the client has taken its transaction out of a context, as it does for the callbacks after a commit. */
export const hasLeft = (context: Context.Context<never>, { transactionService }: Client): boolean =>
  transactionService !== undefined && Context.getOrUndefined(context, transactionService) === undefined

/**
 * The connection of a transaction that {@link of} has given, and whether it is the outermost and not a savepoint.
 * Effect's service is a pair of a connection and a depth. A service of any other shape counts as outermost.
 */
export const levelOf = (id: object): { readonly connection: object; readonly isOutermost: boolean } =>
  SqlServices.isTransaction(id)
    ? { connection: id[0], isOutermost: id[1] === 0 }
    : { connection: id, isOutermost: true }

/** A transaction, or its innermost savepoint. */
export interface Open {
  readonly id: object
  /** Runs an effect after the commit, or at once if the transaction has ended. A rollback drops it. */
  readonly afterCommit: (effect: Effect.Effect<void>) => Effect.Effect<void>
}

/** The transactions of all SQL clients in a context. */
export const allIn = (context: Context.Context<never>): ReadonlyArray<Open> => {
  const innermost = of(context)
  if (innermost === undefined) return []
  return [...Fibers.mapOf(context)].flatMap(([key, id]) =>
    id === innermost || SqlServices.isTransaction(id)
      ? { id: Object(id), afterCommit: (effect: Effect.Effect<void>) => EffectInternals.afterCommit(key, effect) }
      : []
  )
}
