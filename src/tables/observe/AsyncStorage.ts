/**
 * Tells a load (a computation of a cached value) which `AsyncLocalStorage` it reads. A program may keep its current
 * user there, and the result is then not right for other callers. The hook is on `getStore` of that class, so it serves
 * every runtime, all subclasses, and the storages that were made before it. A "store" here is what `getStore` returns.
 *
 * A `getStore` that was bound before the hook goes around it. On Node.js, even that calls `has` of the async context
 * frame, which gets the same hook. Other runtimes have no such method, so `PgCache` hooks as it is imported.
 */
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"
import * as Callers from "./Callers.ts"
import * as Readers from "./Readers.ts"
import type { Recording } from "./Recording.ts"

export type Storage = Pick<NodeInternals.Storage, "getStore">

/** State for all copies of the package. It is on the class, since a test runner gives each file new globals. */
interface Shared {
  /** One for each copy of the package that has an open load. While nothing loads, a read costs next to nothing. */
  readonly listeners: Set<(storage: Storage) => void>
  readonly hooks: WeakSet<object>
  /** While it is true, no listener is called: the read is this package's own, or has been reported already. */
  isQuiet: boolean
}

const sharedKey = Symbol.for("effect-ghostdb/Observe/1/stores")

let shared: Shared = { listeners: new Set(), hooks: new WeakSet(), isQuiet: false }

/** Hooks a method, whose storage is its `this`, or else its first argument. It says whether the hook is in place. */
const hookMethod = (state: Shared, owner: object, name: "getStore" | "has"): boolean => {
  const method: (...args: Array<Storage>) => unknown = Reflect.get(owner, name)
  if (state.hooks.has(method)) return true
  const value = function (this: Storage, ...args: Array<Storage>) {
    if (state.listeners.size === 0 || state.isQuiet) return Reflect.apply(method, this, args)
    const storage = name === "has" ? (args[0] ?? this) : this
    state.isQuiet = true
    try {
      if (!AsyncContext.isOwn(storage)) for (const listener of state.listeners) listener(storage)
      return Reflect.apply(method, this, args)
    } finally {
      state.isQuiet = false
    }
  }
  state.hooks.add(Object.defineProperty(value, "name", { value: name }))
  return Reflect.defineProperty(owner, name, { value, configurable: true, writable: true })
}

let prototype: Storage | undefined
let installedHook: unknown

/** Puts the hook in place, also if another library has replaced it since, and says whether it is there. */
export const hook = (): boolean => {
  prototype ??= NodeInternals.asyncHooks()?.AsyncLocalStorage?.prototype
  if (prototype === undefined) return false
  if (prototype.getStore === installedHook) return true
  shared = Reflect.get(prototype, sharedKey) ?? shared
  if (!Reflect.defineProperty(prototype, sharedKey, { value: shared })) return false
  if (!hookMethod(shared, prototype, "getStore")) return false
  installedHook = prototype.getStore
  const ofFrames = NodeInternals.prototypeOfFrames()
  if (ofFrames !== undefined) hookMethod(shared, ofFrames, "has")
  return true
}

/** True during {@link read}. Such a read counts as the program's, even if a tracer is on the stack. */
let isReadingForCaller = false

const reportRead = (storage: Storage): void => {
  const recordings = Callers.recordings()
  if (recordings.length === 0 || (!isReadingForCaller && Readers.isTracersOwn(storage))) return
  for (const recording of recordings) recording.onStore?.(storage)
}

let openRecordings = 0

const onClose = (): void => {
  if (--openRecordings === 0) shared.listeners.delete(reportRead)
}

/** Calls `onStore` for each read by a load, apart from a tracer's own, until the load's `recording` closes. */
export const watch = (recording: Recording, onStore: (storage: Storage) => void): void => {
  if (!hook()) recording.refuse("unseen/hook", "AsyncLocalStorage")
  recording.onStore = onStore
  recording.onClose = onClose
  if (openRecordings++ === 0) shared.listeners.add(reportRead)
}

/** The current store, as a read of the calling code. A subclass's own `getStore` may hide the store, or throw. */
export const read = (storage: Storage): unknown => {
  const before = isReadingForCaller
  isReadingForCaller = true
  try {
    return prototype?.getStore.call(storage)
  } finally {
    isReadingForCaller = before
  }
}

/** The current store, without reporting the read to any load. */
export const peek = (storage: Storage): unknown => {
  const { isQuiet } = shared
  shared.isQuiet = true
  try {
    return read(storage)
  } finally {
    shared.isQuiet = isQuiet
  }
}
