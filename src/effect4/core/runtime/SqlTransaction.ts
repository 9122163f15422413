/**
 * Finds the SQL transaction that a context is in. Replaced because each SQL client of Effect 4 has a key of its own for
 * its transactions. A reference has the key of the innermost one. A client also runs callbacks after a commit, and
 * Reactivity's invalidations are among them.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as EffectInternals from "./EffectInternals.js"
import * as SqlServices from "./SqlServices.js"

/**
 * An object that stands for the innermost transaction, or undefined if the context has none. A callback after a commit
 * still has the key of the transaction that ended, and may be in that of another client.
 */
export const of = (context: Context.Context<never>): object | undefined => {
  const key = EffectInternals.transactionKey(context)
  if (key === undefined && EffectInternals.namesTransactions()) return undefined
  return (key && Context.getOrUndefined(context, key)) ?? SqlServices.transactionIn(context)
}

/** Anything with a `withTransaction` can be tracked, and may lack these members of an `SqlClient`. */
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
