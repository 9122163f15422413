/**
 * The state of a node that was away, and has not heard from every node that may have stood in for it. Any of its
 * entries may have been replaced there, or none. So it keeps them, but answers with misses until those nodes have
 * reported. Keys that are written meanwhile are verified, and are served as usual.
 */
import { Lru } from "../../runtime/Lru.js"

/** The limits of the verified keys. Beyond them, the least recently used ones are hidden again. */
const maxKeys = 100_000
const maxCharacters = 4 * 1024 * 1024

/** How long a node puts up with serving no more keys than that, in milliseconds. */
const longestShortage = 600_000

/** How often a client is asked to try the awaited nodes, in milliseconds: less often the longer they stay away. */
const reminderInterval = { min: 250, max: 5000 }

export class Quarantine {
  /** The nodes that have not reported, each with the time from which its list of writes must be complete. */
  readonly awaited: Map<string, number>
  /** Sets the missing tag versions of this quarantine apart from all others. */
  readonly name = crypto.randomUUID().slice(0, 8)
  readonly #verified: Lru<string, true>
  #isFull = false
  #remindAt = -Infinity

  /** `onHide` is told of each verified key that is hidden again. */
  constructor(
    readonly beganAt: number,
    awaited: Iterable<readonly [node: string, since: number]>,
    onHide: (key: string) => void
  ) {
    this.awaited = new Map(awaited)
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

  /** The earliest time from which writes may be unknown. */
  get since(): number {
    return Math.min(...this.awaited.values())
  }

  /** The verified keys, the most recently used first. */
  get verified(): ReadonlyArray<string> {
    return Array.from(this.#verified, ([key]) => key).reverse()
  }

  hides(key: string): boolean {
    return this.#verified.use(key) === undefined
  }

  /** The key's entry, or its lack, is newer than anything that the awaited nodes have written. */
  verify(key: string): void {
    // A copy: a slice would keep all of its request in memory.
    this.#verified.set(structuredClone(key), true)
  }

  /** Whether the hidden entries cost more than they are worth: the node needs room for more verified keys. */
  isOverdue(now: number): boolean {
    return this.#isFull && now - this.beganAt > longestShortage
  }

  /** Whether it is time to ask a client to try the awaited nodes. */
  takeReminder(now: number): boolean {
    if (now < this.#remindAt) return false
    this.#remindAt = now + Math.min(Math.max((now - this.beganAt) / 10, reminderInterval.min), reminderInterval.max)
    return true
  }
}
