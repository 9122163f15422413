/**
 * Stand-ins for Sentry 11, dd-trace 6 and OpenTelemetry, with the shapes of their storages and stores. Each is compiled
 * under a file name of its own, since the cache knows a tracer by its path.
 */
// @ts-nocheck: The stand-ins are compiled from their sources, and so can use nothing around them.
import { AsyncLocalStorage } from "node:async_hooks"
import { channel } from "node:diagnostics_channel"
import { runInThisContext } from "node:vm"

export interface Tracer {
  /** Serves a request, in which the program has told the tracer its user, if it has one. */
  readonly request: <A>(user: string | undefined, serve: () => A) => A
  /** The ways in which a program asks for that user. */
  readonly ways: Record<string, () => string | undefined>
  /** Gives a function that reads the storage before and after it calls this one. */
  readonly patch: <F>(original: F) => F
  /** Publishes a statement on a channel to which the tracer listens. */
  readonly publish: () => void
  readonly startSpan: <A>(body: () => A) => A
}

const sentry = (Storage) => {
  class Scope {
    _user = {}
    _propagationContext = { traceId: Math.random() }
    getUser() {
      return this._user
    }
  }
  const storage = new Storage()
  const getUser = () => storage.getStore()?.isolationScope.getUser().id
  const request = (id, serve) => {
    const isolationScope = Object.assign(new Scope(), { _user: id === undefined ? {} : { id } })
    return storage.run({ scope: new Scope(), isolationScope }, serve)
  }
  return { storage, request, ways: { getUser } }
}

const datadog = (Storage) => {
  const storage = new (class extends Storage {
    getHandle() {
      return super.getStore()
    }
    getStore(handle) {
      return handle ?? super.getStore()
    }
  })()
  class Span {
    #context
    constructor(user) {
      const own = user === undefined ? {} : { user }
      this.#context = { _spanId: Math.random(), _baggageItems: own, _tags: { "http.url": Math.random(), ...own } }
    }
    context() {
      return this.#context
    }
  }
  const getBaggageItem = () => storage.getStore()?.span.context()._baggageItems.user
  const getTag = () => storage.getHandle()?.span.context()._tags.user
  const request = (user, serve) => storage.run({ span: new Span(user) }, serve)
  return { storage, request, ways: { getBaggageItem, getTag } }
}

const openTelemetry = (Storage) => {
  const storage = new Storage()
  const [span, baggage] = ["OpenTelemetry Context Key SPAN", "OpenTelemetry Baggage Key"].map(Symbol.for)
  const request = (user, serve) => {
    const values = new Map([[span, new AbortController()]])
    if (user !== undefined) values.set(baggage, { getAllEntries: () => [["user", { value: user }]] })
    if (user !== undefined) values.set(Symbol.for("user"), user)
    const context = { _currentContext: values, getValue: (key) => values.get(key), setValue() {}, deleteValue() {} }
    return storage.run(context, serve)
  }
  const getBaggage = () => storage.getStore()?.getValue(baggage)?.getAllEntries()[0][1].value
  const getValue = () => storage.getStore()?.getValue(Symbol.for("user"))
  return { storage, request, ways: { getBaggage, getValue } }
}

const instrumented = ({ storage, ...api }, statements) => {
  statements.subscribe(() => storage.getStore())
  const deep = (levels) => (levels === 0 ? storage.getStore() : deep(levels - 1))
  const patch = (original) =>
    function patched(...parts) {
      deep(20)
      queueMicrotask(() => storage.getStore())
      return original.apply(this, parts)
    }
  const startSpan = (body) => storage.run(storage.getStore(), body)
  return { ...api, patch, startSpan, publish: () => statements.publish({}) }
}

export const packages = { "@sentry/core": sentry, "dd-trace": datadog, "@opentelemetry/api": openTelemetry }

/** Compiles a function as a part of this file. */
export const inFile = <F>(filename: string, f: F): F => runInThisContext(`(${f})`, { filename })

/** A tracer as npm installs it, or as a part of a program's bundle. */
export const make = (name: keyof typeof packages, isBundled: boolean): Tracer => {
  const file = isBundled ? "/app/bundle.js" : `/app/node_modules/${name}/index.js`
  return inFile(file, instrumented)(inFile(file, packages[name])(AsyncLocalStorage), channel(Symbol()))
}
