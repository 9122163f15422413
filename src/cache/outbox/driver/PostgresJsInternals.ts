/**
 * The private members of postgres.js 3 that the hook uses, each for a fault that the hook would otherwise cause. Version
 * 4 needs none of this.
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
 * its `release` puts it back into the pool, either of which ends the process. The hook keeps a connection reserved while
 * its write waits, so it has to know. The option `onclose` tells a connection's id, and so does the option `debug`, if it
 * is set while a query's `handler` runs. Without `handler`, nothing is watched.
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
    const identifying = (send: () => void) => {
      const { debug } = options
      options.debug = (id: unknown, ...rest: Array<unknown>) => {
        isKnown = true
        listeners.set(id, onClosed)
        if (typeof debug === "function") debug(id, ...rest)
      }
      try {
        send()
      } finally {
        options.debug = debug
      }
    }
    const guard: Reservation["guard"] = (query) => {
      const { handler, reject } = Object(query)
      if (!Predicate.isFunction(handler)) return query
      const guarded = () =>
        isClosed ? reject(closedError()) : isKnown ? handler(query) : identifying(() => handler(query))
      return Object.assign(query, { handler: Object.assign(guarded, handler) })
    }
    return { isClosed: () => isClosed, guard }
  }
}

/** The stack at which each template was first used, by the template's strings. */
const stacks = /* @__PURE__ */ new WeakMap<object, { stack?: string }>()

/**
 * Records where a template is written, from the frame below `trap` on. postgres.js 3 appends a query's `origin` to the
 * stack of its error, and records only four frames for that, of which the hook's would take the last.
 */
export const recordOrigin = (query: object, strings: object, trap: (...parts: never) => unknown): void => {
  if (!("origin" in query) || stacks.has(strings)) return
  const holder = {}
  Object(Error).captureStackTrace?.(holder, trap)
  stacks.set(strings, holder)
}

/** The members that give a hooked query the recorded origin. `stringsOf` gives the strings of its template. */
export const originOf = (base: object, stringsOf: (query: object) => object | undefined): PropertyDescriptorMap => {
  function get(this: object): unknown {
    return stacks.get(stringsOf(this) ?? this)?.stack ?? Reflect.get(base, "origin", this)
  }
  return "origin" in base ? { origin: { get, configurable: true } } : {}
}
