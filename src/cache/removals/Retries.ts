/** What one fiber sends in the background: first the keys that have failed, and then the removals that came after them. */
import * as Effect from "effect/Effect"
import type { Backend } from "../../backend/Backend.js"
import * as ClientContext from "../../backend/ClientContext.js"
import { Backlog } from "./Backlog.js"
import type { Exclusion } from "./Exclusion.js"
import { batchSize, type Kind, type Removal } from "./Removals.js"
import { Repeats } from "./Repeats.js"

const kinds: ReadonlyArray<Kind> = ["entries", "tags"]

export class Retries {
  readonly repeats = new Repeats()
  readonly #backlogs = new Map<Backend, Backlog>()
  /** The repeats also wait for the keys of these others, up to the call with that number. */
  readonly #after = new Map<Retries, number>()
  /** All calls before this number are confirmed, and have been repeated if they had to be. */
  #oldest = 0

  /** `callers` names the services of the fiber, if a wrapper may need them. */
  constructor(readonly callers: string) {}

  /** The number of keys that no server has confirmed. */
  get size(): number {
    let size = 0
    for (const backlog of this.#backlogs.values()) size += backlog.size
    return size
  }

  get isEmpty(): boolean {
    return this.size === 0 && this.repeats.isEmpty
  }

  waitsAt(key: string, place: string): boolean {
    return [...this.#backlogs.values()].some((backlog) => backlog.place === place && backlog.has(key))
  }

  /** Whether something of the call with this number, or of an earlier one, may still be sent. */
  isPending(number: number): boolean {
    return number >= this.#oldest && !this.isEmpty
  }

  /** Adds the keys that a call has failed to remove, and returns those for which there is no room. */
  add(removal: Removal, place: string, number: number): ReadonlyArray<string> {
    const backlog = this.#backlogs.get(removal.backend) ?? new Backlog(removal.backend, place)
    this.#backlogs.set(removal.backend, backlog)
    this.#oldest = Math.min(this.#oldest, number)
    return backlog.add(removal, number)
  }

  /** Holds the repeats back until other retries have sent their keys up to a call. */
  waitFor(others: Retries, number: number): void {
    this.#after.set(others, number)
  }

  /** Gives up all keys, and returns them. */
  clear(): ReadonlyArray<string> {
    return [...new Set([...this.#backlogs.values(), this.repeats].flatMap((part) => part.clear()))]
  }

  /** Sends one batch of each back end and kind, and then the next repeat that is due. It says whether anything is stuck. */
  round(exclusion: Exclusion): Effect.Effect<boolean> {
    return Effect.gen(this, function* () {
      let isStuck = false
      const send = (removal: Removal) =>
        Effect.map(exclusion.retry(removal), (left) => {
          isStuck ||= left.length > 0
          return left
        })
      for (const [backend, backlog] of [...this.#backlogs]) {
        for (const kind of kinds)
          backlog.settle(kind, yield* send({ backend, kind, keys: backlog.take(kind, batchSize) }))
        if (backlog.size === 0) this.#backlogs.delete(backend)
      }
      for (const [others, number] of this.#after) if (others.#waiting() > number) this.#after.delete(others)
      const repeat = this.#after.size === 0 ? this.repeats.next(this.#waiting()) : undefined
      // A repeat may be for another client. If that has closed, it would hold up the later ones for good.
      const isClosed = repeat !== undefined && ClientContext.tasksOf(repeat.backend.context).isClosed
      if (repeat !== undefined) this.repeats.settle(isClosed ? [] : yield* send(repeat))
      this.#oldest = Math.min(this.#waiting(), this.repeats.oldest)
      return isStuck || this.#after.size > 0
    })
  }

  #waiting(): number {
    return [...this.#backlogs.values()].reduce((oldest, backlog) => Math.min(oldest, backlog.oldest), Infinity)
  }
}
