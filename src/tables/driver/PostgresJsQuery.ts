/**
 * Hooks a query of postgres.js, so that the cache (through a `Sender`) sees its statement, and can hold a write's
 * result back until its entries are invalidated. Such a query is a promise that is sent only when somebody awaits it,
 * and until then it may become a fragment of another query. So it is not wrapped: it stays the driver's object, and
 * gets a prototype whose methods shadow those of its class.
 */
import * as Predicate from "effect/Predicate"
import * as Callers from "../observe/Callers.ts"
import * as Internals from "./PostgresJsInternals.ts"
import * as Source from "./PostgresJsSource.ts"
import type { Traffic } from "./PostgresJsTraffic.ts"
import { type Sender, whenFree, withCompletionHook } from "./Sender.ts"

/**
 * How a query is sent. Only a query on the pool itself has `traffic`, which counts the busy connections. The outbox,
 * which invalidates the cache after a write by queries of its own, must know whether the pool is full.
 */
export interface Route {
  readonly sender: Sender
  readonly traffic?: Traffic
}

interface State {
  readonly route: Route
  readonly source: Source.Source
  /** The driver's own prototype of the query. */
  readonly base: Readonly<Record<string, (...parts: Array<unknown>) => unknown>>
  /** Set once the query is sent. It is the promise that callers get, or null if the driver's own serves. */
  sent: Promise<unknown> | null | undefined
  /** True once `traffic` has been told of the query, which may be awaited several times. */
  isCounted: boolean
  /** True for a cursor. One with a callback is awaited like any other query. */
  isStream: boolean
  /** The rows that `forEach` has got, if a cached value is being computed. */
  rowsSeen?: Array<unknown>
}

const key = Symbol("hook")

type Query = Promise<unknown> & { [key]: State }

const callDriver = (query: Query, name: string, parts: ReadonlyArray<unknown>): unknown =>
  Reflect.apply(Object(query[key].base[name]), query, parts)

const statementOf = (source: Source.Source) => {
  const parameters: Array<unknown> = []
  return { text: Source.textOf(source, parameters), parameters }
}

/** Sends the query, unless it has been sent. `byDriver` calls a method of the driver that sends it. */
const send = (query: Query, byDriver?: () => void): Promise<unknown> | null => {
  const state = query[key]
  if (state.sent !== undefined) {
    byDriver?.()
    return state.sent
  }
  const { isStream, route, rowsSeen, source } = state
  const { sender } = route
  const written = statementOf(source)
  // The text of a template is rebuilt from its parts. Only the result shows the text that the driver has really sent.
  const sentWith = source.isRawSql ? undefined : (result: unknown) => Source.sentOf(result, written.parameters)
  // Records the statement, and may give a hook that holds the result back. Most reads outside a transaction get none.
  const observe = () => sender.observe({ ...written, sentWith, isStream, rowsSeen })
  const run = () => {
    byDriver?.()
    return new Promise((resolve, reject) => callDriver(query, "then", [resolve, reject]))
  }
  // The outbox has borrowed the connection to read what has changed, so the query waits until it is returned.
  if (sender.isLent) {
    state.sent = whenFree(sender, () => {
      const completionHook = observe()
      return withCompletionHook(run(), completionHook)
    })
    return state.sent
  }
  const completionHook = observe()
  state.sent = null
  if (completionHook === undefined) byDriver?.()
  else state.sent = withCompletionHook(run(), completionHook)
  return state.sent
}

/** Sends the query by a method of the driver that does not await it. */
const start = (query: Query, name: string, parts: ReadonlyArray<unknown>): void => {
  const sent = send(query, () => callDriver(query, name, parts))
  // Version 4 handles the errors of a reserved connection's queries itself, so a caller may await one much later.
  if (query[key].route.traffic === undefined) sent?.catch(() => {})
}

/** Leaves a cursor or a stream to the driver, since the hook cannot see its end. */
const passThrough = (query: Query): State => {
  const state = query[key]
  if (state.sent === undefined) state.route.sender.observe({ ...statementOf(state.source), isStream: true })
  state.sent ??= null
  return state
}

function stream(query: Query, name: "readable" | "writable", parts: ReadonlyArray<unknown>): unknown {
  const state = passThrough(query)
  state.isCounted = true
  state.route.traffic?.copy(query)
  return callDriver(query, name, parts)
}

/** The methods that shadow the driver's. */
const methods: Readonly<Record<string, (this: Query, ...parts: Array<never>) => unknown>> = {
  // biome-ignore lint/suspicious/noThenProperty: the query is a promise already
  then(onValue, onError) {
    const [state, sent] = [this[key], send(this)]
    if (!state.isCounted) state.route.traffic?.count(this)
    state.isCounted = true
    return sent === null ? callDriver(this, "then", [onValue, onError]) : sent.then(onValue, onError)
  },
  catch(onError) {
    return this.then(undefined, onError)
  },
  finally(onEnd) {
    return Promise.prototype.finally.call(this, onEnd)
  },
  execute() {
    start(this, "execute", [])
    return this
  },
  forEach(onRow: (...parts: Array<unknown>) => unknown) {
    const rows: Array<unknown> | undefined = Callers.recordings().length > 0 ? [] : undefined
    const keepRow = (row: object, result: unknown) => {
      rows?.push({ ...row })
      return onRow(row, result)
    }
    if (rows !== undefined) this[key].rowsSeen = rows
    start(this, "forEach", [rows === undefined ? onRow : keepRow])
    return this
  },
  cursor(...parts) {
    this[key].isStream = true
    if (parts.some(Predicate.isFunction)) return callDriver(this, "cursor", parts)
    const { traffic } = passThrough(this).route
    const rows: AsyncIterable<unknown> = Object(callDriver(this, "cursor", parts))
    return traffic?.cursor(rows) ?? rows
  },
  join(given: Iterable<unknown>) {
    const items = [...given]
    return hookQuery(Object(callDriver(this, "join", [items])), Source.ofJoin(this, items), this[key].route)
  },
  readable(...parts) {
    return stream(this, "readable", parts)
  },
  writable(...parts) {
    return stream(this, "writable", parts)
  }
}

/** The hook's prototype for each class of queries. A program may have several copies of the driver. */
const prototypes = new WeakMap<object, object>()

const prototypeOver = (base: object): object => {
  const made = Object.create(
    base,
    Internals.originOf(base, (query) => Source.of(query)?.strings)
  )
  for (const [name, value] of Object.entries(methods)) {
    if (name in base) Object.defineProperty(made, name, { value, configurable: true, writable: true })
  }
  return made
}

/** Hooks a query that the driver has just made. `source` has the parts that it was written from. */
export const hookQuery = (query: object, source: Source.Source, route: Route): object => {
  const base = Object.getPrototypeOf(query)
  Object.setPrototypeOf(query, prototypes.getOrInsertComputed(base, prototypeOver))[key] = {
    route,
    source,
    base,
    sent: undefined,
    isCounted: false,
    isStream: false
  }
  return Source.remember(query, source)
}
