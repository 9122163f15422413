/**
 * Tells how many writes a cache node had taken by a recent time. A write that was delayed on its way must not overwrite
 * a newer one. The node's history of writes is numbered, not timed, so this turns the time at which the late request
 * was sent into a number, from which the node can look up whether the key was written since.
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

  /** Called before each request, with the number of writes so far. Only a millisecond's first call is recorded. */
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

  /** The number of writes by the end of a past millisecond, as the first later tick saw it; undefined if unknown. */
  countAt(time: number): number | undefined {
    return time < this.#knownSince ? undefined : this.#counts[this.#times.findLastIndex((one) => one <= time) + 1]
  }
}
