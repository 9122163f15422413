/**
 * Under the option `audit`, notices that a query's load calls `Date.now()` or `new Date()`, since its result may then
 * change without a write. Only a patch of the global `Date` can show that, so one is in place while any such load runs.
 * Drivers, pools and loggers read the clock too, so only the program's calls count.
 */
import * as Effect from "effect/Effect"
import * as Callers from "../../tables/observe/Callers.ts"
import type { Load } from "../read/QueryLoad.ts"

const watched = new Set<unknown>()
const readers = new WeakSet<object>()

/** Matches a frame of a library, of the runtime, or of this package's sources. */
const libraryFrame = /node_modules|\bnode:|\/src\/(?:core|cache|near|tables|pgcache|outbox)\//

/** Matches a frame of a source file. Bun omits the frame of a tail call, which may leave one of WebAssembly on top. */
const fileFrame = /[\\/].*:\d+:\d+/

/** In a bundle, even this file's frame is no `libraryFrame`, so a library's call would pass for the program's. */
const isBundled = (): boolean => !libraryFrame.test(String(new Error().stack).split("\n")[1] ?? "")

/** Flags the running loads if the program itself has called `patch`, the replacement of a function of `Date`. */
const onRead = (patch: (...parts: never) => unknown): void => {
  const loads = Callers.loads().filter((load) => watched.has(load))
  if (loads.length === 0) return
  const holder = { stack: "" }
  Object(Error).captureStackTrace?.(holder, patch)
  const caller = String(holder.stack).split("\n")[1] ?? ""
  if (!fileFrame.test(caller) || libraryFrame.test(caller) || isBundled()) return
  for (const load of loads) readers.add(load)
}

/** Patches the global, and gives the function that restores it. */
const patch = (): (() => void) => {
  const original = Date
  const now = () => {
    onRead(now)
    return original.now()
  }
  const construct = (_: unknown, parts: Array<unknown>, target: NewableFunction): object => {
    if (parts.length === 0) onRead(construct)
    return Reflect.construct(original, parts, Object.is(target, patched) ? original : target)
  }
  const patched: DateConstructor = new Proxy<DateConstructor>(original, {
    construct,
    get: (_, key) => (key === "now" ? now : Reflect.get(original, key))
  })
  globalThis.Date = patched
  return () => {
    if (globalThis.Date === patched) globalThis.Date = original
  }
}

let restore = () => {}

export const detectClockReads = <A, E, R>(load: Load, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.acquireUseRelease(
    Effect.sync(() => {
      if (watched.add(load).size === 1) restore = patch()
    }),
    () => effect,
    () => Effect.sync(() => watched.delete(load) && watched.size === 0 && restore())
  )

export const hasReadClock = (load: Load): boolean => readers.has(load)
