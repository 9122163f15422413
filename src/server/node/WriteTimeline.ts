/**
 * Tells how many writes a node had taken by a recent time. With that number, the node can look up whether a key was
 * written since a late request was sent.
 */

/** How many milliseconds with writes are remembered, at least. */
const capacity = 16_384

export class WriteTimes {
  /** Times in ascending order, each with the number of writes before it. */
  readonly #times: Array<number> = []
  readonly #counts: Array<number> = []
  /** Earlier times are not known. */
  #knownSince: number
  #now = -Infinity

  constructor(since: number) {
    this.#knownSince = since
  }

  /** Records that there have been `count` writes before the present request. */
  tick(now: number, count: number): void {
    if (now <= this.#now) return
    this.#now = now
    const isQuiet = this.#counts.at(-1) === count
    // If nothing was written since the last time, that time is overwritten. Otherwise the new time is appended.
    this.#times[this.#times.length - Number(isQuiet)] = now
    if (isQuiet || this.#counts.push(count) < 2 * capacity) return
    this.#counts.splice(0, capacity)
    this.#knownSince = this.#times.splice(0, capacity).at(-1) ?? now
  }

  /** The number of writes by the end of a past millisecond; undefined if that is not known. */
  countAt(time: number): number | undefined {
    return time < this.#knownSince ? undefined : this.#counts[this.#times.findLastIndex((one) => one <= time) + 1]
  }
}
