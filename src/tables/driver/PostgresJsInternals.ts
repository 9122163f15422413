/**
 * The private members of postgres.js 3 that the cache's wrapper of that driver (the hook) uses, each for a fault that
 * it would otherwise cause or make more likely. Version 4 needs none of this.
 */
import * as Predicate from "effect/Predicate"

export interface Options {
  debug?: unknown
  onclose?: ((id: unknown, ...rest: Array<unknown>) => void) | undefined
}

/** A reserved connection. */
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
 * Makes the function that watches a reserved connection. If one has closed, postgres.js 3 still sends its queries, and
 * its `release` puts it back into the pool, either of which ends the process. The hook keeps a connection reserved
 * while its write waits, so it has to know. The option `onclose` tells a connection's id, and so does the option
 * `debug`, if it is set while a query's `handler` runs. Without `handler`, nothing is watched.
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
      // The option also makes an error show its query's values, so it is set only once the query has been built.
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
 * Records the frame that has called `trap`. postgres.js 3 appends a query's `origin` to the stack of its error, and
 * records only four frames for that, of which the hook's would take the last. With `debug` it records enough.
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
