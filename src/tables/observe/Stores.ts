/**
 * Tells the loads which `AsyncLocalStorage` they read, since a program may keep its user there. Each storage gets a hook
 * of its own once a load could read it, and the class stays as it is.
 */
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import * as Callers from "./Callers.ts"

export interface Storage {
  readonly getStore: () => unknown
}

const known = new WeakSet<object>()

const onRead = (storage: Storage): void => {
  for (const recording of Callers.recordings()) recording.onStore?.(storage)
}

const hook = (storage: Storage): void => {
  if (known.has(storage) || AsyncContext.isOwn(storage)) return
  known.add(storage)
  const { getStore } = storage
  const value = () => {
    onRead(storage)
    return getStore.call(storage)
  }
  Reflect.defineProperty(storage, "getStore", { value, configurable: true, writable: true })
}

/**
 * Call it in the async context that a load begins in. A storage in which the caller has no store shows only when it asks
 * that context. It counts too, or a job's result would go to the users. So does a bound `getStore`, which has no hook.
 */
export const watch = (): void => {
  const frame = AsyncContext.frame<Storage>()
  if (frame === undefined) return
  for (const storage of frame.keys()) hook(storage)
  const value = (storage: Storage) => {
    hook(storage)
    if (!AsyncContext.isOwn(storage)) onRead(storage)
    return Map.prototype.has.call(frame, storage)
  }
  Reflect.defineProperty(frame, "has", { value })
}
