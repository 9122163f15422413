/**
 * The `AsyncLocalStorage` context in which a program serves a request: there it keeps the user, the tenant, the trace.
 * The runtime hands it on to what is made in it (promises, timers, sockets). So what one request makes and another one
 * wakes would go on with the wrong one.
 *
 * No import of `node:async_hooks`: this module also runs where it does not exist, and then does nothing.
 */
import * as Predicate from "effect/Predicate"

/** The part of Node.js' `AsyncResource` that is used here. */
interface Resource {
  readonly runInAsyncScope: <A, B>(f: (a: A) => B, thisArg: undefined, a: A) => B
}

type ResourceClass = new (type: string) => Resource

/** Undefined where it does not exist, and in Node.js before 20.16, which cannot look it up: see {@link provide}. */
const lookUp = (): ResourceClass | undefined => {
  const process: unknown = Reflect.get(globalThis, "process")
  if (!Predicate.hasProperty(process, "getBuiltinModule") || !Predicate.isFunction(process.getBuiltinModule)) return
  const hooks: unknown = process.getBuiltinModule("node:async_hooks")
  // The documented class of that module.
  return Predicate.hasProperty(hooks, "AsyncResource") ? (hooks.AsyncResource as ResourceClass) : undefined
}

/**
 * The context of no request. This module may be loaded in a request, which a resource made then would keep: its stores
 * are removed. They are the members that are not numbers, and the one with that name.
 */
const makeOutside = (Resource: ResourceClass): Resource => {
  const outside = new Resource("effect-ghostdb")
  for (const member of Object.getOwnPropertySymbols(outside)) {
    const isStore = member.description === "kResourceStore" || !Predicate.isNumber(Reflect.get(outside, member))
    if (isStore) Reflect.deleteProperty(outside, member)
  }
  return outside
}

let Resource = lookUp()
let nowhere = Resource && makeOutside(Resource)

/** Gives this module the class that it could not look up, from one that can import it. */
export const provide = (found: ResourceClass): void => {
  if (Resource !== undefined) return
  Resource = found
  nowhere = makeOutside(found)
}

/** A function that calls `f` in the context of this call. */
export const bind = <A, B>(f: (a: A) => B): ((a: A) => B) => {
  if (Resource === undefined) return f
  const here = new Resource("effect-ghostdb")
  return (a) => here.runInAsyncScope(f, undefined, a)
}

/**
 * Calls `f` in the context of no request, for what outlives the one that needs it first: connections, timers, fibers.
 */
export const outside = <A>(f: () => A): A =>
  nowhere === undefined ? f() : nowhere.runInAsyncScope(f, undefined, undefined)
