/**
 * The uses of private members of postgres.js 3 by the **hook**, the cache's proxy around that driver. Each prevents a
 * fault that the hook would otherwise cause or make more likely. Version 4 needs none of this.
 */
import * as Predicate from "effect/Predicate"

export interface Options {
  debug?: unknown
  onclose?: ((id: unknown, ...rest: Array<unknown>) => void) | undefined
}

export interface Reservation {
  readonly isClosed: () => boolean
  /** Takes each query that is made for this connection. Once the connection has closed, the query fails instead. */
  readonly guard: <A extends object>(query: A) => A
}

const closedError = () =>
  Object.assign(new Error("the reserved connection has closed"), {
    code: "CONNECTION_CLOSED",
    errno: "CONNECTION_CLOSED"
  })

/**
 * Makes the function that watches a reserved connection. If such a connection has closed, postgres.js 3 still sends its
 * queries, and its `release` puts it back into the pool. Either crashes the process. The hook keeps a connection
 * reserved after a commit until the cache is invalidated, so it has to know of a close.
 *
 * The option `onclose` gets the id of the connection that has closed. To learn the reserved connection's id, the option
 * `debug` is set while a query's private `handler` sends it, since the driver passes the id to `debug` too. If queries
 * have no `handler`, nothing is watched.
 */
export const reservations = (options: Options): (() => Reservation) => {
  /** The function to call when a connection closes, by the connection's id. */
  const listeners = new Map<unknown, () => void>()
  const { onclose } = options
  options.onclose = (id, ...rest) => {
    listeners.get(id)?.()
    onclose?.(id, ...rest)
  }
  return () => {
    let [isKnown, isClosed] = [false, false]
    const onClosed = () => {
      isClosed = true
    }
    const identifying = (query: object, send: () => void) => {
      const { debug } = options
      const tell = (id: unknown, ...rest: Array<unknown>) => {
        isKnown = true
        listeners.set(id, onClosed)
        if (typeof debug === "function") debug(id, ...rest)
      }
      // A query that is built while `debug` is set shows its values in its errors. So the getter gives `tell` only once
      // the query has been built, and has a `statement`.
      Object.defineProperty(options, "debug", { get: () => (!isKnown && Object(query).statement ? tell : debug) })
      try {
        send()
      } finally {
        Object.defineProperty(options, "debug", { value: debug, writable: true })
      }
    }
    const guard: Reservation["guard"] = (query) => {
      const { handler } = Object(query)
      if (!Predicate.isFunction(handler)) return query
      const guarded = () => {
        if (isClosed) Object(query).reject(closedError())
        else if (isKnown) handler(query)
        else identifying(query, () => handler(query))
      }
      return Object.assign(query, { handler: Object.assign(guarded, handler) })
    }
    return { isClosed: () => isClosed, guard }
  }
}

/** The line on which each template is written, as a stack of one frame, by the template's strings. */
const stacks = new WeakMap<object, { stack?: string }>()

/**
 * Records the line of the user's code that has called `trap`, the proxy's handler for a tagged template. postgres.js 3
 * appends a query's `origin`, the stack at its creation, to the stack of its error. It records only four frames for
 * that, and the hook's own frame would push the user's out. With `debug` the driver records enough frames.
 */
export const recordOrigin = (query: object, strings: object, trap: (...parts: never) => unknown): void => {
  if (!("origin" in query) || stacks.has(strings)) return
  const [holder, engine] = [{}, Object(Error)]
  const { stackTraceLimit } = engine
  engine.stackTraceLimit = 1
  engine.captureStackTrace?.(holder, trap)
  engine.stackTraceLimit = stackTraceLimit
  stacks.set(strings, holder)
}

/** The members that give a hooked query the recorded origin. `stringsOf` gives the strings of its template. */
export const originOf = (base: object, stringsOf: (query: object) => object | undefined): PropertyDescriptorMap => {
  function get(this: object): unknown {
    const recorded = Object(this).handler?.debug ? undefined : stacks.get(stringsOf(this) ?? this)
    return recorded?.stack ?? Reflect.get(base, "origin", this)
  }
  return "origin" in base ? { origin: { get, configurable: true } } : {}
}
