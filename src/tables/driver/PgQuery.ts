/**
 * Wraps node-postgres's `query` in all its forms: with a promise, a callback, or a submittable such as a cursor. The
 * cache thus sees each statement, and can hold a write's answer back until its entries are invalidated.
 *
 * Each statement goes through a `Sender`. Its `observe` records the statement. Its `runOrQueue` runs a function at
 * once, or queues it while the cache has borrowed the connection to read what has changed (`isLent`).
 */
import * as Predicate from "effect/Predicate"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as Callers from "../observe/Callers.ts"
import * as Outputs from "../observe/Outputs.ts"
import { type Sender, type Statement, send } from "./Sender.ts"

export type Callback = Callers.Callback

export interface Queryable {
  readonly query: (...parts: Array<unknown>) => Promise<unknown>
}

export const isCallback = (value: unknown): value is Callback => typeof value === "function"

/**
 * Binds a callback, which the driver calls from a socket, to the caller's async context. Statements in the callback
 * then count for the caller's transaction and loads (computations of cached values). `Callers.bound` does that only
 * once a load has been observed, and until then returns the callback unchanged.
 */
export const bound = (callback: Callback): Callback => {
  const inLoads = Callers.bound(callback)
  if (inLoads !== callback) return inLoads
  const inContext = AsyncContext.bind((parts: Array<unknown>) => callback(...parts))
  return (...parts) => inContext(parts)
}

/**
 * Reads the statement from the arguments of `query`, whose first is a text, a config object, or an object such as a
 * cursor. A query stream keeps its statement in its `cursor`.
 */
export const statementOf = (query: unknown, values: unknown): Statement => {
  const { cursor, text, values: own } = typeof query === "string" ? { text: query } : Object(query)
  if (text === undefined && Predicate.isObject(cursor)) return statementOf(cursor, undefined)
  const parameters = Array.isArray(values) ? values : Array.isArray(own) ? own : []
  return { text: typeof text === "string" ? text : undefined, parameters }
}

/**
 * Copies the columns of a result, whose values later tell which rows of a joined table a cached value depends on.
 * `types` is anything with `getTypeParser`: a client, or the `types` of a query's config.
 */
const outputOf = (result: unknown, types: unknown) => {
  const { fields, rows } = Object(result)
  const parserAt = (at: number) => Object(types).getTypeParser?.(fields?.[at]?.dataTypeID, "text")
  // A column is copied only if its parser leaves numbers and texts as the server has sent them.
  return Outputs.of(rows, (at) => parserAt(at) !== undefined && Outputs.isPlain(parserAt(at)))
}

/** Makes a `query` whose statements go through `sender`. `clientOf` gives any client, for its type parsers. */
export const hook =
  (self: Queryable, sender: Sender, kind: "pool" | "client", clientOf: () => unknown) =>
  (...parts: Array<unknown>): unknown => {
    const [query, values] = parts
    const isText = typeof query === "string"
    if (!isText && !Predicate.isObject(query)) return self.query(...parts)
    const statement = statementOf(query, values)
    // `shortLived` returns its argument. It only keeps V8 from allocating the closure in the old generation.
    statement.outputOf = shortLived((result) => outputOf(result, Object(query).types ?? clientOf()))
    const isObjectOnClient = !isText && kind === "client"
    if (isObjectOnClient && Predicate.hasProperty(query, "submit")) {
      const wasQueued = sender.isLent
      sender.runOrQueue(() => {
        // Nobody would close a stream that was destroyed while it was queued, so it would keep the connection.
        if (wasQueued && Object(query).destroyed === true) return
        sender.observe({ ...statement, isStream: true })
        self.query(...parts)
      })
      return query
    }
    const callbackAt = parts.findIndex(isCallback)
    const callback = callbackAt > 0 || !isObjectOnClient ? parts[callbackAt] : query.callback
    if (!isCallback(callback)) return send(sender, statement, () => self.query(...parts))
    // While no transaction is open, a pool's callback needs the caller's context only for the sake of loads.
    const onAnswer = kind === "pool" && DriverTransactions.open.size === 0 ? Callers.bound(callback) : bound(callback)
    return sender.runOrQueue(() => {
      // A completion hook may give a promise of the invalidation, which the callback then waits for.
      const completionHook = sender.observe(statement)
      if (completionHook === undefined && onAnswer === callback) return void self.query(...parts)
      // Some versions write the callback into the config object, whose own callback the caller may use again.
      self.query(
        isObjectOnClient && callbackAt < 0 ? { ...query } : query,
        callbackAt === 1 ? undefined : values,
        (...all: Array<unknown>) => {
          const wait = completionHook?.(Boolean(all[0]), all[1])
          if (wait === undefined) return onAnswer(...all)
          // The call is made outside the promise chain, so that an exception in it is uncaught, as without the hook.
          void wait.then(() => queueMicrotask(() => onAnswer(...all)))
        }
      )
    })
  }
