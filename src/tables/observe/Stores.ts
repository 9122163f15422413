/**
 * Tells the loads which `AsyncLocalStorage` they read, since a program may keep its user there. The hook is on `getStore`
 * of that class, so it serves every runtime, all subclasses, and the storages that were made before it.
 *
 * A `getStore` that was bound before the hook goes around it. On Node.js, even that asks the async context frame, so the
 * frame's `has` gets the same hook. Other runtimes have no such place, which is why `PgCache` hooks as it is imported.
 */
import { perProcess } from "../../core/model/perProcess.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"
import * as Callers from "./Callers.ts"

export type Storage = Pick<NodeInternals.Storage, "getStore">

type Listener = (storage: Storage) => void

/** All copies of the package tell the same loads, and so have one listener. */
const shared = perProcess("Observe/1/stores", () => ({
  /** While it is true, a read is this package's own. */
  isQuiet: false,
  listener: (storage: Storage): void => {
    if (shared.isQuiet || AsyncContext.isOwn(storage)) return
    quietly(() => {
      for (const recording of Callers.recordings()) recording.onStore?.(storage)
    })
  }
}))

const quietly = <A>(f: () => A): A => {
  const { isQuiet } = shared
  shared.isQuiet = true
  try {
    return f()
  } finally {
    shared.isQuiet = isQuiet
  }
}

/** The member of a hook with its listeners. They are weak, since a test runner gives each file new globals, but one class. */
const listenersKey = Symbol.for("effect-ghostdb/Observe/1/listeners")

/** Hooks a method, whose storage is its `this` or else its first argument. It gives the hook, if that is in place. */
const hookMethod = (owner: object, name: "getStore" | "has"): unknown => {
  const method: (...args: Array<unknown>) => unknown = Reflect.get(owner, name)
  const listeners: Set<WeakRef<Listener>> = Reflect.get(method, listenersKey) ?? new Set()
  for (const ref of listeners) if ((ref.deref() ?? shared.listener) === shared.listener) listeners.delete(ref)
  listeners.add(new WeakRef(shared.listener))
  if (listenersKey in method) return method
  const value = function (this: Storage, ...args: Array<Storage>) {
    for (const ref of listeners) ref.deref()?.(name === "has" ? (args[0] ?? this) : this)
    return Reflect.apply(method, this, args)
  }
  Object.defineProperties(value, { name: { value: name }, [listenersKey]: { value: listeners } })
  return Reflect.defineProperty(owner, name, { value, configurable: true, writable: true }) ? value : undefined
}

let prototype: Storage | undefined
let hooked: unknown

/** Puts the hook in place, also if another library has replaced it since, and says whether it is there. */
export const hook = (): boolean => {
  prototype ??= NodeInternals.asyncHooks()?.AsyncLocalStorage?.prototype
  if (prototype === undefined) return false
  if (prototype.getStore === hooked) return true
  const ofFrames = NodeInternals.prototypeOfFrames()
  if (ofFrames !== undefined) hookMethod(ofFrames, "has")
  hooked = hookMethod(prototype, "getStore")
  return hooked !== undefined
}

/** The current store, as a read of the calling code. A subclass's own `getStore` may hide the store, or throw. */
export const read = (storage: Storage): unknown => prototype?.getStore.call(storage)

/** The current store, of which no load is told. */
export const peek = (storage: Storage): unknown => quietly(() => read(storage))
