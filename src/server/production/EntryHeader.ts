/**
 * The layout of the first 32 bytes of an entry in a `BlockMemory`, the allocator that holds a node's entries outside
 * the JavaScript heap. An entry is identified by the number of its first block, and 0 means no entry.
 */

import type { BlockMemory } from "./BlockMemory.ts"

// The indexes of the header's words. The first word belongs to `BlockMemory`.
export const nextInBucket = 1
/** The links to the entry's two neighbours in its LRU list. */
export const newer = 2
export const older = 3
/**
 * The word that holds the key's length in bytes, above {@link flagBits} bits of flags: {@link isCount},
 * {@link isDated}, and the five bits of `EvictionOrder`.
 */
export const keyLengthAndFlags = 4
/** The word that holds the time of the last use, as unsigned seconds since the epoch. */
export const usedAt = 5

/** The index of the expiry, in units of 8 bytes. */
export const expiresAt = 3

export const headerBytes = 32

export const flagBits = 7

/** The flag of an entry that is the counter of a rate limit. */
export const isCount = 32

/** The flag of an entry whose value is followed by the time at which it was put, a float of {@link dateBytes}. */
export const isDated = 64

export const dateBytes = 8

export const valueEndOf = (memory: BlockMemory, entry: number): number =>
  memory.sizeOf(entry) - (memory.word(entry, keyLengthAndFlags) & isDated ? dateBytes : 0)

export const keyLengthOf = (memory: BlockMemory, entry: number): number =>
  memory.word(entry, keyLengthAndFlags) >>> flagBits

/** The first byte of this package's internal keys, such as those of tag versions, as opposed to its users' keys. */
export const ownKeyByte = 1

export const hasInternalKey = (memory: BlockMemory, entry: number): boolean =>
  keyLengthOf(memory, entry) > 0 && memory.byte(entry, headerBytes) === ownKeyByte

export const usedAtOf = (memory: BlockMemory, entry: number): number => memory.word(entry, usedAt) >>> 0
