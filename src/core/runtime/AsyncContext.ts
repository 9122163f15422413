/**
 * The `AsyncLocalStorage` context in which a program serves a request, and keeps its user, tenant or trace. The runtime
 * hands the context on to the promises, timers and sockets that are made in it. So code that waits on something which
 * another request has made would go on in the wrong context.
 *
 * This module does not import `node:async_hooks`, because it also runs where that is missing. It then does nothing.
 */
import { asyncHooks, emptyResource, type Storage } from "./NodeInternals.ts"

const Resource = asyncHooks()?.AsyncResource

/**
 * An empty async context, which belongs to no request. An ordinary `AsyncResource` would keep the context of the
 * request, if any, during which this module is loaded.
 */
const emptyContext = Resource && emptyResource(Resource)

/** Returns a function that always calls `f` in the async context that is current when `bind` is called. */
export const bind = <A, B>(f: (a: A) => B): ((a: A) => B) => {
  if (Resource === undefined) return f
  const here = new Resource("effect-ghostdb")
  return (a) => here.runInAsyncScope(f, undefined, a)
}

/** Identifies the storages of this package, in all its copies. */
const ownStorageMark = Symbol.for("effect-ghostdb/ownStorage")

/**
 * Makes an `AsyncLocalStorage` for this package's own state; undefined where that class is missing. Unlike a program's
 * storage, it says nothing about who the caller is, so it never becomes part of a key.
 */
export const ownStorage = <Store>(): Storage<Store> | undefined => {
  const hooks = asyncHooks()
  return hooks && Object.assign(new hooks.AsyncLocalStorage<Store>(), { [ownStorageMark]: true })
}

export const isOwn = (storage: unknown): boolean => ownStorageMark in Object(storage)

/** Calls `f` in the empty context. Connections, timers and fibers outlive the request that first needs them. */
export const outside = <A>(f: () => A): A =>
  emptyContext === undefined ? f() : emptyContext.runInAsyncScope(f, undefined, undefined)
