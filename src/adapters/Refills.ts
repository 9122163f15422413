/**
 * Values that a program loads by itself, as `PersistedCache` does: it finds nothing under a key, and the same fiber
 * sets the key a moment later. Another process may have written it meanwhile, and then the value may be an old one.
 */
import type * as Fiber from "effect/Fiber"
import type { Fence } from "../model/Fence.js"

/** What was known of a key when it had no value. */
export interface Refill {
  readonly fence: Fence | undefined
  /** See Namespace. */
  readonly generation: string
  /** In milliseconds of the monotonic clock. */
  readonly foundAt: number
}

/** How long a load may take, in milliseconds. After that, a value counts as one of the program's own. */
const patience = 60_000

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
    return refill !== undefined && now < refill.foundAt + patience ? refill : undefined
  }

  /** The fiber has cleared the namespace. */
  endAll(fiber: Fiber.RuntimeFiber<unknown, unknown>): void {
    this.open.delete(fiber)
  }
}
