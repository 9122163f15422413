/** Finds a transaction of `@effect/sql` by the key of its service, so that this package need not depend on it. */
import * as Context from "effect/Context"
import * as Fibers from "./Fibers.js"

const connection = /* @__PURE__ */ Context.GenericTag<object>("@effect/sql/SqlClient/TransactionConnection")

/** An object that stands for the innermost transaction, or undefined if the context has none. */
export const of = (context: Context.Context<never>): object | undefined => Fibers.optional(context, connection)
