/** Finds a transaction of Effect's SQL clients by the shape of its service, so that the service's key may change. */
import type * as Context from "effect/Context"
import * as Predicate from "effect/Predicate"
import * as Fibers from "./Fibers.ts"

/** The service of an SQL transaction is a pair of a connection and a nesting depth. */
export const isTransaction = (service: unknown): service is readonly [connection: object, depth: number] =>
  Array.isArray(service) && Predicate.isNumber(service[1]) && Predicate.hasProperty(service[0], "executeUnprepared")

/** The result for each context that was searched. A search visits every service, and most calls repeat a context. */
const searched = new WeakMap<object, object | null>()

/** The transaction service of the SQL client whose transaction began last, or undefined if the context has none. */
export const transactionIn = (context: Context.Context<never>): object | undefined => {
  let last = searched.get(context)
  if (last === undefined) {
    last = null
    for (const service of Fibers.mapOf(context).values()) if (isTransaction(service)) last = service
    searched.set(context, last)
  }
  return last ?? undefined
}
