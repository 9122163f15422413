/**
 * A text, kept in the cache under `key`, that changes when a declared table's entries may have become stale without a
 * change record, as after a restore. The table is then invalidated.
 */
export interface Fingerprint {
  readonly key: string
  readonly value: string
  /** Whether entries stay valid although the cache has this other value, or none (undefined). By default not. */
  readonly accepts?: (earlier: unknown) => boolean
}

/** Whether the entries that were made under an earlier value are valid under this fingerprint. */
export const matches = ({ accepts, value }: Fingerprint, earlier: unknown): boolean =>
  earlier === value || accepts?.(earlier) === true
