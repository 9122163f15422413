/** A text that changes when a declared table's entries may have become old without a note. */
export interface Mark {
  readonly key: string
  readonly value: string
  /**
   * Whether entries stay valid that were made under another value, which is undefined if the cache has none. By default
   * they do not.
   */
  readonly accepts?: (earlier: unknown) => boolean
}

/** Whether the entries that were made under an earlier value are valid under this mark. */
export const matches = ({ accepts, value }: Mark, earlier: unknown): boolean =>
  earlier === value || accepts?.(earlier) === true
