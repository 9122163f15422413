/**
 * Where the values of a store with plain JSON come from. Its entries have no mark of a load, so a read inside a write
 * can go only by the store's options, and by what this process has stored through it.
 */
export class PlainOrigins {
  readonly #declared: boolean | undefined
  hasLoaded = false
  hasWritten = false

  /** `areLoaded` is given if the options say whether a load can bring back every value. */
  constructor(areLoaded: boolean | undefined) {
    this.#declared = areLoaded
  }

  get areLoaded(): boolean {
    return this.#declared ?? (this.hasLoaded && !this.hasWritten)
  }
}
