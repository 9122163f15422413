/**
 * A quarantine hides a returned node's older entries while it waits to learn from a peer which keys were written there
 * (the peer's hints). Any of those entries may be outdated, or none. So the node keeps them, but answers with misses. A
 * key that is written meanwhile is called verified, and is served.
 */
import { Lru } from "../../core/runtime/Lru.ts"

/** Limits on the verified keys. Beyond them, the least recently used keys are hidden again. */
const maxKeys = 100_000
const maxCharacters = 4 * 1024 * 1024

/**
 * How long a quarantine must have lasted, in milliseconds, before the node ends it and drops the hidden entries because
 * more keys were written than it can remember.
 */
const maxTimeWhenFull = 600_000

/**
 * How often the node asks a client to contact the peers whose hints are missing, in milliseconds. The interval grows
 * the longer those peers stay away.
 */
const reminderInterval = { min: 250, max: 5000 }

export class Quarantine {
  readonly since: number
  /**
   * A random name for this quarantine. It is sent with the miss of a tag version (the small entry that records a tag's
   * expiry), so that clients do not take a hidden version for one that has been missing all along.
   */
  readonly name = `.${crypto.randomUUID().slice(0, 8)}`
  readonly #verified: Lru<string, true>
  #isFull = false
  #remindAt = -Infinity

  /** `onHide` is called with each verified key that is hidden again. */
  constructor(since: number, onHide: (key: string) => void) {
    this.since = since
    this.#verified = new Lru(
      maxKeys,
      maxCharacters,
      (key) => key.length,
      (key) => {
        this.#isFull = true
        onHide(key)
      }
    )
  }

  /** The most recently used first. */
  get verified(): ReadonlyArray<string> {
    return Array.from(this.#verified, ([key]) => key).reverse()
  }

  hides(key: string): boolean {
    return this.#verified.use(key) === undefined
  }

  /**
   * Stops hiding a key, because its entry, or its absence, is newer than anything that the awaited peers have written.
   */
  verify(key: string): void {
    // The key is copied, since a slice would keep all of its request in memory.
    this.#verified.set(structuredClone(key), true)
  }

  isOverdue(now: number): boolean {
    return this.#isFull && now - this.since > maxTimeWhenFull
  }

  /** Whether it is time to ask a client to try the awaited peers. */
  takeReminder(now: number): boolean {
    if (now < this.#remindAt) return false
    this.#remindAt = now + Math.min(Math.max((now - this.since) / 10, reminderInterval.min), reminderInterval.max)
    return true
  }
}
