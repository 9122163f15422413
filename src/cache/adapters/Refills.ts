/**
 * Values that a program loads by itself, as `PersistedCache` does: it finds nothing under a key, and the same fiber
 * sets the key a moment later. Another process may have written it meanwhile, and then the value may be an old one.
 */
import type * as Fiber from "effect/Fiber"
import type { Target } from "../flight/Fill.js"

/** What was known of a key when it had no value. */
export interface Refill extends Target {
  /** The value belongs to the namespace's generation at the time of the miss. */
  readonly generation: string
}

type Owner = Fiber.RuntimeFiber<unknown, unknown>

export class Refills {
  private readonly open = new WeakMap<Owner, Map<string, Refill>>()

  /** `release` gives back the fences of refills that no `set` will use. */
  constructor(private readonly release: (unused: ReadonlyArray<Refill>) => void) {}

  begin(fiber: Owner, key: string, refill: Refill): void {
    let own = this.open.get(fiber)
    if (own === undefined) {
      own = new Map()
      this.open.set(fiber, own)
      fiber.addObserver(() => this.endAll(fiber))
    }
    const earlier = own.get(key)
    own.set(key, refill)
    if (earlier !== undefined) this.release([earlier])
  }

  /** What the fiber has found, if it loads the key. The key counts as written after that. */
  end(fiber: Owner, key: string): Refill | undefined {
    const own = this.open.get(fiber)
    const refill = own?.get(key)
    own?.delete(key)
    return refill
  }

  /** The fiber has cleared the namespace, or has ended. */
  endAll(fiber: Owner): void {
    const own = this.open.get(fiber)
    if (own === undefined || own.size === 0) return
    this.release([...own.values()])
    own.clear()
  }
}
