/** The first 32 bytes of an entry in a `BlockMemory`. An entry is named by its first block, and 0 is none. */

import { BlockMemory } from "./BlockMemory.js"

// The indexes of the header's words.
export const nextInBucket = 0
export const newer = 1
export const older = 2
/** The length of the key in bytes, above {@link flagBits} bits that belong to `EvictionOrder`. */
export const keyLengthAndFlags = 3
export const valueLength = 4
/** The second of the last use, without a sign. */
export const usedAt = 5

/** The index of the expiry, in units of 8 bytes. */
export const expiresAt = 3

export const headerBytes = 32

export const flagBits = 4

export const keyLengthOf = (memory: BlockMemory, entry: number): number =>
  memory.word(entry, keyLengthAndFlags) >>> flagBits

export const usedAtOf = (memory: BlockMemory, entry: number): number => memory.word(entry, usedAt) >>> 0

export const blocksOf = (memory: BlockMemory, entry: number): number =>
  BlockMemory.blocksFor(headerBytes + keyLengthOf(memory, entry) + memory.word(entry, valueLength))
