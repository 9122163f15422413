/**
 * Values that a program loads by itself, as `PersistedCache` does: it finds nothing under a key, and the same fiber
 * sets the key a moment later. Another process may have written it meanwhile, and then the value may be an old one.
 */
import type * as Fiber from "effect/Fiber"
import type { Target } from "../cache/flight/Fill.js"

/** What was known of a key when it had no value. */
export interface Refill extends Target {
  /** The value belongs to the namespace's generation at the time of the miss. */
  readonly generation: string
  /** The miss was at this time of the monotonic clock. */
  readonly foundAt: number
}

/** A load may take this many milliseconds. After that, a value counts as an ordinary write of the program's. */
const loadTimeout = 60_000

export class Refills {
  private readonly open = new WeakMap<Fiber.RuntimeFiber<unknown, unknown>, Map<string, Refill>>()

  begin(fiber: Fiber.RuntimeFiber<unknown, unknown>, key: string, refill: Refill): void {
    const own = this.open.get(fiber) ?? new Map<string, Refill>()
    this.open.set(fiber, own.set(key, refill))
  }

  /** What the fiber has found, if it loads the key. The key counts as written after that. */
  end(fiber: Fiber.RuntimeFiber<unknown, unknown>, key: string, now: number): Refill | undefined {
    const own = this.open.get(fiber)
    const refill = own?.get(key)
    own?.delete(key)
    return refill !== undefined && now < refill.foundAt + loadTimeout ? refill : undefined
  }

  /** The fiber has cleared the namespace. */
  endAll(fiber: Fiber.RuntimeFiber<unknown, unknown>): void {
    this.open.delete(fiber)
  }
}
