/**
 * Keeps the results and errors of one connection's statements in order. A write's result is held back until the cache
 * is invalidated, so later statements could overtake it:
 *
 * - An error must not overtake a waiting write. A caller who awaits the two in their order has no handler for the
 *   second yet, so the error would end the process.
 * - Nothing may overtake an error. The `COMMIT` of a failed transaction succeeds, so its caller must know the error
 *   first.
 *
 * Other results do overtake, so that reads need not wait for the cache.
 *
 * A statement's **outcome** is its result or its error. It is held back by a **completion hook**, a function that is
 * called when the statement has ended. If the hook returns a promise, the caller gets the outcome only after that.
 */
import type { CompletionHook } from "./Sender.ts"

type Wait = Promise<void> | undefined

const both = (one: Wait, other: Wait): Wait =>
  one && other ? Promise.all([one, other]).then(() => {}) : (one ?? other)

export class Order {
  /** The last statement that has a completion hook, until it has ended. */
  #running: object | undefined
  /** Resolves when the callers of all ended statements have their outcomes. It is undefined if none is held back. */
  #outcomes: Wait
  /** The same for only the errors among those outcomes. */
  #errors: Wait
  #heldBack = 0

  /** Whether an outcome is held back behind an earlier write, which should then not wait for a cache that hangs. */
  get hasQueue(): boolean {
    return this.#heldBack > 0
  }

  /** Wraps the completion hook, if any, of the statement that is sent now, so that its outcome waits for its turn. */
  keep(completionHook: CompletionHook | undefined): CompletionHook | undefined {
    // A statement without a hook needs one only if an earlier statement is held back, or may yet be.
    if (completionHook === undefined && this.#running === undefined && this.#outcomes === undefined) return undefined
    if (completionHook !== undefined) this.#running = completionHook
    return (hasFailed) => {
      if (this.#running === completionHook) this.#running = undefined
      // An error waits for all earlier outcomes, and a result only for earlier errors.
      const earlier = hasFailed ? this.#outcomes : this.#errors
      if (earlier !== undefined) this.#heldBack++
      const turn = earlier?.then(() => void this.#heldBack--)
      const wait = both(turn, completionHook?.(hasFailed))
      if (wait === undefined) return undefined
      const outcomes = both(this.#outcomes, wait)
      this.#outcomes = outcomes
      if (hasFailed) this.#errors = wait
      void outcomes?.then(() => {
        if (this.#outcomes === outcomes) this.#outcomes = undefined
      })
      void wait.then(() => {
        if (this.#errors === wait) this.#errors = undefined
      })
      return wait
    }
  }
}
