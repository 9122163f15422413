/**
 * Guesses whether the values of a store with plain JSON were loaded or put. A read inside a write skips loaded values,
 * which may be older than the write, but must serve those that were put. Plain JSON has no flag for that, so the guess
 * goes by the store's options, and by what this process has stored through it.
 */
export class PlainOrigins {
  /** Whether a load can bring back every value, if the options say so. */
  readonly declared: boolean | undefined
  hasLoaded = false
  hasPut = false

  constructor(declared: boolean | undefined) {
    this.declared = declared
  }

  get areLoaded(): boolean {
    return this.declared ?? (this.hasLoaded && !this.hasPut)
  }
}
