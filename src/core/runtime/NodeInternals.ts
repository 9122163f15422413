/** All that this package relies on in Node.js beyond its documentation. It imports nothing of Node.js. */
import * as Predicate from "effect/Predicate"
import * as FeatureTests from "./FeatureTests.ts"

/** The part of Node.js' `AsyncResource` that is used here. Other runtimes may lack the ids. */
export interface Resource {
  readonly runInAsyncScope: <A, B>(f: (a: A) => B, thisArg: undefined, a: A) => B
  readonly asyncId?: (() => number) | undefined
  readonly triggerAsyncId?: (() => number) | undefined
}

export type ResourceClass = new (type: string) => Resource

export interface Storage<Store = unknown> {
  run<A>(store: Store, f: () => A): A
  enterWith(store: Store): void
  getStore(): Store | undefined
  disable(): void
}

interface AsyncHooks {
  readonly AsyncResource: ResourceClass
  readonly AsyncLocalStorage: { new <Store>(): Storage<Store>; readonly prototype: Storage }
}

/** A module of Node.js; undefined where it does not exist. */
export const builtin = (name: string): unknown => Object(Reflect.get(globalThis, "process")).getBuiltinModule?.(name)

export const asyncHooks = (): AsyncHooks | undefined => {
  const hooks = builtin("node:async_hooks")
  // These are the documented classes of that module.
  return Predicate.hasProperty(hooks, "AsyncResource") ? (hooks as AsyncHooks) : undefined
}

/**
 * Makes a resource without the stores of any `AsyncLocalStorage`, for which Node.js has no interface. Node.js keeps the
 * stores under symbols, so all such members are removed, except those that hold the resource's ids.
 */
export const emptyResource = (Resource: ResourceClass): Resource => {
  const resource = new Resource("effect-ghostdb")
  const ids = () => `${resource.asyncId?.()} ${resource.triggerAsyncId?.()}`
  for (const member of Object.getOwnPropertySymbols(resource)) {
    const [before, value] = [ids(), Reflect.get(resource, member)]
    Reflect.deleteProperty(resource, member)
    if (ids() !== before) Reflect.set(resource, member, value)
  }
  return resource
}

/**
 * The prototype of Node.js' async context frames, if it has those. A frame is a `Map` of the current stores, which a
 * resource keeps under a symbol, and `getStore` asks its method `has`.
 */
export const prototypeOfFrames = (): object | undefined => {
  const hooks = asyncHooks()
  if (hooks === undefined || !isNode()) return undefined
  const storage = new hooks.AsyncLocalStorage<number>()
  const resource = storage.run(1, () => new hooks.AsyncResource("effect-ghostdb"))
  storage.disable()
  return Object.getOwnPropertySymbols(resource)
    .map((member) => Object.getPrototypeOf(Object(Reflect.get(resource, member))))
    .find((prototype) => prototype?.constructor?.name === "AsyncContextFrame")
}

/** Other runtimes keep their stores in other ways. */
const isNode = (): boolean => {
  const navigator: unknown = Reflect.get(globalThis, "navigator")
  return Predicate.hasProperty(navigator, "userAgent") && String(navigator.userAgent).startsWith("Node.js/")
}

const removesStores = FeatureTests.once(() => {
  const hooks = asyncHooks()
  if (hooks === undefined) return false
  const storage = new hooks.AsyncLocalStorage<number>()
  const read = () => storage.getStore()
  const store = storage.run(1, () => emptyResource(hooks.AsyncResource).runInAsyncScope(read, undefined, undefined))
  storage.disable()
  return store === undefined
})

interface Readable<Listener> {
  readonly listeners: (event: "data") => ReadonlyArray<Listener>
  readonly listenerCount: (event: "readable") => number
}

/** The listeners by which `node:http` reads a socket that it was given, or undefined if it reads in another way. */
export const readersOf = <Listener>(socket: Readable<Listener>): ReadonlyArray<Listener> | undefined => {
  const readers = socket.listeners("data")
  return readers.length === 0 || socket.listenerCount("readable") > 0 ? undefined : readers
}

/** What a node reports when {@link readersOf} has found no listeners. */
export const missingReaders: FeatureTests.Missing = {
  owner: "Node.js",
  member: "the listeners for data by which node:http reads a socket",
  consequence: "a client that sends many unusual requests at once can take more of a node's memory"
}

export const check = (report: (missing: FeatureTests.Missing) => void): void => {
  if (!isNode() || removesStores()) return
  report({
    owner: "Node.js",
    member: "the members in which an AsyncResource keeps its stores",
    consequence:
      "if effect-ghostdb is first imported during a request, its background work keeps that request's " +
      "AsyncLocalStorage context"
  })
}
