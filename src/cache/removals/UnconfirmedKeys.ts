/**
 * The keys of one back end whose removal has failed, and that wait for a retry, in no order. They are also listed in
 * the client's `PendingRemovals`. By that list, stores avoid their old entries, and a later write cancels the retry.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import * as PendingRemovals from "../flight/PendingRemovals.ts"
import type { Postponed } from "./Exclusion.ts"
import { capacity, type Kind, type Removal } from "./Removals.ts"
import * as Sparing from "./Sparing.ts"

export interface FailedCall {
  /** Names the callers who mean the same entry by a key. Only a user's wrapper of the client makes several. */
  readonly keyScope: string
  /** Calls are numbered in their order. */
  readonly number: number
  /** `PendingRemovals.count` when the call was last sent. A write that begins after that cancels its key's retry. */
  readonly sentAt: number
}

/** Keys that wait for a retry, each with the number of the first call that failed to remove it. */
type Keys = Map<string, number>

export class UnconfirmedKeys implements PendingRemovals.Sender {
  readonly backend: Backend
  /** The {@link FailedCall.keyScope} of the keys. */
  readonly place: string
  readonly postponed: Postponed = new Map()
  /**
   * True once a key was added whose value, such as a session, may have no source but the cache. Retries then have
   * `isSentOnce`, so that no write interrupts them.
   */
  private hasOnlyCopies = false
  /** For each key, which values its retry leaves in place: those that were put after all its failed removals. */
  private readonly spares = new Map<string, Sparing.Spare>()
  private readonly waiting: Readonly<Record<Kind, Keys>> = { entries: new Map(), tags: new Map() }
  /**
   * The keys that are being sent. A batch leaves `waiting` before it is sent, so that a later failure of one of its
   * keys is not forgotten when the batch succeeds.
   */
  private inFlight: Keys = new Map()
  private readonly pending: PendingRemovals.PendingRemovals

  constructor(backend: Backend, place: string) {
    this.backend = backend
    this.place = place
    this.pending = PendingRemovals.of(backend.context)
  }

  get size(): number {
    return this.waiting.entries.size + this.waiting.tags.size + this.inFlight.size
  }

  /** The number of the earliest call that has a key here, or `Infinity`. */
  get oldest(): number {
    let oldest = Infinity
    for (const keys of this.all) for (const number of keys.values()) oldest = Math.min(oldest, number)
    return oldest
  }

  /** The keys of the batch that was taken, without those whose retries were cancelled since. */
  get taken(): Iterable<string> {
    return this.inFlight.keys()
  }

  has(key: string): boolean {
    return this.all.some((keys) => keys.has(key))
  }

  /** Returns the keys for which there is no room. */
  add({ isSentOnce, keys, kind, spares }: Removal, { number, sentAt }: FailedCall): ReadonlyArray<string> {
    this.hasOnlyCopies ||= isSentOnce === true
    const refused: Array<string> = []
    for (const key of keys) {
      const known = this.waiting[kind].get(key)
      if (this.pending.size >= capacity && known === undefined && !this.inFlight.has(key)) refused.push(key)
      else {
        // A key that has failed twice spares only the values that both removals would spare.
        const spare = this.has(key) ? Sparing.common(this.spares.get(key), spares?.get(key)) : spares?.get(key)
        if (spare === undefined) this.spares.delete(key)
        else this.spares.set(key, spare)
        this.waiting[kind].set(key, known ?? number)
        this.pending.add(key, this, sentAt)
      }
    }
    return refused
  }

  cancel(key: string): void {
    for (const keys of this.all) keys.delete(key)
    this.postponed.delete(key)
    this.spares.delete(key)
    this.pending.delete(key, this)
  }

  /** Gives up all keys, and returns them. */
  clear(): ReadonlyArray<string> {
    const lost = this.all.flatMap((keys) => [...keys.keys()])
    for (const key of lost) this.cancel(key)
    return lost
  }

  /** Takes out the oldest keys of a kind. They count as waiting until {@link settle}. */
  take(kind: Kind, count: number): Removal {
    for (const [key, number] of this.waiting[kind]) {
      if (this.inFlight.size === count) break
      this.inFlight.set(key, number)
      this.waiting[kind].delete(key)
    }
    const keys = [...this.inFlight.keys()]
    // The batch gets a copy, since a put that cancels a key's retry while that is being sent must still be spared.
    const spares = new Map<string, Sparing.Spare>()
    for (const key of keys) {
      const spare = this.spares.get(key)
      if (spare !== undefined) spares.set(key, spare)
    }
    return { backend: this.backend, kind, keys, isSentOnce: this.hasOnlyCopies, spares }
  }

  /** Ends the batch that was taken. */
  settle(kind: Kind, failed: ReadonlyArray<string>): void {
    // Failures go to the end of the queue, so that one dead server does not hold up the keys of the others.
    for (const key of failed) {
      const number = this.inFlight.get(key)
      if (number !== undefined) this.waiting[kind].set(key, number)
    }
    for (const key of this.inFlight.keys()) {
      if (this.waiting[kind].has(key)) continue
      this.spares.delete(key)
      this.pending.delete(key, this)
    }
    this.inFlight = new Map()
  }

  private get all(): ReadonlyArray<Keys> {
    return [this.waiting.entries, this.waiting.tags, this.inFlight]
  }
}
