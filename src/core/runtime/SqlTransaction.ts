/**
 * Finds a transaction of `@effect/sql` without depending on it: by the key of its service, or else by its type, since
 * a driver or a later version may have another key.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as EffectInternals from "./EffectInternals.js"
import * as Fibers from "./Fibers.js"
import * as SqlServices from "./SqlServices.js"

const connection = /* @__PURE__ */ Context.GenericTag<object>(EffectInternals.transactionKey)

/** An object that stands for the innermost transaction, or undefined if the context has none. */
export const of = (context: Context.Context<never>): object | undefined =>
  Fibers.optional(context, connection) ?? SqlServices.transactionIn(context)

/**
 * Registers an effect to run after the commit of the client's transaction. On Effect 3 this does nothing, since its SQL
 * clients have no such callbacks.
 */
export const afterCommit = (_client: object, _effect: Effect.Effect<void>): Effect.Effect<void> => Effect.void

/** Whether the SQL client has taken its transaction out of a context, as it does for callbacks after a commit. */
export const hasLeft = (_context: Context.Context<never>, _client: object): boolean => false
