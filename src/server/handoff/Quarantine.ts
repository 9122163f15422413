/**
 * Which entries a node hides while it awaits the hints of a peer. The peer may have replaced any of the older entries,
 * or none. So the node keeps those entries, but answers with misses. Keys that are written meanwhile are verified, and
 * are served.
 */
import { Lru } from "../../core/runtime/Lru.js"

/** The limits of the verified keys. Beyond them, the least recently used ones are hidden again. */
const maxKeys = 100_000
const maxCharacters = 4 * 1024 * 1024

/**
 * How long a quarantine must have lasted, in milliseconds, before the node gives it up for lack of room for verified
 * keys.
 */
const longestShortage = 600_000

/** How often a client is asked to try the awaited peers, in milliseconds: less often the longer they stay away. */
const reminderInterval = { min: 250, max: 5000 }

export class Quarantine {
  /** A name for this quarantine. The fence of a missing tag version ends with it, and so differs from all others. */
  readonly name = `.${crypto.randomUUID().slice(0, 8)}`
  readonly #verified: Lru<string, true>
  #isFull = false
  #remindAt = -Infinity

  /** `since` is when the quarantine began. `onHide` is called with each verified key that is hidden again. */
  constructor(
    readonly since: number,
    onHide: (key: string) => void
  ) {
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

  /** The verified keys, the most recently used first. */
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

  /**
   * Whether the node should drop the hidden entries and end the quarantine: the verified keys have exceeded their
   * limits, and the quarantine has lasted longer than `longestShortage`.
   */
  isOverdue(now: number): boolean {
    return this.#isFull && now - this.since > longestShortage
  }

  /** Whether it is time to ask a client to try the awaited peers. */
  takeReminder(now: number): boolean {
    if (now < this.#remindAt) return false
    this.#remindAt = now + Math.min(Math.max((now - this.since) / 10, reminderInterval.min), reminderInterval.max)
    return true
  }
}
