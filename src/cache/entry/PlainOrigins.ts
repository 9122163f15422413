/**
 * Where the values of a store with plain JSON come from. Its entries have no mark of a load, so a read inside a write
 * can go only by the store's options, and by what this process has stored through it.
 */
export class PlainOrigins {
  /** Whether a load can bring back every value, if the options say so. */
  readonly declared: boolean | undefined
  hasLoaded = false
  hasWritten = false

  constructor(declared: boolean | undefined) {
    this.declared = declared
  }

  get areLoaded(): boolean {
    return this.declared ?? (this.hasLoaded && !this.hasWritten)
  }
}
