/**
 * Tracks refills. In a refill, a program loads a value by itself, as `PersistedCache` does: a fiber misses a key, and
 * sets it a moment later. Another process may have written the key meanwhile, and then the fiber's value may be
 * outdated.
 */
import type * as Fiber from "effect/Fiber"
import type { Target } from "../cache/flight/Fill.ts"

/**
 * What a fiber got when it missed a key: a fence, which makes its later write fail if the key has changed since, and
 * the store's generation.
 */
export interface Refill extends Target {
  /** The store's id at the miss. `clear` replaces that id, and so invalidates a value that is stored with this one. */
  readonly generation: string
  /**
   * A `set` that its fence has refused leaves a placeholder under the key, which makes overlapping refills fail too. If
   * the miss has found one, this is its id, which stays while the key only gets refusals of the same value. This refill
   * may then store that value after all. Otherwise overlapping refills could refuse each other for ever.
   */
  readonly series?: string | undefined
}

type Owner = Fiber.Fiber<unknown, unknown>

export class Refills {
  private readonly release: (unused: ReadonlyArray<Refill>) => void
  private readonly open = new WeakMap<Owner, Map<string, Refill>>()

  /** `release` gives back the fences of refills that no `set` will use. */
  constructor(release: (unused: ReadonlyArray<Refill>) => void) {
    this.release = release
  }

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

  /** Takes out the refill of a key that this fiber has missed, if any. A further `set` is then a plain write. */
  end(fiber: Owner, key: string): Refill | undefined {
    const own = this.open.get(fiber)
    const refill = own?.get(key)
    own?.delete(key)
    return refill
  }

  /** Drops all refills of a fiber and gives back their fences, when it has cleared the namespace or has ended. */
  endAll(fiber: Owner): void {
    const own = this.open.get(fiber)
    if (own === undefined || own.size === 0) return
    this.release([...own.values()])
    own.clear()
  }
}
