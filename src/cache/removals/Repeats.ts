/**
 * The removals that came after a failed removal, in the order of their calls. While the failed removal waits for its
 * retry, a reader may rebuild the entries of these later removals from the old entry that is still cached. So the later
 * removals are sent once more when the failed one is confirmed, one after the other.
 */
import type { Backend } from "../../core/backend/Backend.js"
import * as Order from "./Order.js"
import { capacity, type Removal } from "./Removals.js"

/**
 * A removal to send again once all calls up to `number` are confirmed. `Invalidation.ts` numbers the calls in order.
 */
interface Step {
  readonly removal: Removal
  readonly number: number
}

/** The steps are first merged when they have this many keys, and then whenever they have grown by half. */
const firstLimit = 1000

/**
 * A long list of steps is merged into at most this many rounds (see `inRounds` in `Order.ts`). With the retry before
 * them, that keeps the order for cached values that are nested four levels deep.
 */
const mostRounds = 3

/** The most keys that the steps may hold. A key may be in each round, and in steps that are not merged yet. */
const mostKeys = (mostRounds + 2) * capacity

const sizeOf = (steps: ReadonlyArray<Step>): number => steps.reduce((sum, { removal }) => sum + removal.keys.length, 0)

const hasSameKeys = (one: Backend, other: Backend): boolean =>
  one === other || (one.context === other.context && !one.wrapper && !other.wrapper)

export class Repeats {
  /** The steps that are being sent, the next one last. */
  #due: Array<Step> = []
  #later: Array<Step> = []
  /**
   * The keys that have been given a new value since the call with the stored `number`. They are left out of the steps
   * up to that number, since sending those again would only remove the new value.
   */
  readonly #spared = new Map<string, { readonly backend: Backend; readonly number: number }>()
  #size = 0
  #limit = firstLimit

  get isEmpty(): boolean {
    return this.#due.length === 0 && this.#later.length === 0
  }

  /** The call number of the oldest removal that is still to be sent again, or `Infinity` if no removal is left. */
  get oldest(): number {
    return (this.#due.at(-1) ?? this.#later[0])?.number ?? Infinity
  }

  /** Adds a step, and says whether there was room. */
  add(removal: Removal, number: number): boolean {
    if (this.#size >= mostKeys) return false
    this.#later.push({ removal, number })
    this.#size += removal.keys.length
    this.#keepSmall()
    return true
  }

  /** Leaves these keys out of all steps up to `number`, because the keys have been given new values since. */
  spare(backend: Backend, keys: ReadonlyArray<string>, number: number): void {
    if (this.isEmpty) return
    for (const key of keys) this.#spared.set(key, { backend, number })
    this.#keepSmall()
  }

  /**
   * The next removal to send again, if it came before the call numbered `waiting`, which is the oldest unconfirmed
   * call. The removal stays in the queue until {@link settle}.
   */
  next(waiting: number): Removal | undefined {
    if (this.#due.length === 0) {
      const end = this.#later.findIndex(({ number }) => number >= waiting)
      const due = this.#later.splice(0, end < 0 ? Infinity : end)
      this.#size -= sizeOf(due)
      this.#due = this.#merged(due).reverse()
      if (this.#later.length === 0) this.#limit = firstLimit
    }
    return this.current
  }

  /** The removal that {@link next} has given, without the keys that were spared since. */
  get current(): Removal | undefined {
    const step = this.#due.at(-1)
    return step && this.#unspared(step).removal
  }

  /** Ends the removal that {@link next} has given. The keys that have failed stay in front. */
  settle(failed: ReadonlyArray<string>): void {
    const step = this.#due.pop()
    if (step !== undefined && failed.length > 0) this.#due.push({ ...step, removal: { ...step.removal, keys: failed } })
  }

  /** Gives up all steps, and returns their keys. */
  clear(): ReadonlyArray<string> {
    this.#size = 0
    return [...this.#due.splice(0), ...this.#later.splice(0)].flatMap((step) => this.#unspared(step).removal.keys)
  }

  /**
   * Merges the steps once they have grown to the limit. A program repeats its writes all through an outage, and the
   * duplicates must not fill the queue.
   */
  #keepSmall(): void {
    if (this.#size + this.#spared.size < this.#limit) return
    const [kept, merged] = [this.#later.map((step) => this.#unspared(step)), this.#merged(this.#later)]
    this.#later = sizeOf(merged) <= sizeOf(kept) ? merged : kept
    this.#due = this.#due.map((step) => this.#unspared(step))
    this.#spared.clear()
    this.#size = sizeOf(this.#later)
    this.#limit = Math.max(firstLimit, 1.5 * this.#size)
  }

  #merged(steps: ReadonlyArray<Step>): Array<Step> {
    const number = steps.at(-1)?.number ?? 0
    const removals = steps.map((step) => this.#unspared(step).removal)
    return Order.steps(removals, mostRounds).map((removal) => ({ removal, number }))
  }

  #unspared(step: Step): Step {
    const { number, removal } = step
    if (this.#spared.size === 0) return step
    const keys = removal.keys.filter((key) => {
      const spared = this.#spared.get(key)
      return spared === undefined || spared.number < number || !hasSameKeys(spared.backend, removal.backend)
    })
    return { number, removal: { ...removal, keys } }
  }
}
