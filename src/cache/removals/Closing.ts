/** Lets a client that closes wait for its invalidations, for a limited time. */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"

export interface Hold {
  /** The user's database write, which an invalidation will follow, or an invalidation that is being sent. */
  readonly kind: "write" | "removal"
  /** True for a removal that is retried if it fails. */
  readonly isOwed?: boolean
  /** The keys whose invalidations are lost if the client does not wait. */
  readonly keys: () => ReadonlyArray<string>
  /**
   * Whether a fiber is part of the write. Such a fiber may begin further writes while the client closes. If it
   * closes the client itself, closing does not wait for this hold.
   */
  readonly includes?: (fiber: Fiber.Fiber<unknown, unknown>) => boolean
}

/**
 * How many milliseconds a closing client waits for the user's database writes, and then for removals. The time for
 * removals allows for a node that was dead, which is asked again within a second.
 */
const maxWait = { write: 5000, removal: 1500 }

/**
 * When the last write or removal has ended, a closing client yields to other fibers this many times. A worker that
 * cannot be interrupted may go straight on to one more write, which must find the client open.
 */
const finalYields = 10

export class Holds {
  readonly #holds = new Set<Hold>()
  #onRelease = () => {}

  get keys(): ReadonlyArray<string> {
    return [...this.#holds].flatMap((hold) => hold.keys())
  }

  get hasOwed(): boolean {
    for (const hold of this.#holds) if (hold.isOwed === true) return true
    return false
  }

  includes(fiber: Fiber.Fiber<unknown, unknown>): boolean {
    for (const hold of this.#holds) if (hold.includes?.(fiber) === true) return true
    return false
  }

  /** Keeps the client open until the returned function is called. */
  add(hold: Hold): () => void {
    this.#holds.add(hold)
    return () => {
      this.#holds.delete(hold)
      this.#onRelease()
    }
  }

  /** Waits until no hold of a kind is left, or its time is up. */
  await(kind: Hold["kind"]): Effect.Effect<void> {
    return Effect.withFiber((closer) => {
      const isReleased = () => {
        for (const hold of this.#holds) if (hold.kind === kind && hold.includes?.(closer) !== true) return false
        return true
      }
      if (isReleased()) return Effect.void
      let isLate = false
      // This timer is not the Clock's, because a test's clock stands still while its scope closes.
      const timer = setTimeout(() => {
        isLate = true
        this.#onRelease()
      }, maxWait[kind])
      const released = Effect.callback<void>((resume) => {
        this.#onRelease = () => {
          if (!isLate && !isReleased()) return
          this.#onRelease = () => {}
          resume(Effect.void)
        }
        this.#onRelease()
      })
      return Effect.gen(function* () {
        while (!isLate && !isReleased()) {
          yield* released
          for (let turn = 0; turn < finalYields; turn++) yield* Effect.yieldNow
        }
        clearTimeout(timer)
      })
    })
  }
}
