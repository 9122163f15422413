/**
 * Replaced because each SQL client of Effect 4 has a key of its own for its transactions. A reference has the key of
 * the innermost one.
 */
import * as Context from "effect/Context"

const innermost = /* @__PURE__ */ Context.Service<never, Context.Key<never, object>>(
  "effect/sql/CurrentTransactionService"
)

/** An object that stands for the innermost transaction, or undefined if the context has none. */
export const of = (context: Context.Context<never>): object | undefined => {
  const key = Context.getOrUndefined(context, innermost)
  return key === undefined ? undefined : Context.getOrUndefined(context, key)
}
