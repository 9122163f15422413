/**
 * Queues the removals (deletes of keys and expiries of tags) that came after a failed removal, to send them once more.
 *
 * Say a cached page is built from a cached name, and a program removes the name and then the page. If the first removal
 * fails and waits for its retry, a reader may rebuild the page from the old name. So when the failed removal is
 * confirmed, the later ones are sent again, one after the other in the order of their calls.
 *
 * Calls have rising **numbers**, which give that order. A **moment** is a reading of another counter, which rises with
 * each write that the client sends, and shows whether a put has come after a removal.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import * as RemovalOrder from "./RemovalOrder.ts"
import { capacity, type Removal } from "./Removals.ts"

/** A removal to send again once all calls up to `number` are confirmed. */
interface Step {
  readonly removal: Removal
  readonly number: number
}

/** The steps are first merged when they have this many keys, and then whenever they have grown by half. */
const firstMergeAt = 1000

/**
 * A long list of steps is merged into at most this many **rounds**, each with one removal for each store. A thousand
 * calls that alternate between names and pages become: all names, all pages, all names. Each round, like the retry
 * before them, ends the old values of one more level of nesting, so the order holds for four levels.
 */
const maxRounds = 3

/** The most keys that the steps may hold. A key may be in each round, and in steps that are not merged yet. */
const maxKeys = (maxRounds + 2) * capacity

const sizeOf = (steps: ReadonlyArray<Step>): number => steps.reduce((sum, { removal }) => sum + removal.keys.length, 0)

/** Equal keys mean the same entry for all back ends of a client, unless a user's service around it renames them. */
const keySpaceOf = (backend: Backend): object => (backend.wrapper ? backend : backend.context)

export class Repeats {
  /** The steps that are being sent, the next one last. */
  #due: Array<Step> = []
  /** The steps that wait for earlier calls to be confirmed, the oldest first. */
  #later: Array<Step> = []
  /**
   * The keys of the steps, by `keySpaceOf`, each with the moment at which a call last sent it. A key that is missing
   * has been given a new value since, and is left out of the steps, which would only remove that value.
   */
  #sentAt = new Map<object, Map<string, number>>()
  /** The number of keys in `#later`. */
  #size = 0
  #mergeAt = firstMergeAt

  get isEmpty(): boolean {
    return this.#due.length === 0 && this.#later.length === 0
  }

  /** The call number of the oldest removal that is still to be sent again, or `Infinity` if no removal is left. */
  get oldest(): number {
    return (this.#due.at(-1) ?? this.#later[0])?.number ?? Infinity
  }

  /** Adds a step whose call was last sent at the moment `sentAt`, and says whether there was room. */
  add(removal: Removal, number: number, sentAt: number): boolean {
    if (this.#size >= maxKeys) return false
    this.#later.push({ removal, number })
    this.#record(removal, () => sentAt)
    this.#size += removal.keys.length
    this.#mergeIfLarge()
    return true
  }

  /** Leaves out keys that a write has given new values, unless their removal was sent after that write `began`. */
  spare(backend: Backend, keys: ReadonlyArray<string>, began: number): void {
    const moments = this.#sentAt.get(keySpaceOf(backend))
    for (const key of keys) if ((moments?.get(key) ?? Infinity) <= began) moments?.delete(key)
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
      if (this.#later.length === 0) this.#mergeAt = firstMergeAt
    }
    return this.current
  }

  /** The removal that {@link next} has given, without the keys that were spared since. */
  get current(): Removal | undefined {
    const step = this.#due.at(-1)
    return step && this.#withoutSpared(step).removal
  }

  /** Ends the removal that {@link next} has given. The keys that have failed stay in front. */
  settle(failed: ReadonlyArray<string>): void {
    const step = this.#due.pop()
    if (step !== undefined && failed.length > 0) this.#due.push({ ...step, removal: { ...step.removal, keys: failed } })
    if (this.isEmpty) this.#sentAt.clear()
  }

  /** Gives up all steps, and returns their keys. */
  clear(): ReadonlyArray<string> {
    this.#size = 0
    return [...this.#due.splice(0), ...this.#later.splice(0)].flatMap((step) => this.#withoutSpared(step).removal.keys)
  }

  /** A program repeats its writes all through an outage, and the duplicates must not fill the queue. */
  #mergeIfLarge(): void {
    if (this.#size < this.#mergeAt) return
    const [kept, merged] = [this.#later.map((step) => this.#withoutSpared(step)), this.#merged(this.#later)]
    // Rounds repeat their keys, so merging steps with few duplicates would add keys.
    this.#later = sizeOf(merged) <= sizeOf(kept) ? merged : kept
    this.#due = this.#due.map((step) => this.#withoutSpared(step))
    const known = this.#sentAt
    this.#sentAt = new Map()
    for (const { removal } of [...this.#due, ...this.#later])
      this.#record(removal, (key) => known.get(keySpaceOf(removal.backend))?.get(key) ?? Infinity)
    this.#size = sizeOf(this.#later)
    this.#mergeAt = Math.max(firstMergeAt, 1.5 * this.#size)
  }

  #merged(steps: ReadonlyArray<Step>): Array<Step> {
    const number = steps.at(-1)?.number ?? 0
    const removals = steps.map((step) => this.#withoutSpared(step).removal)
    return RemovalOrder.steps(removals, maxRounds).map((removal) => ({ removal, number }))
  }

  #record({ backend, keys }: Removal, sentAt: (key: string) => number): void {
    const moments = this.#sentAt.get(keySpaceOf(backend)) ?? new Map<string, number>()
    this.#sentAt.set(keySpaceOf(backend), moments)
    for (const key of keys) moments.set(key, Math.max(sentAt(key), moments.get(key) ?? 0))
  }

  #withoutSpared({ number, removal }: Step): Step {
    const moments = this.#sentAt.get(keySpaceOf(removal.backend))
    return { number, removal: { ...removal, keys: removal.keys.filter((key) => moments?.has(key) === true) } }
  }
}
