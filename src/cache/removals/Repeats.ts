/**
 * The removals that came after a failed removal, in the order of their calls. While the failed removal waits for its
 * retry, a reader may build their entries again from the old entry that it has left. So they are sent once more when it
 * is confirmed, one after the other.
 */
import type { Backend } from "../../core/backend/Backend.js"
import * as Order from "./Order.js"
import { capacity, type Removal } from "./Removals.js"

/** A removal that is due once all calls up to this number are confirmed. */
interface Step {
  readonly removal: Removal
  readonly number: number
}

/** The steps are first merged when they have this many keys, and then whenever they have grown by half. */
const firstLimit = 1000

/** Many steps are merged into this many rounds. With the retry before them, that is enough for values four deep. */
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
  /** The keys that have been given a value since the call with that number. A repeat would only remove that value. */
  readonly #spared = new Map<string, { readonly backend: Backend; readonly number: number }>()
  #size = 0
  #limit = firstLimit

  get isEmpty(): boolean {
    return this.#due.length === 0 && this.#later.length === 0
  }

  /** The number of the next step, or `Infinity`. */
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

  /** Takes keys out of the steps up to a number. */
  spare(backend: Backend, keys: ReadonlyArray<string>, number: number): void {
    if (this.isEmpty) return
    for (const key of keys) this.#spared.set(key, { backend, number })
    this.#keepSmall()
  }

  /** The next removal, unless it has to wait for the call with the number `waiting`. It stays until {@link settle}. */
  next(waiting: number): Removal | undefined {
    if (this.#due.length === 0) {
      const end = this.#later.findIndex(({ number }) => number >= waiting)
      const due = this.#later.splice(0, end < 0 ? Infinity : end)
      this.#size -= sizeOf(due)
      this.#due = this.#merged(due).reverse()
      if (this.#later.length === 0) this.#limit = firstLimit
    }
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
   * Merges the steps once they have grown to the limit. A program repeats its writes all through an outage, and they
   * must not use up the room.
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
