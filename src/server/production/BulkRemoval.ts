/**
 * A removal in progress of all entries whose keys match, from a hash table that is too large to scan at once. The table
 * is cleaned in groups of buckets: a group is cleaned just before it is next used, or else in the background. So to a
 * reader the entries are gone at once, and entries that are stored later stay.
 */
export class Removal {
  readonly matches: (key: string) => boolean
  readonly onDone: (removed: number) => void
  removed = 0
  readonly #isClean: Uint8Array
  /** All groups before this one are clean. */
  #next = 0

  constructor(groups: number, matches: (key: string) => boolean, onDone: (removed: number) => void) {
    this.matches = matches
    this.onDone = onDone
    this.#isClean = new Uint8Array(groups)
  }

  /** Counts the group as clean from now on. Returns true if it was not, so that the caller has to clean it. */
  markClean(group: number): boolean {
    const isClean = this.#isClean[group] === 1
    this.#isClean[group] = 1
    return !isClean
  }

  /** The first group that is not clean; undefined if all are. */
  get next(): number | undefined {
    while (this.#isClean[this.#next] === 1) this.#next++
    return this.#next < this.#isClean.length ? this.#next : undefined
  }
}
